package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/admin"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/access"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/proxy"
	"github.com/g2g-net/g2g/pki"
)

// modelLists is the part of a modelMember that concerns allow lists and names. A member uses one list
// for its route, forward, Go service and query handler.
type modelLists struct {
	entries   map[*modelMember]string
	again     map[*modelMember]bool // the entry was written after that member's last eviction
	reported  bool                  // a command listed the member as evicted, and none has reinstated it
	doubtful  bool                  // a command warned that lists refuse it, or may have undone or dropped one of its evictions
	rejoined  bool
	namesRole bool     // its list has an entry for modelRole
	names     []string // every name that it has had
}

func (l modelLists) list() AllowList {
	entries := slices.Sorted(maps.Values(l.entries))
	if l.namesRole {
		entries = append(entries, "role:"+modelRole.String())
	}
	return Allow(entries...)
}

// withRules gives a node every kind of rule, with an empty list.
func (m *accessModel) withRules(tn *testNode) {
	forgetsSoon(tn)
	withEcho(tn)
	forwarding(tn)
	routing(m.backend)(tn)
	tn.cfg.Routes[0].Allow, tn.cfg.Routes[0].NoHealthCheck, tn.cfg.Forwards[0].Allow = Allow(), true, Allow()
	tn.editOptions = func(o *Options) {
		o.Allow, o.tableLimit = map[string]AllowList{"test.Echo": tn.cfg.Routes[0].Allow}, m.tableLimit
	}
	tn.onStart = func(n *Node) { _ = handleFor(n, n.cfg.Load().Routes[0].Allow) } // checkLists notices a failure
}

// handleFor installs the "deploy" query handler with the given allow list.
func handleFor(n *Node, list AllowList) error {
	return n.SetQueryHandlers(map[string]AllowList{"deploy": list}, whoAsks)
}

// behindNAT makes a node advertise an address that leads nowhere, so that it needs relays.
func behindNAT(tn *testNode) { tn.cfg.Gossip.Advertise = []string{"192.168.0.2:7401"} }

// editList adds a member to the list of a running server or removes it, as g2g route allow does.
func (m *accessModel) editList(target *modelMember) {
	x := m.pick(func(x *modelMember) bool { return m.isActive(x) && x.chain.Mode() == pki.Server && x != target })
	if x == nil {
		return
	}
	if _, listed := x.entries[target]; listed && m.random.IntN(2) == 0 {
		delete(x.entries, target)
	} else if x.entries[target] = target.id.String(); m.random.IntN(2) == 0 {
		for _, found := range testutil.Must(adminBackend{x.Node}.Admissions(context.Background(), target.id.String())).Members {
			if x.again[target] = found.EvictedAt != 0; x.again[target] {
				x.entries[target] += "@" + time.UnixMilli(found.EvictedAt).UTC().Format(time.RFC3339Nano)
			}
		}
	} else {
		x.again[target] = false
	}
	m.note("%s lists %s: %t, again: %t", x.name, target.name, x.entries[target] != "", x.again[target])
	m.applyList(x)
}

// applyList applies the member's list to its route, forward, Go service and query handler.
func (m *accessModel) applyList(x *modelMember) {
	x.changeRules(func(p *config.Passage) { p.Allow = x.list() })
	testutil.NoError(m.t, x.SetAllow("test.Echo", x.list()))
	testutil.NoError(m.t, handleFor(x.Node, x.list()))
}

// rename gives a server a new name, or one that another member had before.
func (m *accessModel) rename() {
	x := m.pick(func(x *modelMember) bool { return m.isActive(x) && x.chain.Mode() == pki.Server && x != m.members[0] })
	if x == nil {
		return
	}
	name := fmt.Sprint("renamed-", len(m.trace))
	if other := m.pick(func(o *modelMember) bool { return o != x && len(o.names) > 1 }); other != nil && len(m.holders(other.names[0])) == 1 {
		name = other.names[0]
	}
	m.note("%s is renamed to %s", x.name, name)
	x.name, x.cfg.Name, x.names = name, name, append(x.names, name)
	x.reload(x.cfg)
}

// holders returns the members that have ever had the name.
func (m *accessModel) holders(name string) []*modelMember {
	return m.choices(func(x *modelMember) bool { return slices.Contains(x.names, name) })
}

// rejoin has an evicted identity lose its state and join with a token of a random member.
func (m *accessModel) rejoin() {
	x := m.pick(func(x *modelMember) bool {
		_, err := m.members[0].self.Trust().Rulings.Judge(x.chain)
		e, evicted := errors.AsType[*pki.Eviction](err)
		return evicted && (e.Ruling.Node != x.id || e.Ruling.Sealer.ID() != m.members[0].id || m.founder != nil) // or no issuer could admit it
	})
	if x == nil {
		m.change(m.pick(func(x *modelMember) bool { return x != m.members[0] }))
		return
	}
	m.editList(x)
	issuer := m.pick(func(i *modelMember) bool {
		_, below := i.chain.Place(x.id)
		return m.isActive(i) && i.chain.MayNominate() && !below && len(i.cfg.Gossip.Advertise) == 0
	})
	if x.running {
		x.stop()
	}
	before := x.dir
	x.loseState()
	x.start()
	err := x.joinVia(issuer.newToken(gossip.NominateRequest{Mode: x.chain.Mode()}).Reveal(), issuer.testNode)
	m.note("%s joins again at %s: %v", x.name, issuer.name, err)
	if x.running = err == nil; !x.running { // the issuer is at or below the evictor
		x.stop()
		x.dir, x.backup = before, copyDataDir(m.t, before)
		return
	}
	x.chain, x.stolen, x.backup, x.rejoined = x.self.Member().Chain(), x.self.Leaf(), "", true
	m.settleDown()
	m.editList(x)
}

// noteReport records what a command reported, and checks that its warnings name every stopped server.
func (m *accessModel) noteReport(req gossip.RuleRequest, done admin.Ruled) {
	evicts := false
	for _, listed := range done.Members {
		x := m.choices(func(x *modelMember) bool { return x.id == listed.ID })[0]
		switch _, pod := x.chain.StandingToken(); listed.Action {
		case access.Keep:
		case access.Reinstate:
			x.reported = false
		case access.Evict:
			evicts, x.reported = true, !pod || x.id == req.Peer
			for _, other := range m.members {
				other.again[x] = false
			}
		}
	}
	words := strings.FieldsFunc(strings.Join(done.Warnings, " "), func(r rune) bool { return strings.ContainsRune(" ,;:", r) })
	for _, x := range m.members {
		_, member := m.verify(x.chain)
		named := slices.ContainsFunc(x.names, func(name string) bool { return slices.Contains(words, name) })
		if evicts && member && !x.running && x.chain.Mode() == pki.Server && !named {
			m.t.Errorf("%s is stopped, but the warnings do not name it: %q", x.name, done.Warnings)
		}
		x.doubtful = x.doubtful || slices.ContainsFunc(done.Warnings, func(w string) bool {
			return strings.Contains(w, "can regain access") && strings.Contains(w, x.id.Short()) &&
				strings.Contains(fmt.Sprint(done.Warnings), " "+x.name+" by ") // the command had to drop that record
		})
		x.doubtful = x.doubtful || x.rejoined && (!member && req.Vouch || slices.ContainsFunc(done.Warnings, func(w string) bool {
			return strings.Contains(w, "until you allow them again") && strings.Contains(w+",", " "+x.name+",")
		}))
	}
}

// checkLists has the members that a list names, one with its role and one other use each rule of each running server.
func (m *accessModel) checkLists() {
	answers := map[*modelMember][]fanout.Answer{} // to one query of each caller
	for _, server := range m.choices(func(x *modelMember) bool {
		return m.isActive(x) && x.chain.Mode() == pki.Server && (len(x.entries) > 0 || x.namesRole)
	}) {
		outsider := m.pick(func(x *modelMember) bool { return m.isActive(x) && server.entries[x] == "" && x != server })
		holder := m.pick(func(x *modelMember) bool { return m.isActive(x) && server.namesRole && m.holds(x) && x != server })
		for _, x := range m.choices(func(x *modelMember) bool {
			return m.isActive(x) && (server.entries[x] != "" || x == outsider || x == holder)
		}) {
			want := m.allows(server, x)
			// A node that has just reconnected refuses queries until it has fetched the evictions.
			for tries := 0; answers[x] == nil || want && tries < 8 && answerOf(server, answers[x]) != nil; tries++ {
				m.advance(time.Duration(tries) * time.Second)
				result, _ := x.Query(context.Background(), fanout.Query{Name: "deploy", Budget: 5 * time.Second})
				answers[x] = append([]fanout.Answer{}, result.Answers...)
			}
			for rule, err := range m.use(x, server, answers[x]) {
				if (err == nil) != want && !x.doubtful || err != nil && rule != "handler" && status.Code(err) != codes.PermissionDenied {
					m.t.Errorf("%s uses the %s of %s: %v; want access: %t", x.name, rule, server.name, err, want)
				}
			}
		}
		m.checkForward(server)
	}
}

// allows reports whether the model expects the list of server to admit x.
func (m *accessModel) allows(server, x *modelMember) bool {
	return server.entries[x] != "" && (!x.reported || server.again[x]) || server.namesRole && m.holds(x)
}

// use returns the result of a real call to each rule of a server.
func (m *accessModel) use(x, server *modelMember, answers []fanout.Answer) map[string]error {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	conn := x.dialPeer(server.id.String())
	_, routed := ask(ctx, conn, say, "hello", grpc.WaitForReady(true))
	return map[string]error{"route": routed, "Go service": callEchoContext(ctx, conn, grpc.WaitForReady(true)), "handler": answerOf(server, answers)}
}

// answerOf returns nil if a server's handler ran.
func answerOf(server *modelMember, answers []fanout.Answer) error {
	i := slices.IndexFunc(answers, func(a fanout.Answer) bool { return a.ID == server.id })
	switch {
	case i < 0:
		return errors.New("no answer")
	case answers[i].Error != "":
		return errors.New(answers[i].Error)
	}
	return nil
}

// checkForward checks that the forward of a member offers its calls to no provider that it must refuse.
func (m *accessModel) checkForward(x *modelMember) {
	calls := func(p *modelMember) (n uint64) {
		for _, s := range p.adminSnapshot().ServiceStats {
			if s.Service == backendName && s.Side == "server" {
				n = s.Calls
			}
		}
		return n
	}
	refused := m.choices(func(p *modelMember) bool { return p.running && !p.doubtful && (!m.isActive(p) || !m.allows(x, p)) })
	before := make([]uint64, len(refused))
	for i, p := range refused {
		before[i] = calls(p)
	}
	conn := m.dialForward(x.Info().Forwards[0])
	defer conn.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	var header metadata.MD
	_, _ = ask(ctx, conn, say, "hello", grpc.Header(&header))
	for i, p := range refused {
		if calls(p) != before[i] || slices.Contains(header[proxy.PeerID], p.id.String()) {
			m.t.Errorf("the forward of %s called %s", x.name, p.name)
		}
	}
}

// checkNames checks that a search for a name finds every member that ever had it.
func (m *accessModel) checkNames() {
	x := m.pick(func(x *modelMember) bool { return len(x.names) > 1 })
	if x == nil {
		return
	}
	asker := m.pick(m.isActive)
	found := testutil.Must(adminBackend{asker.Node}.Admissions(context.Background(), x.names[0])).Members
	for _, holder := range m.holders(x.names[0]) {
		if !slices.ContainsFunc(found, func(listed access.Member) bool { return listed.ID == holder.id }) {
			m.t.Errorf("%s does not find %s by its name %s", asker.name, holder.name, x.names[0])
		}
	}
}
