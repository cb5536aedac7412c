package members

import (
	"context"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/access"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/lookup"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/internal/wire"
	"github.com/g2g-net/g2g/pki"
)

// A server is another member in server mode that is neither evicted nor expired. It can hold removals.
type server struct {
	access.Member
	answers  bool         // it is running, and the lookup of admissions did not miss it
	active   bool         // this node gossips with it, so there is a connection
	expected bool         // its admission records show that it has not been forgotten
	paths    []string     // empty if the machine knows none
	record   pki.Envelope // its member record, if one is known
}

func (s server) permanent() bool { return s.Ends == 0 }

// otherServers returns the servers that answer, and the permanent ones that do not. An absent member of a standing
// token is left out, because it has probably been replaced.
func (e *Evictor) otherServers(ctx context.Context, found lookup.Admissions) ([]server, error) {
	var servers []server
	err := e.Loop.Do(ctx, func(now time.Time, machine *gossip.Machine) {
		facts := machine.Facts(now, found.Records)
		missed := map[pki.ID]bool{}
		for _, m := range found.Missed {
			missed[m.ID] = true
		}
		histories := historiesOf(facts.Admissions)
		whole := machine.Whole(now)

		for _, m := range access.New(facts).List() {
			isMember := m.State == access.Running || m.State == access.Absent
			if !isMember || m.Mode != pki.Server || m.ID == e.Self.ID() {
				continue
			}

			// In a network that is larger than the view, a server can run without being seen by any node that reports it.
			h := histories[m.ID]
			mayBeUnseen := !whole && !h.released
			s := server{
				Member: m, answers: m.State == access.Running && !missed[m.ID], active: machine.Active(m.ID),
				expected: h.expected || mayBeUnseen, paths: machine.Addresses(m.ID), record: h.latest.Signed,
			}
			if s.answers || s.permanent() {
				servers = append(servers, s)
			}
		}
	})
	return servers, err
}

// A history sums up the admission records that several nodes have of one member.
type history struct {
	expected bool              // a node has seen it run, and was not asked to forget it
	released bool              // a node has forgotten it, or has seen it leave
	latest   records.Admission // of those that are signed
}

func historiesOf(list []records.Admission) map[pki.ID]history {
	histories := map[pki.ID]history{}
	for _, r := range list {
		id := r.Chain.Subject().ID()
		h := histories[id]
		h.expected = h.expected || r.Expected
		h.released = h.released || r.Absence.Left()
		if r.Name != "" && r.Seen >= h.latest.Seen {
			h.latest = r
		}
		histories[id] = h
	}
	return histories
}

// withoutForgotten returns the servers that are running, or that some node still counts as absent. Those are the ones
// that g2g forget has yet to remove. If the network cannot be asked, it returns all of them.
func (e *Evictor) withoutForgotten(ctx context.Context, servers []server) []server {
	certain := func(s server) bool { return s.State == access.Running || s.expected }
	if lists.Count(servers, certain) == len(servers) {
		return servers
	}

	// A lookup of admissions brings only one node's record of each member, and that node may never have seen it run.
	listing, err := e.ListMembers(ctx, wire.Lookup{Lost: true, Diagnose: true})
	if err != nil {
		return servers
	}
	return lists.Filter(servers, func(s server) bool {
		return certain(s) || slices.ContainsFunc(listing.Records, func(r wire.Record) bool { return r.ID == s.ID })
	})
}

// ask sends a gossip request to a server, which need not be in the view.
func (e *Evictor) ask(ctx context.Context, s server, req gossip.Message) (gossip.Message, error) {
	paths := s.paths
	if len(paths) == 0 {
		record, err := e.memberRecordOf(s)
		if err != nil {
			return nil, err
		}
		paths = record.Paths()
	}
	return e.Self.Call(ctx, gossip.Send{To: s.ID, Addresses: paths, Request: req})
}

// pull returns one batch of the records that a server holds and req does not list.
func (e *Evictor) pull(ctx context.Context, s server, req gossip.PullRequest) (gossip.Records, error) {
	resp, err := e.ask(ctx, s, req)
	if err != nil {
		return gossip.Records{}, err
	}
	return resp.(gossip.PullResponse).Records, nil // package wire has matched the response to the request
}

// memberRecordOf validates and returns a server's member record.
func (e *Evictor) memberRecordOf(s server) (*view.MemberRecord, error) {
	return e.Self.Member().Gate.MemberRecord(time.Now(), wire.Envelope(s.record))
}

// nameServers returns a comma-separated, shortened list of the servers' names.
func nameServers(servers []server) string {
	return lists.JoinFirst(lists.Map(servers, server.Label), maxUnaware)
}
