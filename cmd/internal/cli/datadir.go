package cli

import (
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"unicode"

	"github.com/g2g-net/g2g/node/config"
)

// Dir returns the node's data directory. The path is absolute, because its length determines the
// location of the admin socket.
func (a *App) Dir() (string, error) {
	given, source := a.DirFlag, "--dir"
	if given == "" {
		given, source = a.Getenv("G2G_DIR"), "G2G_DIR"
	}
	if given == "" {
		if name := config.Mistyped(a.Environ, "G2G_DIR"); name != "" {
			return "", &Failure{
				Why:  fmt.Errorf("unknown environment variable %q", name),
				Hint: "did you mean G2G_DIR?", Code: ExitUsage,
			}
		}
		if a.usesService() {
			return ServiceDir, nil
		}
		return ExpandHome(ownDir)
	}
	return ResolveDir(given, source)
}

// ResolveDir returns the absolute form of a path that the user gave. An existing path is used as is. Otherwise it
// expands ~, and rejects a path that a shell or an environment file should have expanded or unquoted, because that would
// create a new data directory with a new identity. Errors name source, which is the flag or variable that the path came
// from.
func ResolveDir(given, source string) (string, error) {
	path := given
	if _, err := os.Lstat(given); err != nil {
		if why := suspiciousPath(given, runtime.GOOS); why != "" {
			return "", &Failure{
				Why:  fmt.Errorf("%s %q: %s", source, given, why),
				Hint: "use a literal path; if the name is intentional, create the directory first", Code: ExitUsage,
			}
		}
		if path, err = ExpandHome(given); err != nil {
			return "", err
		}
	}
	path, err := filepath.Abs(path)
	if err != nil {
		return "", fmt.Errorf("cannot resolve path: %w", err)
	}
	return path, nil
}

// ExpandHome replaces a leading ~ with the user's home directory.
func ExpandHome(path string) (string, error) {
	rest, ok := strings.CutPrefix(path, "~")
	namesUser := rest != "" && !os.IsPathSeparator(rest[0]) // as in ~alice
	if !ok || namesUser {
		return path, nil
	}
	home, err := homeDir()
	if err != nil {
		return "", &Failure{
			Why:  fmt.Errorf("cannot resolve path: %w", err),
			Hint: "use an absolute path, and set the data directory with --dir DIR", Code: ExitUsage,
		}
	}
	return filepath.Join(home, rest), nil
}

// currentUser is a variable so that tests can replace it.
var currentUser = user.Current

// homeDir returns the home directory that the environment names. Some supervisors set none, so it falls back on that of
// the user's account, unless that is a placeholder such as /nonexistent.
func homeDir() (string, error) {
	home, unset := os.UserHomeDir()
	if unset == nil {
		return home, nil
	}

	account, err := currentUser()
	if err != nil {
		return "", fmt.Errorf("%w, and the user has no account", unset)
	}

	info, err := os.Stat(account.HomeDir)
	if err != nil || !info.IsDir() {
		return "", fmt.Errorf("%w, and the account's home directory %q is not available", unset, account.HomeDir)
	}
	return account.HomeDir, nil
}

// percentVariable matches a variable in the syntax of cmd.exe, which PowerShell leaves alone.
var percentVariable = regexp.MustCompile(`%[A-Za-z_][A-Za-z0-9_()]*%`)

// suspiciousPath returns why a path was probably not meant literally on the given system, or "".
func suspiciousPath(path, system string) string {
	if path == "" {
		return "the path is empty"
	}
	first, last := path[0], path[len(path)-1]
	_, afterDollar, hasDollar := strings.Cut(path, "$")
	switch {
	case strings.ContainsFunc(path, unicode.IsControl):
		return "the path contains a control character, such as a Windows line ending"
	case strings.TrimSpace(path) != path:
		return "the path has leading or trailing whitespace"
	case strings.ContainsRune(`"'`, rune(first)) || strings.ContainsRune(`"'`, rune(last)):
		return "the path starts or ends with a quotation mark"
	case hasDollar && afterDollar != "" && (strings.ContainsRune("{(_", rune(afterDollar[0])) || unicode.IsLetter(rune(afterDollar[0]))):
		return "the path contains an unexpanded variable"
	case system == "windows" && percentVariable.MatchString(path):
		return "the path contains an unexpanded variable; PowerShell writes %NAME% as $env:NAME"
	case first == '~' && len(path) > 1 && !os.IsPathSeparator(path[1]):
		return "~user paths are not supported, only ~/"
	}
	return ""
}

// AtDir returns the --dir argument for a suggested command, or "" if --dir was not given.
func (a *App) AtDir(dir string) string {
	if a.DirFlag == "" {
		return ""
	}
	return " --dir " + ShellWord(dir)
}
