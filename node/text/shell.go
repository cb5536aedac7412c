package text

import (
	"runtime"
	"strings"
)

// ShellWord quotes a word so that a shell of this platform reads it back as one.
func ShellWord(word string) string {
	if runtime.GOOS == "windows" {
		return windowsWord(word)
	}
	if isBare(word, "/._-+:@=,%") {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}

// windowsWord quotes a word for both PowerShell and cmd.exe where it can, and otherwise for PowerShell.
func windowsWord(word string) string {
	switch {
	case isBare(word, `\/._-+:=`):
		return word
	case !strings.ContainsAny(word, "$`\"“”„") && !strings.HasSuffix(word, `\`):
		// Nothing in the word is special to PowerShell between double quotes, or would escape the closing one.
		return `"` + word + `"`
	}
	// PowerShell also treats typographic single quotes as quotes, so those are doubled too.
	return "'" + strings.NewReplacer("'", "''", "‘", "‘‘", "’", "’’", "‚", "‚‚", "‛", "‛‛").Replace(word) + "'"
}

// isBare reports whether word is not empty and has only ASCII letters, digits and the given punctuation.
func isBare(word, punctuation string) bool {
	return word != "" && !strings.ContainsFunc(word, func(r rune) bool {
		return (r < 'a' || r > 'z') && (r < 'A' || r > 'Z') && (r < '0' || r > '9') && !strings.ContainsRune(punctuation, r)
	})
}
