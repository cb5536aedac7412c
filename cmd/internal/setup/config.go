package setup

import (
	"bytes"
	"context"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/local"
	"github.com/g2g-net/g2g/node/config"
)

// initialConfig returns the contents of a new g2g.toml. config.Template writes the seed addresses
// under their old name, which every release accepts. A user who typed the new name gets that one.
func initialConfig(loaded config.Loaded) []byte {
	data := config.Template(loaded.Config)
	if cli.UsesSeedsName(loaded) {
		return bytes.Replace(data, []byte("\nservices = "), []byte("\nseeds = "), 1)
	}
	return data
}

// respellConfig replaces the g2g.toml that node.Found has just written with initialConfig. It
// ignores errors, because both have the same meaning.
func respellConfig(ctx context.Context, dir string, loaded config.Loaded) {
	if !cli.UsesSeedsName(loaded) {
		return
	}
	file, err := local.OpenConfig(ctx, dir)
	if err != nil {
		return
	}
	defer file.Close()
	if bytes.Equal(file.Original, config.Template(loaded.Config)) {
		_ = file.Write(initialConfig(loaded))
	}
}
