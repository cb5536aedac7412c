package admin

import (
	"context"
	"errors"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// A Reloader connects a running node to the source of its configuration. Its methods are called
// concurrently.
type Reloader interface {
	// Settings returns the settings in effect. If the source cannot be loaded, it returns them
	// without pending values, along with the error.
	Settings() ([]Setting, error)

	// Reload loads the source and applies the live settings. It returns the settings as they were
	// before, with their pending values. If it fails, it must not have changed anything.
	Reload(ctx context.Context) ([]Setting, error)
}

// A Setting is one setting of a running node. Values use the syntax of environment variables.
type Setting struct {
	Key           string
	Value         string  // the value in effect
	Origin        string  // where Value came from
	Live          bool    // whether a change takes effect on reload rather than on restart
	Pending       *string // the value after a reload or restart; nil if it is the same
	PendingOrigin string
	Overridden    *string // the value in g2g.toml, if a flag or environment variable replaces it
}

// Config returns the settings in effect.
func (s *service) Config(context.Context, *adminpb.ConfigRequest) (*adminpb.ConfigResponse, error) {
	if s.node.Reloader == nil {
		return &adminpb.ConfigResponse{Settings: lists.Map(programSettings(s.node.Settings()), settingOf)}, nil
	}

	settings, err := s.node.Reloader.Settings()
	resp := &adminpb.ConfigResponse{Settings: lists.Map(settings, settingOf), Reloadable: true}
	if err != nil {
		resp.Error = utf8Of(err.Error())
	}
	return resp, nil
}

// programSettings lists the settings of a node without a [Reloader], whose program has supplied all of them.
func programSettings(cfg *config.Config) (settings []Setting) {
	keys := config.Keys() // in the same order as the entries
	for i, e := range (config.Loaded{Config: *cfg}).Entries() {
		settings = append(settings, Setting{Key: e.Key, Value: e.Value, Origin: "program", Live: keys[i].Live})
	}
	return settings
}

// Reload reloads the node's configuration. It reports which settings have changed, which wait for a
// restart, and which a flag or environment variable overrides.
func (s *service) Reload(ctx context.Context, _ *adminpb.ReloadRequest) (*adminpb.ReloadResponse, error) {
	if s.node.Reloader == nil {
		return nil, errors.New("the node is embedded in a program that does not support reloading; " +
			"change the program's own configuration instead")
	}
	before, err := s.node.Reloader.Reload(ctx)
	if err != nil {
		return nil, err
	}

	resp := &adminpb.ReloadResponse{}
	for _, setting := range before {
		switch {
		case setting.Pending != nil && setting.Live:
			resp.Changed = append(resp.Changed, settingOf(setting))
		case setting.Pending != nil:
			resp.Waiting = append(resp.Waiting, settingOf(setting))
		case setting.Overridden != nil:
			resp.Overridden = append(resp.Overridden, settingOf(setting))
		}
	}
	return resp, nil
}

func settingOf(s Setting) *adminpb.Setting {
	optional := func(value *string) *string {
		if value == nil {
			return nil
		}
		return new(utf8Of(*value))
	}
	return &adminpb.Setting{
		Key: s.Key, Value: utf8Of(s.Value), Origin: utf8Of(s.Origin), Live: s.Live,
		Pending: optional(s.Pending), PendingOrigin: utf8Of(s.PendingOrigin), Overridden: optional(s.Overridden),
	}
}
