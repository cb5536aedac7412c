package checks

import (
	"os"
	"slices"
	"strings"
	"testing"
)

// index lists the exported names and fields of gossip-to-gossip, which the manual maps to g2g.
var index = strings.Fields(`
	Gossip NewGossip Gossip.Check Gossip.ExchangePeers Gossip.ExchangeServices Gossip.Join Gossip.Register
	Gossip.RegisterToKnownServices Gossip.Run Gossip.StartRegistrationServer
	SecureConnectionInfo EncodeSecureConnectionInfo DecodeSecureConnectionInfo negotiation.PredefinedKey
	GossipPort RegistrationPort PredefinedKey ClientTokens ServerTokens BroadcastAddresses Certs StaticServices Services Peers
	Address PrivateKey PublicKey`)

// unmapped reports the names that lack exactly one table row with an equivalent and a test.
func unmapped(page string, names []string) (complaints []string) {
	rows := map[string]int{}
	_, table, _ := strings.Cut(page, "## Mapping from gossip-to-gossip")
	for line := range strings.SplitSeq(table, "\n") {
		cells := strings.Split(strings.Trim(line, "| "), " | ")
		for name := range strings.SplitSeq(cells[0], ", ") {
			name = strings.Trim(name, "`")
			if !slices.Contains(names, name) {
				continue
			}
			rows[name]++
			if len(cells) != 3 || cells[1] == "not yet" || !strings.Contains(cells[2], "`") {
				complaints = append(complaints, name+" names no test")
			}
		}
	}
	for _, name := range names {
		if rows[name] != 1 {
			complaints = append(complaints, name+" needs exactly one row")
		}
	}
	return complaints
}

func TestEveryGossipToGossipNameIsMapped(t *testing.T) {
	page, err := os.ReadFile(inManual("internals/requirements.md"))
	if err != nil {
		t.Fatal(err)
	}
	for _, complaint := range unmapped(string(page), index) {
		t.Error(complaint)
	}
	// The rule must also reject a sample page that violates it.
	got := unmapped("## Mapping from gossip-to-gossip\n| `A`, `B` | x | `TestA` |\n| `C` | not yet | not yet |\n| `A` | y | `TestB` |\n", []string{"A", "B", "C", "D"})
	if want := []string{"C names no test", "A needs exactly one row", "D needs exactly one row"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
