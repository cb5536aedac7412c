// Package ptytest provides a pseudo-terminal for testing interactive programs.
package ptytest
