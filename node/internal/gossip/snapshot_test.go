package gossip

import (
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/view"
)

// Programs and commands report the same about each member, although only commands take a snapshot.
func TestOverviewsAgreeWithTheSnapshot(t *testing.T) {
	nw := convergedNetwork(t, 3, 4, 30*time.Second)
	nw.nodes[3].kill()
	nw.advance(10 * time.Second)
	a := nw.nodes[0]
	a.putMember(a.fakeMember(1), view.Unheard)
	a.putMember(a.fakeMember(2), view.Evicted)

	s := a.Snapshot(nw.now)
	want := lists.Map(s.Peers, func(p Peer) Overview {
		return Overview{
			MemberRecord: p.MemberRecord, State: p.State, Age: p.Age, Latency: p.Path.RTT, Group: p.Path.Group,
			Divergence: p.Divergence, Comparable: p.Comparable, DataSync: p.DataSync, Roles: p.Roles,
		}
	})
	if !slices.ContainsFunc(want, func(o Overview) bool { return o.Latency > 0 && o.Group != "" }) {
		t.Fatalf("no peer has been measured: %+v", want)
	}
	if got := a.Overviews(nw.now); !reflect.DeepEqual(got, want) {
		t.Errorf("peers: got %+v, want %+v", got, want)
	}

	own := Overview{MemberRecord: s.MemberRecord, State: view.Alive, Age: s.Age, Roles: s.Roles}
	if got := a.OwnOverview(nw.now); !reflect.DeepEqual(got, own) {
		t.Errorf("this node: got %+v, want %+v", got, own)
	}
}
