package demo

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/host"
)

const (
	temporaryPrefix = "g2g-demo-" // starts the name of a demo's temporary directory
	demoSocket      = "demo.sock" // the control socket in a demo's directory

	// fallbackDir is used if the path of demoSocket is too long for a socket. It is a subdirectory that
	// points to a socket elsewhere, as a node's data directory does in that case.
	fallbackDir = "control"
)

// listenIn opens the control socket of the demo in dir.
func listenIn(dir string) (net.Listener, error) {
	path := filepath.Join(dir, demoSocket)
	// An existing socket is stale, because this demo holds the locks of the nodes' directories.
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	l, err := net.Listen("unix", path)
	if errors.Is(err, syscall.EINVAL) { // the path is too long
		return listenElsewhere(filepath.Join(dir, fallbackDir))
	}
	if err != nil {
		return nil, err
	}
	if err := os.Chmod(path, 0o600); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return l, nil
}

// listenElsewhere opens a socket in the way that a node opens its admin socket, which also works for a long path.
// host.AdminSocket(pointerDir) then returns the socket's path.
func listenElsewhere(pointerDir string) (net.Listener, error) {
	if err := os.MkdirAll(pointerDir, 0o700); err != nil {
		return nil, err
	}
	l, _, err := host.ListenAdmin(pointerDir)
	return l, err
}

// runningIn returns the control socket of the demo in dir, if one is running. It has to connect,
// because a demo that was killed leaves its socket behind.
func runningIn(ctx context.Context, dir string) (path string, ok bool) {
	var dialer net.Dialer
	for _, path := range []string{filepath.Join(dir, demoSocket), host.AdminSocket(filepath.Join(dir, fallbackDir))} {
		if conn, err := dialer.DialContext(ctx, "unix", path); err == nil {
			_ = conn.Close()
			return path, true
		}
	}
	return "", false
}

// findSocket returns the control socket of the demo that --dir selects, or else of the only one
// that runs in a temporary directory.
func findSocket(ctx context.Context, a *cli.App) (string, error) {
	candidates := temporaryDirs()
	if a.DirFlag != "" {
		dir, err := a.Dir()
		if err != nil {
			return "", err
		}
		candidates = []string{dir, filepath.Dir(dir)} // dir may be that of a node
	}

	var dirs, sockets []string
	for _, dir := range candidates {
		if path, ok := runningIn(ctx, dir); ok {
			dirs = append(dirs, dir)
			sockets = append(sockets, path)
		}
	}

	switch {
	case len(sockets) == 0:
		return "", &cli.Failure{
			Why:  errors.New("no demo is running"),
			Hint: "run g2g demo --headless, or use --dir to select a running demo", Code: cli.ExitUnreachable,
		}
	case len(sockets) > 1 && a.DirFlag == "":
		return "", cli.WrongUsage(fmt.Sprintf("%d demos are running", len(sockets)),
			"select a demo with --dir, for example --dir "+cli.ShellWord(dirs[0]))
	}
	return sockets[0], nil
}

// temporaryDirs returns the directories of the demos that were started without --dir.
func temporaryDirs() (dirs []string) {
	entries, _ := os.ReadDir(os.TempDir()) // no demo can be found in a directory that cannot be read
	for _, entry := range entries {
		if strings.HasPrefix(entry.Name(), temporaryPrefix) {
			dirs = append(dirs, filepath.Join(os.TempDir(), entry.Name()))
		}
	}
	return dirs
}
