package local

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/host"
	"github.com/g2g-net/g2g/node/store"
)

// FoundOptions holds the flags of g2g init, other than the node's settings.
type FoundOptions struct {
	Network       string
	KeyOut        string // destination of the founder key; empty for the data directory
	WithTokens    bool   // issue a token for each mode
	Force, DryRun bool
}

// Found creates a network in dir. For a dry run, it returns what it would create.
func Found(dir string, c config.Config, o FoundOptions) (api.FoundedView, error) {
	if o.DryRun {
		return foundDry(dir, c, o)
	}
	if o.Force {
		if file := filepath.Join(dir, config.FileName); store.IsMounted(file) { // fail while the node still has its network
			return api.FoundedView{}, explainUnchangeable(file, nil)
		}
		if err := GiveUpNetwork(dir); err != nil {
			return api.FoundedView{}, err
		}
		if err := dropConfig(dir); err != nil {
			return api.FoundedView{}, err
		}
	}

	var tokenModes []node.Mode
	if o.WithTokens {
		tokenModes = []node.Mode{node.ServerMode, node.ClientMode}
	}
	f, err := host.Found(dir, c, o.Network, tokenModes...)
	if err != nil {
		return api.FoundedView{}, BusyHint(err)
	}
	return api.FoundedView{
		ID: f.ID, Name: f.Name, Network: f.Network, NetworkName: cmp.Or(o.Network, f.Name), Files: f.Files,
		ServerToken: f.ServerToken, ClientToken: f.ClientToken, TokenTTLS: int64(f.TokenLife / time.Second),
	}, nil
}

// foundDry returns what Found would create, without creating anything. It fails if dir is in use, or if it already has
// a network and o.Force is not set.
func foundDry(dir string, c config.Config, o FoundOptions) (api.FoundedView, error) {
	v := api.FoundedView{Name: c.Name, NetworkName: cmp.Or(o.Network, c.Name), TokenTTLS: int64(host.FirstTokenLife / time.Second)}
	for _, name := range []string{store.IdentityFile, store.FounderFile, store.ConfigFile, store.StateFile} {
		v.Files = append(v.Files, filepath.Join(dir, name))
	}
	if _, err := os.Lstat(filepath.Join(dir, store.StateFile)); errors.Is(err, fs.ErrNotExist) {
		return v, nil
	}
	d, err := store.Open(dir)
	if err != nil {
		return api.FoundedView{}, BusyHint(err)
	}
	if o.Force {
		return v, d.Close()
	}

	_, _, member, err := d.Membership()
	if err == nil && member {
		err = fmt.Errorf("create network: %w", store.ErrHasNetwork)
	}
	return v, errors.Join(err, d.Close())
}

// dropConfig renames g2g.toml to g2g.toml.old, so that a new one can be written.
func dropConfig(dir string) error {
	file := filepath.Join(dir, config.FileName)
	err := store.RetryWhileOpen(func() error { return os.Rename(file, file+".old") })
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("back up the previous configuration file: %w", err)
	}
	return nil
}

// GiveUpNetwork archives the membership of a stopped node. It succeeds if there is none.
func GiveUpNetwork(dir string) error {
	_, err := host.LeaveNetwork(dir)
	if err == nil || errors.Is(err, node.ErrNoNetwork) || errors.Is(err, store.ErrNoNetwork) || errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return BusyHint(err)
}
