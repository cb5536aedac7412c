package cli

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

// Each case remembers one g2g.toml (last), replaces it with another (now), and checks whether that counts as a loss. An
// unsafe loss also makes Load fail. data.rate is a restriction, and tags are harmless.
func TestFindConfigLoss(t *testing.T) {
	const (
		missing = "\x00" // stands for a file that does not exist
		local   = "name = \"a\"\ndata.rate = \"0\"\n"
		tagged  = "tags = [\"zone=eu\"]\n"
		route   = "[[route]]\nservice = \"test.Echo\"\nbackend = \"127.0.0.1:5432\"\n"
		cut     = "[[on]]\nevent = [\"alive\"]\nrun = [\"//bin/true\"]\n# on" // a handler, cut off in a comment
	)
	onlyOneMember := " = [\"" + pki.ID{1}.String() + "\"]\n"
	handler := cut + "ly one sender\nfrom" + onlyOneMember
	for name, c := range map[string]struct {
		last, now    string
		rate         string // G2G_DATA_RATE
		lost, unsafe bool
	}{
		"unchanged":                 {last: local, now: local},
		"missing":                   {last: local, now: missing, lost: true, unsafe: true},
		"empty":                     {last: local, lost: true, unsafe: true},
		"only harmless settings":    {last: tagged, now: missing, lost: true},
		"only comments":             {last: "# nothing\n", now: missing},
		"moved to the environment":  {last: "data.rate = \"0\"\n", now: missing, rate: "0"},
		"last line deleted":         {last: local, now: "name = \"a\"\n"},
		"deleted with its line end": {last: local, now: "name = \"a\""},
		"replaced":                  {last: local, now: tagged},
		"cut before a from list":    {last: handler, now: cut, lost: true, unsafe: true},
		"cut at the from line":      {last: handler, now: cut + "ly one sender\n", lost: true, unsafe: true},
		"route cut at its list":     {last: route + "allow" + onlyOneMember, now: route}, // it then serves no one
		"cut at a handler's allow":  {last: cut + "\nallow = []\n", now: cut + "\n", lost: true, unsafe: true},
		"from replaced with allow":  {last: handler, now: cut + "\nallow = []\n"},
		"cut at a restriction":      {last: local + tagged, now: "name = \"a\"\n", lost: true, unsafe: true},
		"last rule deleted":         {last: local + route + "allow" + onlyOneMember, now: local},
		"cut in a final comment":    {last: local + "# the end\n", now: local + "# the"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			path := filepath.Join(dir, config.FileName)
			// Without an identity key, the remembered copy would be ignored as that of an earlier node.
			if err := os.WriteFile(filepath.Join(dir, store.IdentityFile), nil, 0o600); err != nil {
				t.Fatal(err)
			}
			writeOrRemove(t, path, c.last, c.last == missing)
			if _, err := config.LoadFile(path); err != nil {
				t.Fatal(err)
			}
			RememberConfig(dir)
			writeOrRemove(t, path, c.now, c.now == missing)
			a := &App{Environ: []string{"G2G_DATA_RATE=" + c.rate}}
			loaded, err := a.Load(dir, nil)
			if loss, lost := FindConfigLoss(dir, loaded); lost != c.lost || (err != nil) != c.unsafe {
				t.Errorf("got lost = %t and Load error %v (%+v), want lost = %t and error = %t", lost, err, loss, c.lost, c.unsafe)
			}
			RememberConfig(dir) // as after a reload, which accepts the file
			if _, err := a.Load(dir, nil); err != nil {
				t.Errorf("after the file was accepted: %v", err)
			}
		})
	}
}

// writeOrRemove leaves path with the given text or, if remove is true, without a file.
func writeOrRemove(t *testing.T, path, text string, remove bool) {
	t.Helper()
	err := os.WriteFile(path, []byte(text), 0o600)
	if remove {
		err = os.Remove(path)
	}
	if err != nil {
		t.Fatal(err)
	}
}
