package api

import (
	"context"
	"strings"

	"github.com/g2g-net/g2g/proto/adminpb"
)

// SettingView is one setting of a node.
type SettingView struct {
	Key    string `json:"key"`
	Value  string `json:"value"`
	Origin string `json:"origin"`

	// The remaining fields are set only for a running node.
	Running    bool    `json:"running,omitempty"`
	Reloadable bool    `json:"reloadable,omitempty"` // a change takes effect on reload
	Pending    *string `json:"pending,omitempty"`    // the value after a reload or restart, if it differs
	Overridden *string `json:"overridden,omitempty"` // the ignored value in g2g.toml, if there is one
}

// FromFile reports whether the value comes from g2g.toml.
func (s SettingView) FromFile() bool { return strings.HasPrefix(s.Origin, "file ") }

// ConfigView is the configuration of a running node.
type ConfigView struct {
	Settings   []SettingView
	Reloadable bool   // false for a node that is embedded in a program
	Error      string // why the node cannot load g2g.toml
}

// Setting returns the setting with the given key, and whether the node has it.
func (v ConfigView) Setting(key string) (SettingView, bool) {
	for _, s := range v.Settings {
		if s.Key == key {
			return s, true
		}
	}
	return SettingView{}, false
}

// Config returns the settings that the node is using.
func (c *Client) Config(ctx context.Context) (ConfigView, error) {
	reply, err := within(ctx, CallTimeout, c.RPC.Config, &adminpb.ConfigRequest{})
	v := ConfigView{Reloadable: reply.GetReloadable(), Error: reply.GetError()}
	for _, s := range reply.GetSettings() {
		v.Settings = append(v.Settings, SettingView{
			Key: s.GetKey(), Value: s.GetValue(), Origin: s.GetOrigin(), Running: true, Reloadable: s.GetLive(),
			Pending: s.Pending, Overridden: s.Overridden,
		})
	}
	return v, err
}

// Values of ChangeView.Status.
const (
	ChangeApplied    = "applied"    // the new value is in effect
	ChangeRestart    = "restart"    // it takes effect when the node restarts
	ChangeOverridden = "overridden" // a flag or environment variable takes precedence over it
	ChangeSaved      = "saved"      // only the file was edited; no running node has seen the change
)

// ChangeView is a difference between g2g.toml and the settings that a node was using.
type ChangeView struct {
	Key    string `json:"key"`
	Old    string `json:"old"`
	New    string `json:"new"`
	Status string `json:"status"`
	Origin string `json:"origin"` // the source of the new value, or of the one that overrides it
}

// Reload makes the node reload its configuration.
func (c *Client) Reload(ctx context.Context) ([]ChangeView, error) {
	// The timeout must be longer than the node waits for its event loop.
	reply, err := within(ctx, 2*CallTimeout, c.RPC.Reload, &adminpb.ReloadRequest{})
	var changes []ChangeView
	for _, s := range reply.GetChanged() {
		changes = append(changes, ChangeView{s.GetKey(), s.GetValue(), s.GetPending(), ChangeApplied, s.GetPendingOrigin()})
	}
	for _, s := range reply.GetWaiting() {
		changes = append(changes, ChangeView{s.GetKey(), s.GetValue(), s.GetPending(), ChangeRestart, s.GetPendingOrigin()})
	}
	for _, s := range reply.GetOverridden() {
		changes = append(changes, ChangeView{s.GetKey(), s.GetValue(), s.GetOverridden(), ChangeOverridden, s.GetOrigin()})
	}
	return changes, err
}

// KeysWith returns the keys of the changes that have the given status.
func KeysWith(changes []ChangeView, status string) (keys []string) {
	for _, c := range changes {
		if c.Status == status {
			keys = append(keys, c.Key)
		}
	}
	return keys
}
