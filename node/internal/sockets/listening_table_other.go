//go:build !linux

package sockets

import "errors"

// UnixPresence returns the state of the UnixPresence socket at path, which only Linux reveals.
func UnixPresence(string) Presence { return PresenceUnknown }

func tcpListeners(uint16) ([]listener, error) { return nil, errors.ErrUnsupported }
