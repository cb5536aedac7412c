package gossip

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/tokens"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// command performs one line of a scenario.
func (s *script) command(name string, args []string) {
	if do, ok := networkCommands[name]; ok {
		do(s, args)
		return
	}
	if do, ok := nodeCommands[name]; ok {
		do(s, s.node(args[0]), args[1:])
		return
	}
	s.nw.t.Fatalf("no command %q", name)
}

// networkCommands are about the test network.
var networkCommands = map[string]func(s *script, args []string){
	// network 20: nodes n00 to n19.
	"network": func(s *script, args []string) { s.nw.startServers(number(args[0])) },
	// member NAME [by=NAME] [mode=client]: a new node, which knows nobody.
	"member": func(s *script, args []string) {
		by := s.nw.firstNode()
		if other := option(args, "by", ""); other != "" {
			by = s.node(other)
		}
		s.nw.addNode(args[0], by, mode(args))
	},
	"run": func(s *script, args []string) { s.nw.advance(s.duration(args[0])) },
	// cut a,b,c: no message between them and the others.
	"cut": func(s *script, args []string) {
		side := strings.Split(args[0], ",")
		in := func(tn *testNode) bool { return tn != nil && slices.Contains(side, tn.name) }
		s.nw.partitioned = func(a, b *testNode) bool { return in(a) != in(b) }
	},
	"heal": func(s *script, _ []string) { s.nw.partitioned = func(_, _ *testNode) bool { return false } },
	// watch a b: from here on what they tell their operators is part of the outcome.
	"watch": func(s *script, args []string) { s.watch = args },
	// liars: from here on somebody may be accused.
	"liars": func(s *script, _ []string) { s.nw.strict = false },
	// whole 5s: within that time every node lists all others as alive.
	"whole": func(s *script, args []string) {
		s.nw.waitFor(s.duration(args[0]), s.nw.allAlive)
		s.say("whole")
	},
}

// nodeCommands have a node's name before their other arguments.
var nodeCommands = map[string]func(s *script, a *testNode, args []string){
	"kill":  func(_ *script, a *testNode, _ []string) { a.kill() },
	"start": func(_ *script, a *testNode, _ []string) { a.start() },
	"leave": func(_ *script, a *testNode, _ []string) { a.step(func() { a.Leave(a.nw.now) }) },
	// meet a b: a is told of b.
	"meet": func(s *script, a *testNode, args []string) {
		b := s.node(args[0])
		a.step(func() { a.Introduce(s.nw.now, b.ID(), []*view.Contact{b.Contact()}) })
	},
	"backup":  func(_ *script, a *testNode, _ []string) { a.backup = cloneSaved(a.disk) },
	"restore": func(_ *script, a *testNode, _ []string) { a.disk = cloneSaved(a.backup) },
	// ahead a 3h: its numbers are as if its clock had been that much ahead.
	"ahead": func(s *script, a *testNode, args []string) {
		a.disk.Own.Sequence = uint64(s.nw.now.Add(s.duration(args[0])).UnixMilli())
	},
	"peers":       peersCommand,
	"active":      func(s *script, a *testNode, _ []string) { s.say("%s: %d active", a.name, len(a.active.ids)) },
	"snapshot":    snapshotCommand,
	"keep":        func(s *script, a *testNode, args []string) { s.kept[args[0]] = a.Contact() },
	"twin":        twinCommand,
	"push":        pushCommand,
	"lie":         lieCommand,
	"join":        joinCommand,
	"nominate":    nominateCommand,
	"admit":       admitCommand,
	"revoke":      revokeCommand,
	"nominations": nominationsCommand,
}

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
		s.say("%s", line)
	}
	if len(lines) == 0 {
		s.say("%s: nobody", a.name)
	}
}

func snapshotCommand(s *script, a *testNode, _ []string) {
	p := a.Snapshot(s.nw.now)
	s.say("%s: %d peers, converged %t, isolated %t, %d in reserve, observed %v", a.name, len(p.Peers), p.Converged, p.Isolated, len(a.cache.entries), p.Observed)
}

// twinCommand: twin a CONTACT [later=N]: the contact that a second holder of a's identity publishes.
func twinCommand(s *script, a *testNode, args []string) {
	c := *a.Contact()
	c.Sequence += uint64(number(option(args, "later", "0")))
	c.Anchor[0] ^= 1
	s.kept[args[0]] = testutil.Must(a.sign(c))
}

// pushCommand: push a b CONTACT: b is told a kept contact by a.
func pushCommand(s *script, a *testNode, args []string) {
	b, c := s.node(args[0]), s.kept[args[1]]
	verdict := b.view.Judge(s.nw.now, c)
	s.say("%s judges contact %s of %s %s", b.name, args[1], c.Name, verdict)
	b.step(func() { b.Receive(s.nw.now, a.identity.ID(), PushRequest{Contacts: []*view.Contact{c}}) })
}

// lieCommand: lie a b c: a tells b a beat of c that is on no ladder, then a true one of its own.
func lieCommand(s *script, a *testNode, args []string) {
	b, c := s.node(args[0]), s.node(args[1])
	e := b.view.Get(c.ID())
	own := a.Beat(s.nw.now)
	own.Sequence++
	own.Link = a.hashChain.Link(own.Sequence)
	req := PushRequest{
		Contacts: []*view.Contact{e.Contact, a.Contact()},
		Beats: []IndexedBeat{
			{Index: 0, Contact: uint16(e.Sequence), Beat: view.Beat{Sequence: e.BeatSequence + 1, Link: view.Link{1}}},
			{Index: 1, Contact: uint16(a.Contact().Sequence), Beat: own},
		},
	}
	before := b.view.Get(a.ID()).BeatSequence
	b.step(func() { b.Receive(s.nw.now, a.ID(), req) })
	s.say("%s takes the lie: %t, what came after it: %t", b.name, e.Beat(s.nw.now).Link == (view.Link{1}), b.view.Get(a.ID()).BeatSequence > before)
}

// joinCommand: join a b [urgent=yes]: a asks b to be active with it, outside of what its machine does.
func joinCommand(s *script, a *testNode, args []string) {
	b := s.node(args[0])
	var resp Message
	b.step(func() {
		resp = b.Receive(s.nw.now, a.ID(), JoinRequest{
			Contact: a.Contact(), Beat: a.Beat(s.nw.now), Active: true, Urgent: option(args, "urgent", "") != "", Observed: "192.0.2.7",
		})
	})
	r := resp.(JoinResponse)
	s.say("%s answers: active %t, observed %s; it has %d active", b.name, r.Active, r.Observed, len(b.active.ids))
}

// nominateCommand: nominate a TOKEN [mode=client] [life=30m] [uses=1] [for=NAME]
func nominateCommand(s *script, a *testNode, args []string) {
	req := NominateRequest{Mode: mode(args), Life: s.duration(option(args, "life", "30m")), Uses: uint32(number(option(args, "uses", "1")))}
	if who := option(args, "for", ""); who != "" {
		req.For, s.people = testutil.Identity(who).ID(), append(s.people, who)
	}
	a.step(func() {
		token, _, err := a.Nominate(s.nw.now, req)
		if err != nil {
			s.say("%v", err)
			return
		}
		s.tokens[args[0]] = token
	})
}

// admitCommand: admit a TOKEN JOINER [mode=client] [seal=broken] [network=other]
func admitCommand(s *script, a *testNode, args []string) {
	token, ok := s.tokens[args[0]]
	if !ok {
		token = testutil.Must(pki.NewToken(randomReader{s.nw.random}, mode(args), s.nw.now.Add(time.Hour), s.nw.genesis.Network(), a.ID(), nil))
	}
	a.step(func() {
		chain, err := a.Admit(s.nw.now, s.claim(a, token, args[1], args[2:]))
		var refusal *pki.Refusal
		if errors.As(err, &refusal) {
			s.say("refused (proven %t): %s", refusal.Proven, refusal.Reason)
			return
		}
		s.say("%s is admitted in %s mode, %d links deep; %d claims saved", args[1], chain.Mode(), chain.Depth(), len(a.records.tokens.Claims()))
	})
}

func revokeCommand(s *script, a *testNode, args []string) {
	text := args[0]
	if token, ok := s.tokens[text]; ok {
		text = token.ID().String()
	}
	a.step(func() {
		if n, err := a.Revoke(s.nw.now, text); err != nil {
			s.say("%v", err)
		} else {
			s.say("version %d", n.Version)
		}
	})
}

func nominationsCommand(s *script, a *testNode, _ []string) {
	list := slices.Clone(a.records.tokens.Nominations())
	name := func(n tokens.Sealed) string { return s.names(n.TokenID().String()) }
	slices.SortFunc(list, func(x, y tokens.Sealed) int { return cmp.Compare(name(x), name(y)) })
	for _, n := range list {
		s.say("%s: %s by %s, used %d of %d, revoked %t, version %d", a.name, name(n), n.Nominator.ID(), n.Used, n.Uses, n.RevokedAt != 0, n.Version)
	}
	if len(list) == 0 {
		s.say("%s: no nominations", a.name)
	}
}
