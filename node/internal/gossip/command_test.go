package gossip

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// command runs one line of a scenario.
func (s *script) command(name string, args []string) {
	if do, ok := networkCommands[name]; ok {
		do(s, args)
		return
	}
	if do, ok := nodeCommands[name]; ok {
		do(s, s.node(args[0]), args[1:])
		return
	}
	s.nw.t.Fatalf("unknown scenario command %q", name)
}

// networkCommands are the commands that act on the whole test network.
var networkCommands = map[string]func(s *script, args []string){
	// network N: start N servers, named n00, n01 and so on.
	"network": func(s *script, args []string) { s.nw.startServers(number(args[0])) },
	// member NAME [by=NAME] [mode=client]: start a new member that knows no peer.
	"member": func(s *script, args []string) {
		by := s.nw.firstNode()
		if other := option(args, "by", ""); other != "" {
			by = s.node(other)
		}
		s.nw.addNode(args[0], by, mode(args))
	},
	// run DURATION: advance virtual time.
	"run": func(s *script, args []string) { s.nw.advance(s.duration(args[0])) },
	// cut a,b,c: partition these nodes from the others, until heal.
	"cut": func(s *script, args []string) {
		side := strings.Split(args[0], ",")
		in := func(tn *testNode) bool { return tn != nil && slices.Contains(side, tn.name) }
		s.nw.partitioned = func(a, b *testNode) bool { return in(a) != in(b) }
	},
	"heal": func(s *script, _ []string) { s.nw.partitioned = func(_, _ *testNode) bool { return false } },
	// watch a b: from now on, print the events of these nodes.
	"watch": func(s *script, args []string) { s.watch = args },
	// liars: from now on, misbehaved and clone events do not fail the test.
	"liars": func(s *script, _ []string) { s.nw.strict = false },
	// whole DURATION: wait at most that long until every node lists all servers as alive.
	"whole": func(s *script, args []string) {
		s.nw.waitFor(s.duration(args[0]), s.nw.allAlive)
		s.printf("all alive")
	},
}

// nodeCommands are the commands whose first argument is the name of a node.
var nodeCommands = map[string]func(s *script, a *testNode, args []string){
	"kill":  func(_ *script, a *testNode, _ []string) { a.kill() },
	"start": func(_ *script, a *testNode, _ []string) { a.start() },
	"leave": func(_ *script, a *testNode, _ []string) { a.step(func() { a.Leave(a.nw.now) }) },
	// meet a b: introduce b to a.
	"meet": func(s *script, a *testNode, args []string) {
		b := s.node(args[0])
		a.step(func() { a.Introduce(s.nw.now, b.ID(), []*view.MemberRecord{b.MemberRecord()}) })
	},
	"backup":  func(_ *script, a *testNode, _ []string) { a.backup = cloneSaved(a.disk) },
	"restore": func(_ *script, a *testNode, _ []string) { a.disk = cloneSaved(a.backup) },
	// ahead a DURATION: set a's saved sequence as if its clock had been that far ahead.
	"ahead": func(s *script, a *testNode, args []string) {
		a.disk.Own.Sequence = uint64(s.nw.now.Add(s.duration(args[0])).UnixMilli())
	},
	"peers":       peersCommand,
	"active":      func(s *script, a *testNode, _ []string) { s.printf("%s: %d active", a.name, len(a.active.ids)) },
	"snapshot":    snapshotCommand,
	"keep":        func(s *script, a *testNode, args []string) { s.records[args[0]] = a.MemberRecord() },
	"twin":        twinCommand,
	"push":        pushCommand,
	"lie":         lieCommand,
	"join":        joinCommand,
	"nominate":    nominateCommand,
	"admit":       admitCommand,
	"revoke":      revokeCommand,
	"nominations": nominationsCommand,
}

// peersCommand implements "peers a", which prints a's view.
func peersCommand(s *script, a *testNode, _ []string) {
	var lines []string
	for _, e := range a.view.Entries() {
		line := a.name + ": " + e.Name + " " + e.Mode.String() + " " + e.State.String()
		if e.Reason != "" {
			line += " " + e.Reason
		}
		if e.Unreachable {
			line += " unreachable"
		}
		if a.Active(e.ID) {
			line += " active"
		}
		lines = append(lines, line)
	}
	slices.Sort(lines)
	for _, line := range lines {
		s.printf("%s", line)
	}
	if len(lines) == 0 {
		s.printf("%s: no peers", a.name)
	}
}

// snapshotCommand implements "snapshot a", which prints a summary of a's state.
func snapshotCommand(s *script, a *testNode, _ []string) {
	p := a.Snapshot(s.nw.now)
	s.printf("%s: %d peers, converged %t, isolated %t, %d cached, observed %v", a.name, len(p.Peers), p.Converged, p.Isolated, len(a.cache.entries), p.Observed)
}

// twinCommand implements "twin a RECORD [later=N]". It stores, under the name RECORD, the member record that a clone
// of a would publish. "keep a RECORD" stores a's real one.
func twinCommand(s *script, a *testNode, args []string) {
	c := *a.MemberRecord()
	c.Sequence += uint64(number(option(args, "later", "0")))
	c.Anchor[0] ^= 1 // a clone has its own hash chain
	s.records[args[0]] = testutil.Must(a.sign(c))
}

// pushCommand implements "push a b RECORD", in which a pushes a stored member record to b.
func pushCommand(s *script, a *testNode, args []string) {
	b, c := s.node(args[0]), s.records[args[1]]
	verdict := b.view.Judge(s.nw.now, c)
	s.printf("%s classifies record %q of %s as %s", b.name, args[1], c.Name, verdict)
	b.step(func() { b.Receive(s.nw.now, a.identity.ID(), PushRequest{MemberRecords: []*view.MemberRecord{c}}) })
}

// lieCommand implements "lie a b c", in which a pushes to b a forged heartbeat of c, followed by a valid one of its own.
func lieCommand(s *script, a *testNode, args []string) {
	receiver, victim := s.node(args[0]), s.node(args[1])
	e := receiver.view.Get(victim.ID())
	own := a.Heartbeat(s.nw.now)
	own.Sequence++
	own.Link = a.hashChain.Link(own.Sequence)
	req := PushRequest{
		MemberRecords: []*view.MemberRecord{e.MemberRecord, a.MemberRecord()},
		Heartbeats: []IndexedHeartbeat{
			{Index: 0, RecordSequence: uint16(e.Sequence), Heartbeat: view.Heartbeat{Sequence: e.HeartbeatSequence + 1, Link: view.Link{1}}},
			{Index: 1, RecordSequence: uint16(a.MemberRecord().Sequence), Heartbeat: own},
		},
	}
	before := receiver.view.Get(a.ID()).HeartbeatSequence
	receiver.step(func() { receiver.Receive(s.nw.now, a.ID(), req) })
	s.printf("%s accepts the forged heartbeat: %t, the valid one after it: %t", receiver.name, e.Heartbeat(s.nw.now).Link == (view.Link{1}), receiver.view.Get(a.ID()).HeartbeatSequence > before)
}

// joinCommand implements "join a b [urgent=yes]", which asks b to take a as an active peer. a's machine is not involved.
func joinCommand(s *script, a *testNode, args []string) {
	b := s.node(args[0])
	var resp Message
	b.step(func() {
		resp = b.Receive(s.nw.now, a.ID(), JoinRequest{
			MemberRecord: a.MemberRecord(), Heartbeat: a.Heartbeat(s.nw.now), Active: true, Urgent: option(args, "urgent", "") != "", Observed: "192.0.2.7",
		})
	})
	r := resp.(JoinResponse)
	s.printf("%s responds: active %t, observed %s; it has %d active", b.name, r.Active, r.Observed, len(b.active.ids))
}

// nominateCommand implements "nominate a TOKEN [mode=client] [life=30m] [uses=1] [for=NAME]".
func nominateCommand(s *script, a *testNode, args []string) {
	req := NominateRequest{Mode: mode(args), Life: s.duration(option(args, "life", "30m")), Uses: uint32(number(option(args, "uses", "1")))}
	if who := option(args, "for", ""); who != "" {
		req.For = testutil.Identity(who).ID()
		s.joiners = append(s.joiners, who)
	}
	a.step(func() {
		token, _, err := a.Nominate(s.nw.now, req)
		if err != nil {
			s.printf("%v", err)
			return
		}
		s.tokens[args[0]] = token
	})
}

// admitCommand implements "admit a TOKEN JOINER [mode=client] [seal=broken] [network=other]". For an unknown TOKEN,
// it forges one.
func admitCommand(s *script, a *testNode, args []string) {
	token, ok := s.tokens[args[0]]
	if !ok {
		token = testutil.Must(pki.NewToken(randomReader{s.nw.random}, mode(args), s.nw.now.Add(time.Hour), s.nw.genesis.Network(), a.ID(), nil))
	}
	a.step(func() {
		chain, err := a.Admit(s.nw.now, s.claim(a, token, args[1], args[2:]))
		if refusal, ok := errors.AsType[*pki.Refusal](err); ok {
			s.printf("refused (proven %t): %s", refusal.Proven, refusal.Reason)
			return
		}
		s.printf("%s is admitted in %s mode, %d links deep; %d claims saved", args[1], chain.Mode(), chain.Depth(), len(a.records.nominations.Claims()))
	})
}

// revokeCommand implements "revoke a TOKEN", and prints the nomination's new version.
func revokeCommand(s *script, a *testNode, args []string) {
	text := args[0]
	if token, ok := s.tokens[text]; ok {
		text = token.ID().String()
	}
	a.step(func() {
		if n, err := a.Revoke(s.nw.now, text); err != nil {
			s.printf("%v", err)
		} else {
			s.printf("version %d", n.Version)
		}
	})
}

// nominationsCommand implements "nominations a", which prints the nominations that a holds.
func nominationsCommand(s *script, a *testNode, _ []string) {
	list := slices.Clone(a.records.nominations.Nominations())
	name := func(n records.SignedNomination) string { return s.replaceIDs(n.TokenID().String()) }
	slices.SortFunc(list, func(x, y records.SignedNomination) int { return cmp.Compare(name(x), name(y)) })
	for _, n := range list {
		s.printf("%s: %s by %s, used %d of %d, revoked %t, version %d", a.name, name(n), n.Nominator.ID(), n.Used, n.Uses, n.RevokedAt != 0, n.Version)
	}
	if len(list) == 0 {
		s.printf("%s: no nominations", a.name)
	}
}
