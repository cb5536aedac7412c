package cli

import (
	"cmp"
	"errors"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

// NodeFlags are the flags of a command that set configuration keys.
type NodeFlags struct {
	set  *pflag.FlagSet
	Keys []config.Key
}

// WithNodeFlags adds the flags of all configuration keys to c, apart from those in except.
func WithNodeFlags(c *cobra.Command, except ...string) NodeFlags {
	flags := NodeFlags{set: c.Flags()}
	for _, key := range config.Keys() {
		if key.Flag == "" || slices.Contains(except, key.Flag) {
			continue
		}
		flags.add(c, key)
	}
	return flags
}

// add defines the flag for a configuration key, with its help text and completion.
func (f *NodeFlags) add(c *cobra.Command, key config.Key) {
	f.Keys = append(f.Keys, key)
	usage := cmp.Or(flagUsage[key.Flag], "sets "+key.Path)
	if key.Type == config.Addresses || key.Type == config.Tags {
		f.set.StringSlice(key.Flag, nil, usage+" (repeatable)")
	} else {
		f.set.String(key.Flag, "", usage+" (default "+cmp.Or(key.Default, "none")+")")
	}
	MustComplete(c, key.Flag, cobra.FixedCompletions(flagChoices[key.Flag], cobra.ShellCompDirectiveNoFileComp))
}

// flagUsage holds the short help of each flag. The long text is in `g2g help config`.
var flagUsage = map[string]string{
	"name":       "node name",
	"listen":     "listen address of the gossip port, used by other members",
	"register":   "listen address of the registration port, used by joining nodes",
	"advertise":  "address to advertise to peers, if different from the listen address",
	"seed":       "seed address for peer discovery, such as a DNS name or load balancer",
	"tag":        "tag to set on this node, as key=value",
	"monitor":    "listen address for metrics and health checks over plain HTTP",
	"log-format": "log format: text or json",

	"outbound-proxy": "proxy for connections to members: http://HOST:PORT, socks5://HOST:PORT or env",
}

var flagChoices = map[string][]string{"log-format": {"text", "json"}}

// Values returns the flags that were set.
func (f NodeFlags) Values() config.Values {
	values := config.Values{}
	for _, key := range f.Keys {
		flag := f.set.Lookup(key.Flag)
		if !flag.Changed {
			continue
		}
		if list, ok := flag.Value.(pflag.SliceValue); ok {
			values[SettingName(key.Path)] = list.GetSlice()
			continue
		}
		values[SettingName(key.Path)] = []string{flag.Value.String()}
	}
	return values
}

// Load returns the configuration of the node in dir, from its file, the environment and flags.
func (a *App) Load(dir string, flags config.Values) (config.Loaded, error) {
	if err := config.CheckEnvironment(a.Environ); err != nil {
		return config.Loaded{}, &Failure{
			Why:  err,
			Hint: "run g2g help environment to see the supported variables", Code: ExitUsage,
		}
	}
	loaded, err := config.Load(dir, a.Getenv, flags)
	if err == nil {
		loss, _ := FindConfigLoss(dir, loaded) // only an unsafe loss is an error
		return loaded, loss.Err()
	}
	if denied := store.CheckReadable(dir, store.Files()...); denied != nil && errors.Is(err, fs.ErrPermission) {
		return config.Loaded{}, &Failure{Why: denied, Code: ExitFailed}
	}

	f := &Failure{What: "configuration", Why: err, Hint: "run g2g help config to see the available settings", Code: ExitFailed}
	_, fileErr := config.LoadFile(filepath.Join(dir, config.FileName))
	fileIsInvalid := fileErr != nil && !errors.Is(fileErr, fs.ErrNotExist)
	if lastValid, _ := readConfig(dir, store.LastConfigFile); len(lastValid) > 0 && fileIsInvalid {
		f.Hint += "; the last valid file is " + ShellWord(filepath.Join(dir, store.LastConfigFile))
	}
	if _, errWithoutFlags := config.Load(dir, a.Getenv, nil); errWithoutFlags == nil {
		f.Code = ExitUsage // the flags caused the error
	}
	return config.Loaded{}, f
}

// CheckID returns an error unless text is a node ID.
func CheckID(text string) error {
	_, err := pki.ParseID(text)
	return err
}

// MustComplete sets the completion of a flag that exists.
func MustComplete(c *cobra.Command, flag string, f cobra.CompletionFunc) {
	if err := c.RegisterFlagCompletionFunc(flag, f); err != nil {
		panic(err) // a bug: the flag is missing or already has one
	}
}

// CompletionTimeout limits a shell completion, so that the shell stays responsive.
const CompletionTimeout = 300 * time.Millisecond

// KeysOf returns the keys of m in sorted order.
func KeysOf[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
