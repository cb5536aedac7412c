//go:build !linux

package listening

import "errors"

// Unix returns the state of the Unix socket at path, which only Linux reveals.
func Unix(string) State { return Unknown }

func tcpListeners(uint16) ([]listener, error) { return nil, errors.ErrUnsupported }
