package setup

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/local"
	"github.com/g2g-net/g2g/node/store"
)

// prepareKeyOut creates the file for --founder-key-out before the key exists. Call keep with the
// result of creating the network: it moves the key out of the data directory, or on error removes
// the file.
func prepareKeyOut(a *cli.App, o local.FoundOptions) (keep func(made *api.FoundedView, err error) error, err error) {
	if o.KeyOut == "" || o.DryRun {
		return func(_ *api.FoundedView, err error) error { return err }, nil
	}
	to, end := a.Out, func() error { return nil }
	discard := func() error { return nil }
	if o.KeyOut != "-" {
		file, err := os.OpenFile(o.KeyOut, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
		if err == nil {
			if err = store.RestrictAccess(o.KeyOut); err != nil {
				err = errors.Join(err, file.Close(), os.Remove(o.KeyOut))
			}
		}
		if err != nil {
			return nil, fmt.Errorf("create the founder key file: %w", err)
		}
		to, end = file, func() error { return errors.Join(file.Sync(), file.Close()) }
		discard = func() error { return errors.Join(file.Close(), os.Remove(o.KeyOut)) }
	}
	return func(made *api.FoundedView, err error) error {
		if err != nil {
			return errors.Join(err, discard())
		}
		made.KeyOut = o.KeyOut
		return moveKey(made, to, end)
	}, nil
}

// moveKey writes the founder key to its destination, then removes it from the data directory.
func moveKey(m *api.FoundedView, to io.Writer, end func() error) error {
	i := slices.IndexFunc(m.Files, func(file string) bool { return filepath.Base(file) == store.FounderFile })
	if i < 0 {
		return errors.New("the network was created, but the node did not report the location of the founder key")
	}
	key, err := os.ReadFile(m.Files[i])
	if err == nil {
		_, err = to.Write(key)
	}
	if err = errors.Join(err, end()); err == nil {
		err = os.Remove(m.Files[i])
	}
	if err != nil {
		return fmt.Errorf("the network was created, but the founder key could not be moved from %s: %w", m.Files[i], err)
	}
	m.Files = slices.Delete(m.Files, i, i+1)
	if m.KeyOut != "-" {
		m.Files = append(m.Files, m.KeyOut)
	}
	return nil
}
