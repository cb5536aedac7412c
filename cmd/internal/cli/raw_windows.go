package cli

import (
	"os"

	"golang.org/x/sys/windows"
)

// needsCarriageReturn reports whether file is a console on which a line feed does not return to the first column.
func needsCarriageReturn(file *os.File) bool {
	var mode uint32
	err := windows.GetConsoleMode(windows.Handle(file.Fd()), &mode)
	return err == nil && mode&windows.DISABLE_NEWLINE_AUTO_RETURN != 0
}
