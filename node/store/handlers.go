package store

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
)

// The files in which g2g serve keeps the state of its event handlers.
const (
	HandlerMembersFile = "handler-members" // the members that handlers may have in their lists
	HandlerQueueFile   = "handler-queue"   // the broadcasts whose handlers have not finished
)

// SaveHandlerFile atomically replaces [HandlerMembersFile] or [HandlerQueueFile] in the data
// directory at path, or removes it if data is empty. It is for the process that runs the node, and
// does not lock the directory.
func SaveHandlerFile(path, name string, data []byte) error {
	if name != HandlerMembersFile && name != HandlerQueueFile {
		return fmt.Errorf("save %q: not a handler file", name)
	}
	root, err := os.OpenRoot(path)
	if err != nil {
		return fmt.Errorf("save %s: %w", name, err)
	}
	defer root.Close()
	d := &Dir{path: path, root: root}
	if len(data) > 0 {
		err = d.writeAtomic(name, true, contents(data))
	} else if err = RetryWhileOpen(func() error { return root.Remove(name) }); err == nil {
		err = d.syncDir(name)
	} else if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return saveError(name, err)
}
