package local

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/config"
)

// ErrRejected means that a node has refused an edited file, and keeps all of its settings.
var ErrRejected = errors.New("the node rejected the change")

// EditConfig is OpenConfig for the data directory that the user selected. It fails if the file seems to have lost
// settings by accident, or if the running node could not be told of the edit because of its release. The caller must call
// Close.
func EditConfig(ctx context.Context, a *cli.App) (*ConfigFile, error) {
	dir, err := a.Dir()
	if err != nil {
		return nil, err
	}
	if err := api.CheckSupported(ctx, dir); err != nil {
		return nil, err
	}

	f, err := OpenConfig(ctx, dir)
	if err != nil {
		return nil, err
	}
	if err := a.CheckConfigLoss(dir); err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

// Unchanged returns the error for an edit that was refused before the file was written.
func Unchanged(why error) error {
	return &cli.Failure{Why: why, Hint: "the file was not changed", Code: cli.ExitFailed}
}

// Settings returns the settings that the file had when it was opened, and the defaults of the others.
func (f *ConfigFile) Settings() (config.Config, error) {
	parsed, err := config.Parse(f.Original, f.Path)
	return parsed.Apply(config.Default()), err
}

// Commit writes data, which changes the setting with the given key, and reloads the node. It changes
// nothing unless a reload would put that setting into effect. Messages refer to the setting as what.
func (f *ConfigFile) Commit(ctx context.Context, a *cli.App, node *api.Client, data []byte, key, what string) ([]api.ChangeView, error) {
	running, err := node.Config(ctx)
	if err != nil {
		return nil, err
	}
	if !running.Reloadable {
		return nil, errors.New("the node is embedded in a program that does not support reloading; change the program's own configuration")
	}

	if s, known := running.Setting(key); known && s.Origin != "default" && !s.FromFile() {
		return nil, &cli.Failure{
			Why:  fmt.Errorf("the node's %s come from %s, which overrides %s", what, s.Origin, config.FileName),
			Hint: "change or remove that override, then stop and start the node", Code: cli.ExitFailed,
		}
	}

	if err := f.Write(data); err != nil {
		return nil, err
	}
	changes, err := f.Reload(ctx, a, node, key)
	if err != nil && !errors.Is(err, ErrRejected) {
		err = f.NotInEffect(errors.New(cli.Reason(err)))
	}
	return changes, err
}

// Reload reloads the node after an edit of the setting with the given key, and warns of the other
// changes that this applies. If the node rejects the file, Reload restores it and returns ErrRejected.
func (f *ConfigFile) Reload(ctx context.Context, a *cli.App, node *api.Client, key string) ([]api.ChangeView, error) {
	changes, err := node.Reload(ctx)
	// A node reports an invalid file with codes.Unknown. After any other error, the file may be in effect, so it stays.
	if reply, answered := status.FromError(err); answered && reply.Code() == codes.Unknown {
		return nil, errors.Join(fmt.Errorf("%w: %s", ErrRejected, reply.Message()), f.Revert())
	}
	if err != nil {
		return nil, err
	}
	others := slices.DeleteFunc(api.KeysWith(changes, api.ChangeApplied), func(k string) bool { return k == key })
	if len(others) > 0 {
		a.Warn("the reload also applied earlier changes to %s", cli.SettingList(others))
	}
	original, _ := f.Settings() // if the edit has repaired the file, nothing counts as removed on purpose
	api.UndoneBy(changes, original).Warn(a)
	return changes, nil
}

// NotInEffect returns the error for a call to the node that failed after the file was written.
func (f *ConfigFile) NotInEffect(err error) error {
	return fmt.Errorf("%s was saved, but may not be in effect: %w", f.Path, err)
}
