package cli

import (
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
)

// A ScriptError means that a program is a script that Windows cannot start without an interpreter.
type ScriptError struct{ Path string }

func (e *ScriptError) Error() string {
	return e.Path + " is neither an executable nor a batch file, so Windows cannot start it"
}

// Remedy says how to run the script.
func (e *ScriptError) Remedy() string {
	if strings.EqualFold(filepath.Ext(e.Path), ".ps1") {
		return "run it through PowerShell: powershell -NoProfile -File " + ShellWord(e.Path)
	}
	return "name its interpreter first, and pass " + ShellWord(e.Path) + " as an argument"
}

// FindProgram returns the absolute path of a program. [exec.LookPath] accepts any file with an extension on Windows,
// so there it returns a [ScriptError] for one that cannot start.
func FindProgram(name string) (string, error) {
	path, err := exec.LookPath(name)
	if err != nil {
		return "", err
	}
	if path, err = filepath.Abs(path); err != nil {
		return "", err
	}

	if runtime.GOOS == "windows" && needsInterpreter(path) {
		return "", &ScriptError{Path: path}
	}
	return path, nil
}

// needsInterpreter reports whether a file is neither a Windows executable nor a batch file.
func needsInterpreter(path string) bool {
	if slices.Contains([]string{".exe", ".com", ".bat", ".cmd"}, strings.ToLower(filepath.Ext(path))) {
		return false
	}

	// An executable starts under any name.
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer f.Close()
	magic, _ := io.ReadAll(io.LimitReader(f, 2))
	return string(magic) != "MZ"
}
