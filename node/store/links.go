package store

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// maxLinks limits the symbolic links in one path.
const maxLinks = 40

// errUntrustedLink means that a symbolic link could make root access a file on another user's behalf.
var errUntrustedLink = errors.New("refusing to follow a symbolic link to another user's file")

// OpenFile opens a file for reading. The name of the result has its symbolic links resolved.
//
// Root follows a link only if the link belongs to root or to the owner of its target. Otherwise, a
// service user could make root read or replace any file.
func OpenFile(path string) (*os.File, error) {
	path, err := resolveLinks(path)
	if err != nil {
		return nil, err
	}
	if os.Geteuid() != 0 {
		return os.Open(path)
	}
	dir, err := descendTo(filepath.Dir(path))
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	return dir.Open(filepath.Base(path))
}

// openDirectory is like os.OpenRoot, but follows only the links that OpenFile does.
func openDirectory(path string) (*os.Root, error) {
	if os.Geteuid() != 0 {
		return os.OpenRoot(path)
	}
	path, err := resolveLinks(path)
	if err != nil {
		return nil, err
	}
	return descendTo(path)
}

// descendTo opens a resolved Unix path one directory at a time, so that a link that has appeared
// since it was resolved cannot lead out of the directory that contains the link.
func descendTo(path string) (*os.Root, error) {
	if path == "/" {
		return os.OpenRoot(path)
	}
	parent, err := descendTo(filepath.Dir(path))
	if err != nil {
		return nil, err
	}
	defer parent.Close()
	return parent.OpenRoot(filepath.Base(path))
}

// resolveLinks is like filepath.EvalSymlinks, but refuses the links that root must not follow.
func resolveLinks(path string) (string, error) {
	if os.Geteuid() != 0 {
		return filepath.EvalSymlinks(path)
	}
	path, err := filepath.Abs(path)
	if err != nil {
		return "", err
	}
	links := 0
	return resolveFrom("/", path, &links)
}

// resolveFrom resolves a Unix path relative to the resolved directory dir, and counts its links.
func resolveFrom(dir, path string, links *int) (string, error) {
	if filepath.IsAbs(path) {
		dir = "/"
	}
	for name := range strings.SplitSeq(path, "/") {
		next := filepath.Join(dir, name)
		info, err := os.Lstat(next)
		if err == nil && info.Mode()&fs.ModeSymlink != 0 {
			next, err = followLink(next, info, links)
		}
		if err != nil {
			return "", err
		}
		dir = next
	}
	return dir, nil
}

// followLink returns the resolved target of the symbolic link at path, and adds the links on the way to *links. It
// refuses a link that belongs neither to root nor to the owner of its target.
func followLink(path string, link fs.FileInfo, links *int) (string, error) {
	*links++
	if *links > maxLinks {
		return "", fmt.Errorf("%s: too many symbolic links", path)
	}
	target, err := os.Readlink(path)
	if err == nil {
		target, err = resolveFrom(filepath.Dir(path), target, links)
	}
	if err != nil {
		return "", err
	}
	info, err := os.Lstat(target)
	if err != nil {
		return "", err
	}
	if owner := OwnerOf(link).User; owner != 0 && owner != OwnerOf(info).User {
		return "", fmt.Errorf("%w: %s belongs to user %d, but %s does not; if the link is intended, recreate it as root",
			errUntrustedLink, path, owner, target)
	}
	return target, nil
}
