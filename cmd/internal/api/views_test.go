package api

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/proto/adminpb"
)

// In the JSON of a peer without any data, an empty list is [], but an unknown time is null.
func TestEmptyListsAreNotNull(t *testing.T) {
	b, err := json.Marshal(SnapshotOf(&adminpb.Snapshot{Self: &adminpb.Self{}, Peers: []*adminpb.Peer{{}}}).Peers[0])
	if err != nil || strings.Contains(string(b), `"addresses":null`) || !strings.Contains(string(b), `"last_exchange":null`) {
		t.Errorf("got %s (%v), want addresses to be a list and last_exchange to be null", b, err)
	}
}
