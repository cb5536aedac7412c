package local

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/store"
)

// A ConfigFile is a data directory's g2g.toml, locked against other commands that edit it.
type ConfigFile struct {
	Path     string // with symbolic links resolved
	Original []byte // the contents when the file was opened

	dir     *os.File
	lock    *os.File    // only on Windows
	info    fs.FileInfo // nil if the file did not exist
	written bool
}

// OpenConfig locks and reads the configuration file, which need not exist. The caller must call Close.
func OpenConfig(ctx context.Context, dir string) (*ConfigFile, error) {
	if _, err := os.Stat(filepath.Join(dir, config.FileName)); err != nil {
		if _, err := config.Load(dir, func(string) string { return "" }, nil); err != nil {
			return nil, err // names the cause, such as a link without a target
		}
	}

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
	for !f.tryLock() && ctx.Err() == nil {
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

// read sets Original and info, and resolves the links in Path. It does nothing if the file does not exist.
func (f *ConfigFile) read() error {
	if _, err := os.Lstat(f.Path); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if info, err := os.Stat(f.Path); err == nil && !info.Mode().IsRegular() {
		return fmt.Errorf("%s is not a regular file", f.Path)
	}
	file, err := store.OpenFile(f.Path)
	if err != nil {
		return err
	}
	defer file.Close()
	f.Path = file.Name()
	if f.info, err = file.Stat(); err != nil {
		return err
	}
	f.Original, err = io.ReadAll(io.LimitReader(file, config.MaxFileSize+1))
	return err
}

// Close releases the lock.
func (f *ConfigFile) Close() { _, _ = f.dir.Close(), f.lock.Close() }

// Exists reports whether the file existed when it was opened.
func (f *ConfigFile) Exists() bool { return f.info != nil }

// Write replaces the file atomically. It fails if it cannot keep the file's mode and owner. A new
// file is private and belongs to the owner of the data directory.
func (f *ConfigFile) Write(data []byte) error {
	err := store.WriteFileAtomic(f.Path, true, func(file *os.File) error {
		if _, err := file.Write(data); err != nil {
			return err
		}
		if f.Exists() {
			return errors.Join(copyOwner(file, f.info), file.Chmod(f.info.Mode().Perm()))
		}
		dir, err := f.dir.Stat()
		if err != nil {
			return err
		}
		return copyOwner(file, dir)
	})
	if err != nil {
		return explainUnchangeable(f.Path, fmt.Errorf("write %s: %w", f.Path, err))
	}
	f.written = true
	cli.RememberConfig(f.dir.Name())
	return nil
}

// explainUnchangeable returns an error with the cause and the fix if the configuration file at path cannot be replaced
// because it is mounted or read-only. Otherwise it returns err, which is the error of the attempt or nil.
func explainUnchangeable(path string, err error) error {
	const source = "change the file where it comes from, such as the host or the ConfigMap, then "
	switch {
	case errors.Is(err, syscall.EBUSY), store.IsMounted(path): // an unprivileged user fails before the rename
		return &cli.Failure{
			Why:  fmt.Errorf("cannot replace %s because it is mounted as a single file", path),
			Hint: source + "stop and start the node or its container; to let commands edit the file, mount its directory instead", Code: cli.ExitFailed,
		}
	case errors.Is(err, syscall.EROFS):
		return &cli.Failure{
			Why:  fmt.Errorf("cannot replace %s because it is on a read-only file system", path),
			Hint: source + "run g2g reload; to let commands edit the file, mount its directory read-write", Code: cli.ExitFailed,
		}
	}
	return err
}

// Revert undoes Write, if it was called.
func (f *ConfigFile) Revert() error {
	if !f.written {
		return nil
	}
	if !f.Exists() {
		defer cli.RememberConfig(f.dir.Name())
		return store.RetryWhileOpen(func() error { return os.Remove(f.Path) })
	}
	return f.Write(f.Original)
}
