//go:build !(linux || darwin || freebsd || netbsd || openbsd || windows)

package direct

import "errors"

func sharePort(uintptr) error { return errors.ErrUnsupported }
