package cli

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"strings"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/host"
	"github.com/g2g-net/g2g/node/store"
)

// RememberConfig copies g2g.toml, which must be valid, so that [FindConfigLoss] can notice its loss.
// Without the copy that check is skipped, so a failure to write it is not an error.
func RememberConfig(dir string) {
	data, err := readConfig(dir, config.FileName)
	last, _ := readConfig(dir, store.LastConfigFile)
	switch {
	case err != nil, len(data) > 0 && bytes.Equal(data, last):
		// The file cannot be read, or the copy is up to date.
	case len(data) == 0 || store.WriteDataFile(dir, store.LastConfigFile, true, data) != nil:
		// There is nothing to copy, or writing failed. An outdated copy could report a loss that did not happen.
		_ = os.Remove(filepath.Join(dir, store.LastConfigFile))
	}
}

// readConfig returns the contents of a configuration file. One that is missing or is not a regular file counts as empty.
func readConfig(dir, name string) ([]byte, error) {
	path := filepath.Join(dir, name)
	info, err := os.Stat(path)
	irregular := err == nil && !info.Mode().IsRegular()
	if errors.Is(err, fs.ErrNotExist) || irregular {
		return nil, nil
	}
	f, err := store.OpenFile(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, config.MaxFileSize))
}

// A ConfigLoss means that g2g.toml has lost settings, probably by accident.
type ConfigLoss struct {
	What, Remedy string
	Unsafe       bool // the node must not run without them
}

// Err returns an error if the loss is unsafe.
func (l ConfigLoss) Err() error {
	if !l.Unsafe {
		return nil
	}
	return &Failure{What: "configuration", Why: errors.New(l.What), Hint: l.Remedy, Code: ExitFailed}
}

// CheckConfigLoss is for commands that work on g2g.toml alone. It returns an error if the file has
// suffered an unsafe loss, and warns of any other.
func (a *App) CheckConfigLoss(dir string) error {
	loaded, err := config.Load(dir, a.Getenv, nil)
	if err != nil {
		return nil //nolint:nilerr // the caller reports or corrects an invalid file
	}
	loss, lost := FindConfigLoss(dir, loaded)
	if lost && !loss.Unsafe {
		a.Warn("%s", loss.What)
	}
	return loss.Err()
}

// FindConfigLoss reports whether g2g.toml is missing, empty or cut off, although it had settings when it was last used.
// now is the configuration as it loads at present. A cut at the end of a line looks like a deliberate edit, so it counts
// only if it opens a handler to every member, or removes several lines that include a restriction.
func FindConfigLoss(dir string, now config.Loaded) (loss ConfigLoss, lost bool) {
	if _, err := os.Lstat(filepath.Join(dir, store.IdentityFile)); err != nil {
		return loss, false // the copy is from an earlier node
	}

	path, lastPath := filepath.Join(dir, config.FileName), filepath.Join(dir, store.LastConfigFile)
	data, err := readConfig(dir, config.FileName)
	lastData, _ := readConfig(dir, store.LastConfigFile)
	if err != nil || len(lastData) == 0 || bytes.Equal(data, lastData) {
		return loss, false
	}

	last, err := config.LoadFile(lastPath)
	if err != nil {
		return loss, false
	}
	missingTail, isPrefix := bytes.CutPrefix(lastData, data)
	if !isPrefix {
		return loss, false
	}

	remaining, _ := config.LoadFile(path)
	// Losing only comments or blank lines changes nothing.
	if reflect.DeepEqual(last.Config, remaining.Config) {
		return loss, false
	}

	// Find the settings whose value has changed, except those that a flag or a variable now overrides.
	var lostKeys []string
	current := now.Entries()
	for i, e := range last.Entries() {
		overridden := current[i].Origin != "default" && !strings.HasPrefix(current[i].Origin, "file ")
		if e.Value != current[i].Value && !overridden {
			lostKeys = append(lostKeys, SettingName(e.Key))
			loss.Unsafe = loss.Unsafe || host.IsRestriction(e.Key)
		}
	}

	loss.What = fmt.Sprintf("%s is missing or empty, but it used to set %s", path, strings.Join(lostKeys, ", "))
	cut := len(data) > 0
	if cut {
		atLineEnd := data[len(data)-1] == '\n' || missingTail[0] == '\n' || missingTail[0] == '\r'
		severalLines := bytes.ContainsRune(bytes.TrimSpace(missingTail), '\n')
		if atLineEnd && !opensHandler(last.Config, remaining.Config) && (!loss.Unsafe || !severalLines) {
			return ConfigLoss{}, false
		}
		loss.What, loss.Unsafe = path+" is cut off, and has lost settings", true
	}

	loss.Remedy = fmt.Sprintf("to get them back, run cp -p %s %s; to do without them, remove %s",
		ShellWord(lastPath), ShellWord(path), store.LastConfigFile)
	return loss, cut || len(lostKeys) > 0
}

// opensHandler reports whether cutting the file last down to remaining has removed the allow list of a handler that runs
// for every member without one. Only the final handler can have been cut.
func opensHandler(last, remaining config.Config) bool {
	i := len(remaining.On) - 1
	if i < 0 || i >= len(last.On) {
		return false
	}
	_, wasOpen := last.On[i].AllowList().IDs()
	_, isOpen := remaining.On[i].AllowList().IDs()
	return isOpen && !wasOpen
}
