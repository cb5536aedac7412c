package serve

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/local"
	"github.com/g2g-net/g2g/node/config"
)

// saveNameTimeout limits the wait for a command that is editing g2g.toml.
const saveNameTimeout = 5 * time.Second

// isNewNode reports whether dir has neither a g2g.toml nor a membership. Its node must not be running.
func isNewNode(dir string) bool {
	if _, err := os.Lstat(filepath.Join(dir, config.FileName)); !errors.Is(err, fs.ErrNotExist) {
		return false
	}

	membership, err := local.MembershipIn(dir)
	return err == nil && membership.ID == ""
}

// saveName adds the node's name to g2g.toml unless the file has one, so that renaming the host does not rename the
// member. It saves no other setting, because flags and variables such as a pod's address may differ at the next start.
func saveName(ctx context.Context, dir, name string) error {
	// The node has joined, so the name is needed even if it is stopping.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), saveNameTimeout)
	defer cancel()

	file, err := local.OpenConfig(ctx, dir)
	if err != nil {
		return err
	}
	defer file.Close()

	if !file.Exists() {
		settings := config.Default()
		settings.Name = name
		return file.Write(config.Template(settings))
	}

	// A command such as g2g init or g2g route add has created the file since the node started.
	loaded, err := config.LoadFile(file.Path)
	if err != nil || loaded.Origin("name") != "default" {
		return err
	}

	edit, err := config.Set("name", name)
	if err != nil {
		return err
	}
	data, _, err := edit.Apply(file.Original, file.Path)
	if err != nil {
		return err
	}
	return file.Write(data)
}
