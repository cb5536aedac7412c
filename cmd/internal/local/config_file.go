package local

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/config"
)

// A ConfigFile is a data directory's g2g.toml, locked against other commands that edit it.
type ConfigFile struct {
	Path     string // with symbolic links resolved
	Original []byte // the contents when the file was opened

	dir  *os.File
	info fs.FileInfo // nil if the file did not exist
}

// OpenConfig locks and reads the configuration file, which need not exist. The caller must call Close.
func OpenConfig(ctx context.Context, dir string) (*ConfigFile, error) {
	d, err := os.Open(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, &cli.Failure{
			Why:  fmt.Errorf("the data directory %s does not exist", dir),
			Hint: "create it with g2g init or g2g join, or select another one with --dir", Code: cli.ExitFailed,
		}
	}
	if err != nil {
		return nil, err
	}
	f := &ConfigFile{Path: filepath.Join(dir, config.FileName), dir: d}
	for !tryLock(d) && ctx.Err() == nil {
		cli.Pause(ctx, cli.RetryInterval)
	}
	if err = context.Cause(ctx); err == nil {
		err = f.read()
	}
	if err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

func (f *ConfigFile) read() error {
	info, err := os.Lstat(f.Path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil && info.Mode()&fs.ModeSymlink != 0 {
		f.Path, err = filepath.EvalSymlinks(f.Path)
	}
	if err != nil {
		return err
	}
	if f.info, err = os.Stat(f.Path); err != nil {
		return err
	}
	if !f.info.Mode().IsRegular() {
		return fmt.Errorf("%s is not a regular file", f.Path)
	}
	file, err := os.Open(f.Path)
	if err != nil {
		return err
	}
	defer file.Close()
	f.Original, err = io.ReadAll(io.LimitReader(file, config.MaxFileSize+1))
	return err
}

// Close releases the lock.
func (f *ConfigFile) Close() { _ = f.dir.Close() }

// Exists reports whether the file existed when it was opened.
func (f *ConfigFile) Exists() bool { return f.info != nil }

// Write replaces the file atomically, and keeps its mode and owner. A new file is private and belongs
// to the owner of the data directory.
func (f *ConfigFile) Write(data []byte) error {
	dir, err := f.dir.Stat()
	if err != nil {
		return err
	}
	mode := fs.FileMode(0o600)
	if f.Exists() {
		mode = f.info.Mode().Perm()
	}
	// If the process is killed, the next one that opens the data directory deletes a file with this name.
	file, err := os.OpenFile(f.Path+"."+rand.Text()+".new", os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return fmt.Errorf("write %s: %w", f.Path, err)
	}
	_, err = file.Write(data)
	err = errors.Join(err, copyOwner(file, cmp.Or(f.info, dir)), file.Chmod(mode), file.Sync(), file.Close())
	if err == nil {
		err = os.Rename(file.Name(), f.Path)
	}
	if err != nil {
		_ = os.Remove(file.Name())
		return fmt.Errorf("write %s: %w", f.Path, err)
	}
	if parent, err := os.Open(filepath.Dir(f.Path)); err == nil {
		_ = parent.Sync() // not supported on Windows
		_ = parent.Close()
	}
	return nil
}

// Revert undoes Write.
func (f *ConfigFile) Revert() error {
	if !f.Exists() {
		return os.Remove(f.Path)
	}
	return f.Write(f.Original)
}
