package wire

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
)

// A member record and its summary carry a valid release. An invalid one is ignored, and the record is still accepted.
func TestReleaseInAMemberRecord(t *testing.T) {
	nw := newNetwork()
	signed := nw.sign(nw.server, nw.serverRecord)
	for release, valid := range map[string]bool{
		"v0.8.0": true, "v1.10.2-rc.1": true, "v0" + strings.Repeat("0", 30): true,
		"": false, "v": false, "0.8.0": false, "vx": false, "v0.8 .0": false, "v0\x1b[2J0": false, "v0" + strings.Repeat("0", 31): false,
	} {
		want := ""
		if valid {
			want = release
		}

		pb := memberRecordPayload(nw.genesis.Network(), signed)
		pb.Release = release
		c := testutil.Must(nw.gate.MemberRecord(now, nw.signPayload(nw.server, testutil.Must(proto.Marshal(pb)))))
		if c.Release != want {
			t.Errorf("member record with %q: got %q, want %q", release, c.Release, want)
		}

		unchecked := *signed
		unchecked.Release = release
		summary := EncodeRecord(Record{MemberRecord: &unchecked, State: view.Alive}, false)
		if r := testutil.Must(ParseRecord(signed.ID, signed.Name, summary, nil)); r.Release != want {
			t.Errorf("summary with %q: got %q, want %q", release, r.Release, want)
		}
	}
}

// A member whose record has just fitted in an earlier release must still be able to sign it.
func TestReleaseIsOmittedFromAFullRecord(t *testing.T) {
	nw := newNetwork()
	largest := *nw.largestRecord(10)
	largest.Release = "v0.8.0"
	_, owner := nw.chainOfDepth(largest.Chain.Depth(), 10)
	if got := nw.sign(owner, largest).Release; got != "" {
		t.Errorf("the largest record has the release %q, want none", got)
	}
}
