package store

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/rulings"
	"github.com/g2g-net/g2g/node/testenv"
)

// The fault: the file of rulings is cut at any place. What stands before that is read, and no more; an empty one is damaged, too.
func TestCutRulings(t *testing.T) {
	testenv.Long(t)
	d := founded(t)
	genesis, _, _, err := d.Membership()
	testutil.NoError(t, err)
	want := ruled(d, 3)
	testutil.NoError(t, d.Save(gossip.Save{Rulings: want, RulingsChanged: true}))
	file := filepath.Join(d.Path(), RulingsFile)
	whole := testutil.Must(os.ReadFile(file))
	for n := range len(whole) + 1 {
		testutil.NoError(t, os.WriteFile(file, whole[:n], 0o600))
		got, err := d.Rulings(genesis)
		if len(got) > 0 && !reflect.DeepEqual(got, want[:len(got)]) || n == len(whole) && len(got) != len(want) {
			t.Fatalf("of %d bytes it reads %+v", n, got)
		}
		atEnd := n >= len(rulingsFormat.header) && (n-len(rulingsFormat.header))%((len(whole)-len(rulingsFormat.header))/len(want)) == 0
		if atEnd != (err == nil) || err != nil && !strings.HasPrefix(err.Error(), "rulings.db is damaged after ") {
			t.Fatalf("of %d bytes it says %v", n, err)
		}
	}
}

// A full table comes back whole.
func TestFullTableOfRulings(t *testing.T) {
	d := founded(t)
	genesis, _, _, err := d.Membership()
	testutil.NoError(t, err)
	testutil.NoError(t, d.Save(gossip.Save{Rulings: ruled(d, rulings.Max), RulingsChanged: true}))
	if got, err := d.Rulings(genesis); err != nil || len(got) != rulings.Max {
		t.Errorf("%d rulings, %v", len(got), err)
	}
}
