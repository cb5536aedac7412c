package pki

import (
	"strings"
	"testing"
)

// Each valid name has the listed wire form and decodes from it again. An empty wire form marks an invalid name.
func TestMessageNames(t *testing.T) {
	// With the prefix and one escape, 54 letters fill the 63 bytes of MaxName exactly.
	for name, want := range map[string]string{
		"deploy.v-2":                  "deploy.v-2",
		"reload_config":               "g2g.x.reload.5fconfig",
		"App:a.b":                     "g2g.x..41pp.3aa.2eb",
		strings.Repeat("a", 54) + "_": "g2g.x." + strings.Repeat("a", 54) + ".5f",
		strings.Repeat("a", 55) + "_": "",
		"a b":                         "",
		"*":                           "",
		"":                            "",
	} {
		if got, err := EncodeMessageName(name); got != want || (err != nil) != (want == "") {
			t.Errorf("EncodeMessageName(%q) = %q, %v; want %q", name, got, err, want)
		}
		if got := DecodeMessageName(want); want != "" && got != name {
			t.Errorf("DecodeMessageName(%q) = %q, want %q", want, got, name)
		}
	}
}

// Every wire form passes the check of release 0.8, and no wire form decodes to an invalid name.
func FuzzMessageName(f *testing.F) {
	for _, seed := range []string{"A_b:c.d", "g2g.x.a.0a", "g2g.x..24.28ls.29", "g2g.x.who", "g2g.x.", "g2g.x.a.5"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		wire, err := EncodeMessageName(text)
		if err != nil {
			return
		}
		if err := CheckName(wire); err != nil {
			t.Fatal(err)
		}
		if again, err := EncodeMessageName(DecodeMessageName(wire)); err != nil || again != wire {
			t.Fatalf("%q decodes to %q, which encodes to %q, %v", wire, DecodeMessageName(wire), again, err)
		}
	})
}
