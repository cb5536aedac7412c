package store

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/g2g-net/g2g/node/text"
)

// An Owner is the Unix user and group of a file. It is zero for root, and on other systems.
type Owner struct{ User, Group int }

// NodeOwner returns the user that runs the node of the data directory at path.
func NodeOwner(path string) Owner {
	root, err := os.OpenRoot(path)
	if err != nil {
		return Owner{}
	}
	defer root.Close()
	return newDir(path, root).owner()
}

// owner returns the user that runs the node, which is normally the directory's owner. A shared volume is writable by
// everyone, or belongs to root and is writable by its group. Its owner says nothing about who runs the node, so the
// owner of the identity key is returned instead.
func (d *Dir) owner() Owner {
	dir, err := d.root.Stat(".")
	if err != nil {
		return Owner{}
	}
	const groupWrite, otherWrite = 0o020, 0o002
	if perm := dir.Mode().Perm(); perm&otherWrite == 0 && (perm&groupWrite == 0 || OwnerOf(dir).User != 0) {
		return OwnerOf(dir)
	}
	if key, err := d.root.Lstat(IdentityFile); err == nil {
		return OwnerOf(key)
	}
	return Owner{}
}

// create creates a private file. In a data directory, root gives it to the user that runs the node.
func (d *Dir) create(name string) (*os.File, error) {
	f, err := d.root.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil || d.ordinary || os.Geteuid() != 0 {
		return f, err
	}
	if owner := d.owner(); owner.User != 0 {
		// If root may not change the owner, it is confined, as in a container, and runs the node itself.
		if err := f.Chown(owner.User, owner.Group); err != nil && !errors.Is(err, fs.ErrPermission) && !isUnsupported(err) {
			return nil, errors.Join(err, f.Close())
		}
	}
	return f, nil
}

// inheritOwner gives a file the owner and group of dir, if this process is root and dir is not root's.
func inheritOwner(dir fs.FileInfo, name string, chown func(name string, uid, gid int) error) error {
	if owner := OwnerOf(dir); os.Geteuid() == 0 && owner.User != 0 {
		return chown(name, owner.User, owner.Group)
	}
	return nil
}

// CheckReadable returns an error with the remedy if this process may not read some of the named
// files in the data directory at path. It ignores every other problem.
func CheckReadable(path string, names ...string) error {
	var denied, paths []string
	for _, name := range names {
		file := filepath.Join(path, name)
		if info, err := os.Stat(file); err != nil || !info.Mode().IsRegular() {
			continue
		}
		f, err := os.Open(file)
		if err == nil {
			_ = f.Close()
		} else if errors.Is(err, fs.ErrPermission) {
			denied = append(denied, name)
			paths = append(paths, text.ShellWord(file))
		}
	}
	if len(denied) == 0 {
		return nil
	}

	files := strings.Join(paths, " ")
	remedy := fmt.Sprintf("as root, run chown %d %s && chmod 600 %[2]s", os.Geteuid(), files)
	owner := NodeOwner(path).User
	otherUser := owner != 0 && owner != os.Geteuid()
	noUserIDs := os.Geteuid() < 0 // as on Windows
	if otherUser || noUserIDs {
		remedy = "run the command as the same user as the node"
	}
	return fmt.Errorf("cannot read %s: %w; %s", strings.Join(denied, ", "), fs.ErrPermission, remedy)
}
