package queries

import (
	"strings"
	"testing"

	"github.com/g2g-net/g2g/node/naming"
	"github.com/g2g-net/g2g/pki"
)

// If 20 peers share a name, the error names maxNamed (8) of them and counts the other 12.
func TestAmbiguousNameErrorListsLimitedPeers(t *testing.T) {
	var peers []candidate
	for i := range 20 {
		peers = append(peers, candidate{Member: naming.Member{ID: pki.ID{byte(i)}.String(), Name: "n", State: naming.Running}})
	}
	_, err := pick(peers, "n")
	if err == nil || strings.Count(err.Error(), "(n)") != maxNamed || !strings.Contains(err.Error(), " and 12 more;") {
		t.Errorf("got %v, want an error that names %d peers and counts 12 more", err, maxNamed)
	}
}

// The payload of a forget query must consist of 1 to MaxForget node IDs, of 32 bytes each.
func TestForgetRejectsMalformedPayloads(t *testing.T) {
	for _, size := range []int{0, 31, 33, 32 * (MaxForget + 1)} {
		if _, err := new(Queries).answerForget(t.Context(), make([]byte, size)); err == nil || !strings.Contains(err.Error(), "node IDs") {
			t.Errorf("%d bytes: got %v, want an error about node IDs", size, err)
		}
	}
}
