//go:build unix

package cli

import (
	"os"

	"golang.org/x/sys/unix"
)

// needsCarriageReturn reports whether file is a terminal on which a line feed does not return to the first column.
func needsCarriageReturn(file *os.File) bool {
	const translates = unix.OPOST | unix.ONLCR
	mode, err := unix.IoctlGetTermios(int(file.Fd()), getTermios)
	return err == nil && mode.Oflag&translates != translates
}
