package queries

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/internal/engine"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// forgetBudget is how long the members have to answer a forget query.
const forgetBudget = 5 * time.Second

// The payload of a forget query is a sequence of binary node IDs. The answer is one byte of flags.
const (
	forgotFlag  = 1 << iota // the node listed one of the peers and removed it
	clientsFlag             // the node has live client-mode members, which the query cannot reach
)

// MaxForget is the maximum number of peers in one Forget request.
const MaxForget = 64

// Forgotten is the result of asking the network to forget peers. See ForgetResponse in admin.proto.
type Forgotten struct {
	Forgot   int
	Unlisted int
	Failed   []Holdout
	Coverage fanout.Coverage
	Clients  bool
}

// A Holdout is a member that may still list a peer that it was asked to forget.
type Holdout struct {
	ID     pki.ID
	Name   string
	Reason string
}

// Forget asks every server-mode member to stop listing those of the peers that are dead or left.
func (q *Queries) Forget(ctx context.Context, peers []pki.ID) (Forgotten, error) {
	query := fanout.Query{Name: engine.Forget, Budget: forgetBudget}
	for _, id := range peers {
		query.Question = append(query.Question, id[:]...)
	}
	r, err := q.run(ctx, query, q.Engine.Query) // dead members are no error here
	if err != nil && len(r.Answers) == 0 {      // otherwise, the result says what is missing
		return Forgotten{}, err
	}

	result := Forgotten{Coverage: r.Coverage}
	for _, a := range r.Answers {
		switch {
		case a.Error != "":
			result.Failed = append(result.Failed, Holdout{ID: a.ID, Name: a.Name, Reason: a.Error})
			continue
		case len(a.Body) == 0:
			result.Failed = append(result.Failed, Holdout{ID: a.ID, Name: a.Name, Reason: "invalid answer"})
			continue
		case a.Body[0]&forgotFlag != 0:
			result.Forgot++
		default:
			result.Unlisted++
		}
		result.Clients = result.Clients || a.Body[0]&clientsFlag != 0
	}

	for _, m := range r.Missed {
		result.Failed = append(result.Failed, Holdout{ID: m.ID, Name: m.Name, Reason: m.Reason.String()})
	}
	return result, nil
}

// answerForget forgets the peers in the payload of a forget query, and returns one byte of flags.
func (q *Queries) answerForget(ctx context.Context, payload []byte) ([]byte, error) {
	const size = len(pki.ID{})
	if len(payload) == 0 || len(payload)%size != 0 || len(payload) > MaxForget*size {
		return nil, fmt.Errorf("the payload must consist of 1 to %d binary node IDs", MaxForget)
	}

	var sender pki.ID // zero if unknown
	var mode pki.Mode
	if chain := SenderFrom(ctx); chain != nil {
		sender, mode = chain.Subject().ID(), chain.Mode()
	}

	var flags byte
	var refusal error
	err := q.Self.DoWithOrder(ctx, func(now time.Time, m *gossip.Machine) {
		for id := range slices.Chunk(payload, size) {
			forgot, err := m.Forget(now, pki.ID(id), sender, mode)
			refusal = cmp.Or(refusal, err)
			// A held connection can outlast its peer's entry in the view.
			if mayForget := sender == q.Self.ID() || mode == pki.Server; mayForget && err == nil {
				forgot = q.Self.Member().Registry.AbortWaiting(pki.ID(id)) || forgot
			}
			if forgot {
				flags |= forgotFlag
			}
		}
		if slices.ContainsFunc(m.Entries(), func(e *view.Entry) bool { return !e.Server() && !e.State.Fallen() }) {
			flags |= clientsFlag
		}
	})
	return []byte{flags}, errors.Join(err, refusal)
}
