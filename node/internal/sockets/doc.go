// Package sockets opens a node's local sockets and passes them on. It owns the paths and modes of Unix sockets, the loopback
// addresses of members, the [SharedListener] that successive servers use, and the [Handover] of sockets to the next program
// of a process. It must not read from or write to a connection.
package sockets
