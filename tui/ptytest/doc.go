// Package ptytest provides a pseudo-terminal for testing interactive programs. Only tests may
// import it.
package ptytest
