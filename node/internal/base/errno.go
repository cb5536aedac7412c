package base

import (
	"errors"
	"syscall"
)

// On Windows, the constants of package syscall are invented values, and sockets return Winsock's numbers instead.

// winsock holds the numbers that Windows uses. No other platform has errors with these numbers.
var winsock = map[syscall.Errno]syscall.Errno{
	syscall.EAFNOSUPPORT:  10047,
	syscall.EADDRINUSE:    10048,
	syscall.EADDRNOTAVAIL: 10049,
	syscall.ENETDOWN:      10050,
	syscall.ENETUNREACH:   10051,
	syscall.EPIPE:         10053, // WSAECONNABORTED
	syscall.ECONNRESET:    10054,
	syscall.ECONNREFUSED:  10061,
	syscall.EHOSTUNREACH:  10065,
}

// IsErrno reports whether err is target or its Winsock equivalent.
func IsErrno(err error, target syscall.Errno) bool {
	if errors.Is(err, target) {
		return true
	}
	other, ok := winsock[target]
	return ok && errors.Is(err, other)
}

// MentionsErrno is like IsErrno for an error that has kept only the text of its cause.
func MentionsErrno(err error, target syscall.Errno) bool {
	if HasErrnoText(err, target) {
		return true
	}
	other, ok := winsock[target]
	return ok && HasErrnoText(err, other)
}
