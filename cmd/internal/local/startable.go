package local

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/host"
	"github.com/g2g-net/g2g/pki"
)

// membershipTimeout keeps a node that hangs from delaying the check of its configuration.
const membershipTimeout = 3 * time.Second

// StartingMembership returns what [Membership.CheckConfig] needs to know about the node in dir. It
// returns the zero value if the node has no network or cannot be asked.
func StartingMembership(ctx context.Context, dir string) Membership {
	ctx, cancel := context.WithTimeout(ctx, membershipTimeout)
	defer cancel()
	m, running, _ := CurrentMembership(ctx, dir)
	m.dir = dir
	if !running {
		return m
	}
	if client, err := api.Dial(ctx, dir); err == nil {
		defer client.Close()
		seeds, _ := client.Seeds(ctx)
		for _, s := range cli.Matching(seeds, func(s api.SeedView) bool { return s.Origin == api.OriginAdded }) {
			m.seeds = append(m.seeds, s.Address)
		}
	}
	return m
}

// CheckConfig returns an error if the member could not start with c. The zero Membership stands for
// the first node of a network, and the warning then says whether every other member could start too.
func (m Membership) CheckConfig(c config.Config) (warning string, err error) {
	for _, seed := range m.seeds {
		if len(c.Seeds) < config.MaxSeeds && !slices.Contains(c.Seeds, seed) {
			c.Seeds = append(slices.Clip(c.Seeds), seed)
		}
	}
	mode := pki.Server
	if m.Mode == api.ModeClient {
		mode = pki.Client
	}
	if err := cmp.Or(host.Preflight(c, mode, max(m.depth, 1)), host.CheckBackends(m.dir, c.Routes...)); err != nil {
		return "", fmt.Errorf("a %s-mode node cannot start: %w", mode, err)
	}
	for depth := 2; m.depth == 0 && depth <= pki.MaxDepth; depth++ {
		if err := host.Preflight(c, mode, depth); err != nil {
			return fmt.Sprintf("a node whose admission chain has %d or more links cannot start: %v", depth, err), nil
		}
	}
	return "", nil
}

// CheckNew returns an error if a node that is about to be admitted, with at least the given depth, could not start with
// c. If willWrite is true, c is to be written to a new g2g.toml, and must also fit there.
func CheckNew(c config.Config, mode string, depth int, willWrite bool) error {
	_, err := Membership{Mode: mode, depth: depth}.CheckConfig(c)
	if err == nil && willWrite {
		_, err = config.Parse(config.Template(c), "cannot save the settings in "+config.FileName)
	}
	return err
}

// LoadForJoin loads the configuration of a node that is about to join, and checks it before the token
// is used up. Without a token, the node joins as a root.
func LoadForJoin(a *cli.App, dir string, flags config.Values, token string) (config.Loaded, error) {
	loaded, err := a.Load(dir, flags)
	// Without a valid token, the mode is empty, which counts as server mode.
	if t, _ := ParseToken(token); err == nil {
		_, statErr := os.Lstat(filepath.Join(dir, config.FileName))
		// A node that joins with a token has an admission chain of at least two links.
		err = CheckNew(loaded.Config, t.Mode, 2, statErr != nil)
	}
	return loaded, err
}

// Apply returns the contents of the file after an edit, and the settings in them. It fails if the edit
// would keep the node from starting. If the node could not start before either, it only warns, so
// that a file can be repaired in several steps.
func (f *ConfigFile) Apply(ctx context.Context, a *cli.App, edit config.Edit) ([]byte, config.Loaded, error) {
	data, edited, err := edit.Apply(f.Original, f.Path)
	if err != nil {
		return nil, edited, Unchanged(err)
	}
	return data, edited, f.CheckEdit(ctx, a, edited.Config)
}

// CheckEdit makes the checks of Apply for the edited settings.
func (f *ConfigFile) CheckEdit(ctx context.Context, a *cli.App, edited config.Config) error {
	m := StartingMembership(ctx, f.dir.Name())
	warning, err := m.CheckConfig(edited)
	if err != nil {
		before, _ := f.Settings()
		if _, errBefore := m.CheckConfig(before); errBefore == nil {
			return Unchanged(err)
		}
		warning = err.Error()
	}
	if warning != "" {
		a.Warn("%s", warning)
	}
	return nil
}
