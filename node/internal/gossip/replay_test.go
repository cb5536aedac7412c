package gossip

import (
	"encoding/binary"
	"fmt"
	"hash"
	"hash/fnv"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/access"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// TestReplay checks that a seed determines every effect, response and snapshot of a network with NAT, relays,
// clients, evictions, roles and crashes, most of which the simulator lacks. It logs a digest for each seed.
// A change that is meant to preserve behavior must leave the output of go test -v the same.
func TestReplay(t *testing.T) {
	testenv.Long(t)
	for seed := range testenv.ByTier[uint64](1, 1, 40) {
		first, second := replay(t, seed), replay(t, seed)
		if first != second {
			t.Errorf("seed %d gave the digests %016x and %016x, want the same twice", seed, first, second)
		}
		t.Logf("seed %d: %016x", seed, first)
	}
}

// A replayNetwork is a test network whose members are at different sites, and which hashes all that they do.
type replayNetwork struct {
	*testNetwork
	digest  hash.Hash64
	sites   map[*testNode]int // 0 for a public address, and otherwise the number of the NAT
	streams map[[2]*Machine]bool
	cutOff  map[*testNode]bool // one side of a partition
	tokens  []pki.Token        // standing ones
}

// replay runs random faults and operations for some minutes of virtual time, and returns the digest.
func replay(t *testing.T, seed uint64) uint64 {
	nw := &replayNetwork{
		testNetwork: newNetwork(t, seed), digest: fnv.New64a(),
		sites: map[*testNode]int{}, streams: map[[2]*Machine]bool{}, cutOff: map[*testNode]bool{},
	}
	nw.strict = false
	nw.partitioned = nw.blocked
	nw.onResponse = nw.completeResponse
	nw.onEffects = func(_ *testNode, e Effects) { nw.record(e) }
	nw.add(nil, pki.Server)
	for range 7 {
		nw.addMember()
	}
	for range 120 {
		for range 1 + nw.random.IntN(16) {
			nw.advance(250 * time.Millisecond)
			nw.driveRelays()
		}
		tn := nw.randomNode()
		if tn.Machine == nil {
			tn.start()
			nw.configure(tn)
			continue
		}
		nw.inspect(tn)
		if nw.random.IntN(3) == 0 {
			nw.injectFault(tn)
		} else {
			tn.step(func() { nw.operate(tn) })
		}
	}
	return nw.digest.Sum64()
}

func (nw *replayNetwork) randomNode() *testNode { return nw.nodes[nw.random.IntN(len(nw.nodes))] }

// addMember starts a server or a client below a random running server.
func (nw *replayNetwork) addMember() {
	nominator := nw.randomNode()
	if nominator.Machine == nil || !nominator.chain.MayNominate() {
		return
	}
	if nw.random.IntN(5) == 0 {
		nw.add(nominator, pki.Client)
	} else {
		nw.add(nominator, pki.Server)
	}
}

// add starts a member at a random site.
func (nw *replayNetwork) add(nominator *testNode, mode pki.Mode) {
	tn := nw.addNode(fmt.Sprint("n", len(nw.nodes)), nominator, mode)
	if nominator == nil {
		nw.configure(tn)
		return
	}
	nw.sites[tn] = max(0, nw.random.IntN(5)-2)
	if len(nw.tokens) > 0 && mode == pki.Server {
		token := nw.tokens[nw.random.IntN(len(nw.tokens))]
		if chain, err := token.Admit(nw.genesis, tn.identity.Key(), nw.now); err == nil {
			tn.chain = chain
		}
	}
	tn.kill()
	tn.start()
	nw.configure(tn)
	tn.step(func() { tn.Introduce(nw.now, nominator.ID(), nominator.Introduction(tn.ID())) })
}

// host returns the IP address of a node's own interface.
func (nw *replayNetwork) host(tn *testNode) string {
	index := slices.Index(nw.nodes, tn)
	if site := nw.sites[tn]; site > 0 {
		return fmt.Sprintf("192.168.%d.%d", site, index+1)
	}
	return fmt.Sprintf("198.51.%d.1", index)
}

// configure gives a server its address, and usually lets it choose its own relays.
func (nw *replayNetwork) configure(tn *testNode) {
	if tn.chain.Mode() == pki.Client {
		return
	}
	settings := Settings{Name: tn.name, Addresses: []string{nw.host(tn) + ":1"}, Interval: time.Second, Observe: true, Relay: autoRelays}
	if nw.random.IntN(6) == 0 {
		settings.Relay.Use = []string{nw.randomNode().name}
	}
	tn.step(func() { nw.record(tn.Configure(nw.now, settings)) })
}

// routed reports whether a can connect to b without a relay.
func (nw *replayNetwork) routed(a, b *testNode) bool {
	return nw.cutOff[a] == nw.cutOff[b] && (nw.sites[b] == 0 || nw.sites[a] == nw.sites[b])
}

// blocked reports whether a can connect to b neither directly nor through a relay.
func (nw *replayNetwork) blocked(a, b *testNode) bool {
	if nw.routed(a, b) {
		return false
	}
	knowsRelay := a.Machine != nil && len(a.Relays(b.identity.ID())) > 0
	return !knowsRelay || nw.cutOff[a] != nw.cutOff[b]
}

// completeResponse adds what a driver would: the caller's address, and the result of dialing an address.
func (nw *replayNetwork) completeResponse(caller, callee *testNode, req, resp Message) Message {
	switch req := req.(type) {
	case JoinRequest:
		join := resp.(JoinResponse)
		join.Observed = nw.host(caller)
		if site := nw.sites[caller]; site != 0 && site != nw.sites[callee] {
			join.Observed = fmt.Sprint("203.0.113.", site)
		}
		resp = join
	case ReachRequest:
		found := lists.Find(nw.nodes, func(tn *testNode) bool { return strings.HasPrefix(req.Address, nw.host(tn)+":") })
		if found == nil || found.Machine == nil || !nw.routed(callee, found) {
			resp = ReachResponse{Error: "timeout", Slow: nw.random.IntN(10) == 0}
		} else if found != caller {
			resp = ReachResponse{Error: "found " + found.ID().String()}
		}
	}
	nw.record(resp)
	return resp
}

// driveRelays opens and closes the streams from edges to the relays that they want.
func (nw *replayNetwork) driveRelays() {
	for _, edge := range nw.nodes {
		if edge.Machine == nil {
			continue
		}
		for _, record := range edge.WantedRelays() {
			relay := nw.byID[record.ID]
			stream := [2]*Machine{edge.Machine, relay.Machine}
			works := relay.Machine != nil && nw.routed(edge, relay) && nw.random.IntN(200) > 0
			switch {
			case !works:
				edge.step(func() { edge.RelayDown(nw.now, record.ID, "failed", nw.random.IntN(5) == 0) })
				if nw.streams[stream] {
					relay.step(func() { relay.EdgeDetached(nw.now, edge.ID()) })
				}
			case !nw.streams[stream] || nw.random.IntN(10) == 0:
				state := RelayState{Dialed: record.Addresses[0], RegisterPort: 2, Throttled: nw.random.IntN(20) == 0}
				edge.step(func() { edge.RelayUp(nw.now, record.ID, state) })
				relay.step(func() { relay.EdgeAttached(nw.now, edge.MemberRecord()) })
			}
			nw.streams[stream] = works
		}
	}
}

// injectFault changes the conditions of the network, or stops tn.
func (nw *replayNetwork) injectFault(tn *testNode) {
	switch nw.random.IntN(8) {
	case 0:
		for _, other := range nw.nodes {
			nw.cutOff[other] = nw.random.IntN(3) == 0
		}
	case 1, 2:
		clear(nw.cutOff)
	case 3:
		nw.loss = float64(nw.random.IntN(3)) / 10
	case 4:
		tn.kill()
	case 5:
		tn.step(func() { tn.Leave(nw.now) })
		tn.kill()
	case 6:
		nw.sites[tn] = nw.random.IntN(3) // the node moves
		nw.configure(tn)
	case 7:
		if len(nw.nodes) < 12 {
			nw.addMember()
		}
	}
}

// operate runs a random operator's command on tn. Many are refused, and the errors are part of the digest.
func (nw *replayNetwork) operate(tn *testNode) {
	now, other := nw.now, nw.randomNode()
	id := other.identity.ID()
	switch nw.random.IntN(12) {
	case 0:
		nw.applyRevocation(tn, RevocationRequest{Peer: id, Force: true})
	case 1, 2:
		nw.applyRevocation(tn, RevocationRequest{Peer: id, Force: true, KeepOthers: true, Reinstate: nw.random.IntN(2) == 0})
	case 3, 4:
		nw.applyRevocation(tn, RevocationRequest{Peer: id, Vouch: true})
	case 5:
		plan, err := tn.PlanRoles(now, access.RoleRequest{Peer: id, Roles: web, MayGrant: web}, access.New(tn.Facts(now, nil)))
		nw.record(err, tn.SignGrants(now, plan.Unsigned()...))
	case 6:
		nw.record(tn.Broadcast(now, "deploy", []byte(other.name)))
	case 7:
		req := NominateRequest{Mode: pki.Server, Life: time.Duration(2+nw.random.IntN(10)) * time.Minute, Uses: 1, Addresses: []string{"a:1"}}
		req.Standing = nw.random.IntN(2) == 0
		token, _, err := tn.Nominate(now, req)
		nw.record(err)
		if err == nil && req.Standing {
			nw.tokens = append(nw.tokens, token)
		}
	case 8:
		nw.record(tn.Forget(now, id, tn.ID(), tn.chain.Mode()))
	case 9:
		nw.record(tn.Rotate(now))
		nw.record(tn.RevokeCertificates(now))
	case 10:
		tn.Rejected(now, id, "evicted")
	case 11:
		tn.Refused(now, other.chain)
		tn.Accepted(now, other.chain)
	}
}

// applyRevocation plans, signs and applies an eviction or a vouch.
func (nw *replayNetwork) applyRevocation(tn *testNode, req RevocationRequest) {
	plan, err := tn.Plan(nw.now, req, nil)
	nw.record(err, plan.Warnings)
	if err != nil {
		return
	}
	signed := lists.Map(plan.Revocations, func(r pki.Revocation) pki.Envelope { return testutil.Must(r.Sign(tn.identity, nw.genesis.Network())) })
	nw.record(tn.SignGrants(nw.now, plan.Unsigned()...), tn.ApplyRevocation(nw.now, signed...))
}

// inspect records what a driver can read from a node.
func (nw *replayNetwork) inspect(tn *testNode) {
	now := nw.now
	nw.record(tn.Snapshot(now), tn.Admissions(now), tn.Lost(now), tn.Expected(now), tn.MissingRelays(now), tn.TokenAddresses([]string{"a:2"}))
	nw.record(tn.Resumed(now))
	tn.step(func() { nw.record(tn.CaughtUp(now)) })
}

// record adds values to the digest.
func (nw *replayNetwork) record(values ...any) {
	for _, v := range values {
		if err, ok := v.(error); ok {
			v = err.Error()
		}
		nw.digest.Write(appendValue(nil, reflect.ValueOf(v)))
	}
}

// appendValue appends the content of v to b. Unlike package fmt, it follows pointers at any depth.
func appendValue(b []byte, v reflect.Value) []byte {
	switch {
	case !v.IsValid() || v.IsZero():
		return append(b, 0)
	case v.Kind() == reflect.Pointer && !v.CanInterface():
		return b // unexported ones lead to caches, time zones and cycles
	case v.CanInt():
		return binary.AppendVarint(b, v.Int())
	case v.CanUint():
		return binary.AppendUvarint(b, v.Uint())
	case v.CanFloat():
		return binary.AppendUvarint(b, math.Float64bits(v.Float()))
	}
	switch v.Kind() {
	case reflect.Bool:
		b = append(b, 1)
	case reflect.String:
		b = append(b, v.String()...)
	case reflect.Pointer, reflect.Interface:
		b = appendValue(b, v.Elem())
	case reflect.Slice, reflect.Array:
		b = binary.AppendVarint(b, int64(v.Len())) // 0 for an empty slice, as for nil
		for i := range v.Len() {
			b = appendValue(b, v.Index(i))
		}
	case reflect.Struct:
		for _, field := range v.Fields() {
			b = appendValue(b, field)
		}
	default:
		panic("cannot hash a value of type " + v.Type().String())
	}
	return b
}
