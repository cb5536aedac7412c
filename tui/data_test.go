package tui

import (
	"strings"
	"testing"

	"github.com/g2g-net/g2g/proto/adminpb"
)

// The progress text gives the share of received samples, rounded down, and the directions that data.rate limits.
func TestProgressText(t *testing.T) {
	some := &adminpb.Signature{Count: 19_999}
	for want, self := range map[string]*adminpb.Self{
		"": {Signature: some, DataExpected: 19_999},
		"99% of 20k samples; data.rate limits receiving": {Signature: some, DataExpected: 20_000, TakeLimited: true},
		"data.rate limits sending":                       {GiveLimited: true},
		"data.rate limits both ways":                     {TakeLimited: true, GiveLimited: true},
	} {
		if got := progressText(self); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// A node that has 13 of 100 samples shows its progress in every variant of the summary, although its peer's divergence is 0.
func TestPartialDataIsNotInSync(t *testing.T) {
	self := &adminpb.Self{Signature: &adminpb.Signature{Count: 13}, DataExpected: 100}
	peer := &adminpb.Peer{Mode: "server", State: "alive", Distance: new(0.0)}
	s := sceneOf(&adminpb.Snapshot{Self: self, Peers: []*adminpb.Peer{peer}})
	if dataVerdict(s) == nil {
		t.Fatal("the summary does not mention the data")
	}
	for _, v := range dataVerdict(s) {
		if got := v.words[len(v.words)-1].text; !strings.HasPrefix(got, "receiving 13%") {
			t.Errorf("the summary says %q, want the prefix %q", got, "receiving 13%")
		}
	}
}
