// Package ptytest provides a pseudo-terminal for testing interactive programs. Only tests may
// import it.
// This package is not meant for programs to import.
package ptytest
