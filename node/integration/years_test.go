package integration

import (
	"fmt"
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/members"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

const halfYear = 183 * 24 * time.Hour

// An agingNetwork has five permanent machines, of which the first is a root, and a pod with a volume.
type agingNetwork struct {
	*testNetwork
	random   *rand.Rand
	founder  *pki.Identity
	machines []*testNode
	pod      *testNode
	hosts    int // the last node number that was used
}

// TestTenYears replaces one of five machines twice a year, for ten years. The nodes run for minutes at a time, and are
// stopped in between. An evicted laptop stays refused, and a node's heap, disk, traffic and address cache stay bounded.
//
// At the end, a node may have gained 1 MiB of heap, store 512 KiB, and send 1,200 bytes per second when idle. It sends
// about 840, which includes expired token records, because a node drops those only after running for an hour.
func TestTenYears(t *testing.T) {
	testenv.Long(t)
	serial(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		root := nw.startFounder()
		a := &agingNetwork{testNetwork: nw, random: rand.New(rand.NewPCG(1, 0)), founder: root.founderKey(), machines: []*testNode{root}, hosts: 6}
		for i := 1; i < 5; i++ {
			a.machines = append(a.machines, a.admit(root, fmt.Sprint("n", i)))
		}
		a.pod = nw.joinManyWithToken(5, 1, root.roleToken("pod", 2*halfYear).Reveal(), root)[0]
		laptop := nw.joinServer(6, root)
		nw.settle()
		root.evictAndWait(laptop)
		laptop.stop()
		first := a.measure()
		for range 4 {
			for _, i := range a.random.Perm(len(a.machines)) {
				a.skipHalfYear()
				a.replace(i)
				a.runPods()
				laptop.start()
				laptop.expectRefusedBy("evicted", a.machines...)
				laptop.stop()
			}
		}
		last := a.measure()
		t.Logf("per node, on the first day: %+v; after ten years: %+v", first, last)
		if last.heap > first.heap+1<<20 || last.disk > 512<<10 || last.traffic > 1200 || last.addresses > len(a.machines) {
			t.Errorf("a node has outgrown its bounds: got %+v, after %+v on the first day", last, first)
		}
	})
}

func (a *agingNetwork) nodes() []*testNode { return append(slices.Clone(a.machines), a.pod) }

// skipHalfYear stops all nodes for half a year, and waits until they have found each other again.
func (a *agingNetwork) skipHalfYear() {
	stopAll(a.nodes())
	a.advance(halfYear)
	for _, tn := range a.nodes() {
		tn.start()
	}
	a.waitForAlivePeers(rejoinTimeout, a.nodes(), len(a.machines))
	a.settle()
}

// admit joins a new machine with the given name and the role "app".
func (a *agingNetwork) admit(sponsor *testNode, name string) *testNode {
	a.hosts++
	token := sponsor.newToken(node.NominateRequest{Roles: roleSet("app")})
	return a.joinManyWithToken(a.hosts, 1, token.Reveal(), sponsor, func(tn *testNode) { tn.cfg.Name = name })[0]
}

// replace retires or crashes a machine, evicts it, and admits another under its name.
func (a *agingNetwork) replace(i int) {
	old := a.machines[i]
	id := a.machines[i].ID()
	ownBranch := old.parts.Self.Member().Chain().Nominator() == a.machines[0].ID()
	if a.random.IntN(2) == 0 {
		old.kill()
	}
	old.stop()
	a.settle()
	if i == 0 {
		a.hosts++
		a.machines[0] = a.joinRoot(a.hosts, a.founder, a.machines[1], func(tn *testNode) { tn.cfg.Name = old.cfg.Name })
	} else {
		a.machines[i] = a.admit(a.machines[0], old.cfg.Name)
	}
	a.settle()

	// The current root can evict only its own branch. For any other machine, it plans the records, and the founder key
	// signs them.
	rule := a.machines[0].parts.Evictor.ApplyRevocation
	plan, err := rule(a.t.Context(), members.RevocationRequest{RevocationRequest: gossip.RevocationRequest{Peer: id, KeepOthers: true, Founder: !ownBranch}})
	testutil.NoError(a.t, err)
	if !ownBranch {
		var signed members.RevocationRequest
		for _, r := range plan.Revocations {
			signed.Signed = append(signed.Signed, testutil.Must(r.Sign(a.founder, plan.Network)).AppendBinary(nil))
		}
		for _, g := range plan.Grants {
			signed.SignedGrants = append(signed.SignedGrants, testutil.Must(g.Sign(a.founder, plan.Network)).AppendBinary(nil))
		}
		testutil.Must(rule(a.t.Context(), signed))
	}
}

// runPods renews the standing token, checks every member's role, and kills the new pods.
func (a *agingNetwork) runPods() {
	root := a.machines[0]
	root.newToken(node.NominateRequest{Roles: roleSet("unused")})
	token := root.roleToken("pod", 2*halfYear).Reveal()
	a.settle()
	testutil.NoError(a.t, a.pod.parts.Enroller.UseToken(a.t.Context(), token, ""))
	pods := a.joinManyWithToken(a.hosts+1, 2+a.random.IntN(2), token, root)
	a.hosts += len(pods)
	a.settle()
	root.expectRoleCalls("app", a.machines[1:]...)
	a.machines[1+a.random.IntN(4)].expectRoleCalls("pod", append(pods, a.pod)...)
	for _, pod := range pods {
		pod.kill()
	}
	a.keepFindings(8*time.Second, a.nodes())
}

// A footprint is what one node uses: the mean of heap and traffic, and the maximum of the others.
type footprint struct {
	heap, disk int64 // bytes
	traffic    int64 // bytes per second
	addresses  int
}

// measure lets the network idle for five minutes, and returns the footprint of one node.
func (a *agingNetwork) measure() (f footprint) {
	sent := func() (n int64) {
		for _, tn := range a.nodes() {
			traffic := tn.parts.Self.Member().Registry.Traffic()
			n += int64(traffic.Socket.Written + traffic.Handshake.Written)
		}
		return n
	}
	a.advance(3 * time.Minute)
	before := sent()
	count := int64(len(a.nodes()))
	a.advance(120 * time.Second)
	f.traffic = (sent() - before) / 120 / count
	var memory runtime.MemStats
	runtime.GC()
	runtime.GC() // empties the pools
	runtime.ReadMemStats(&memory)
	f.heap = int64(memory.HeapAlloc) / count
	for _, tn := range a.nodes() {
		var size int64
		for _, file := range testutil.Must(os.ReadDir(tn.dir)) {
			if info, err := file.Info(); err == nil { // a temporary file may be gone
				size += info.Size()
			}
		}
		f.disk = max(f.disk, size)
		f.addresses = max(f.addresses, tn.cachedAddresses())
	}
	return f
}
