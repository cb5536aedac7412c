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

// prepareKeyOut creates the file for --founder-key-out before the key exists, so that an unusable path fails
// early. Call finish with the result of creating the network: it moves the key out of the data directory, or on
// error removes the file.
func prepareKeyOut(a *cli.App, o local.FoundOptions) (finish func(made *api.FoundedView, err error) error, err error) {
	if o.KeyOut == "" || o.DryRun {
		return func(_ *api.FoundedView, err error) error { return err }, nil
	}

	to := a.Out
	flush := func() error { return nil }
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

		to = file
		flush = func() error { return errors.Join(file.Sync(), file.Close()) }
		discard = func() error { return errors.Join(file.Close(), os.Remove(o.KeyOut)) }
	}

	return func(made *api.FoundedView, err error) error {
		if err != nil {
			return errors.Join(err, discard())
		}
		made.KeyOut = o.KeyOut
		return moveKey(made, to, flush)
	}, nil
}

// moveKey writes the founder key to its destination and calls flush. It then removes the key from the data
// directory, and updates the list of files in founded.
func moveKey(founded *api.FoundedView, to io.Writer, flush func() error) error {
	i := slices.IndexFunc(founded.Files, func(file string) bool { return filepath.Base(file) == store.FounderFile })
	if i < 0 {
		return errors.New("the network was created, but the node did not report the location of the founder key")
	}
	key, err := os.ReadFile(founded.Files[i])
	if err == nil {
		_, err = to.Write(key)
	}
	if err = errors.Join(err, flush()); err == nil {
		err = os.Remove(founded.Files[i])
	}
	if err != nil {
		return fmt.Errorf("the network was created, but the founder key could not be moved from %s: %w", founded.Files[i], err)
	}
	founded.Files = slices.Delete(founded.Files, i, i+1)
	if founded.KeyOut != "-" {
		founded.Files = append(founded.Files, founded.KeyOut)
	}
	return nil
}
