// Package core holds what the subsystems of a running node share:
//
//   - The [Loop] runs the state machine, writes its state and makes its calls. Only the Loop holds the machine. Other
//     code receives it as an argument, inside the loop, either in a job or in one of its [Hooks].
//   - [Self] holds the identity, certificate, trust data, member record, connections and query order. It publishes them
//     as snapshots, so that handshakes and calls never wait for the loop, and closes connections that lose their trust.
//   - The [EventLog] records events, and limits the rate of the kinds that others can cause.
//   - A [Life] tracks how far the node has come, so that subsystems can wait for a stage or stop with the node.
//   - The [Snapshot] that the subsystems fill in, and the errors that they return.
//
// It must not decide who is a member, or know about a feature beyond what must wait for the disk.
package core
