package admin

import (
	"context"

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

// Config describes the configuration of a running node.
type Config struct {
	Settings   []Setting
	Reloadable bool  // whether the node has a [Reloader]
	LoadError  error // why a reload would fail to load the configuration
}

// Config returns the settings in effect.
func (s *service) Config(context.Context, *adminpb.ConfigRequest) (*adminpb.ConfigResponse, error) {
	c := s.node.Config()
	resp := &adminpb.ConfigResponse{Reloadable: c.Reloadable}
	if c.LoadError != nil {
		resp.Error = utf8Of(c.LoadError.Error())
	}
	for _, setting := range c.Settings {
		resp.Settings = append(resp.Settings, settingOf(setting))
	}
	return resp, nil
}

// Reload reloads the node's configuration. It reports which settings have changed, which wait for a
// restart, and which a flag or environment variable overrides.
func (s *service) Reload(ctx context.Context, _ *adminpb.ReloadRequest) (*adminpb.ReloadResponse, error) {
	before, err := s.node.ReloadConfig(ctx)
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
