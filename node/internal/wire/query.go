package wire

import (
	"encoding/binary"
	"fmt"
	"iter"
	"math"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/internal/engine"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// linkSize is the encoded size of a link: an ID prefix and a latency in microseconds.
const linkSize = 8 + 4

// Query validates a query that a peer forwarded.
func Query(pb *gossippb.QueryRequest) (r engine.Request, err error) {
	defer reject(&r, &err, "read query")
	if len(pb.GetId()) != len(engine.ID{}) {
		return r, fmt.Errorf("query ID is %d bytes long, expected %d", len(pb.GetId()), len(engine.ID{}))
	}
	r = engine.Request{
		Query: fanout.Query{
			Name: pb.GetName(), Question: pb.GetQuestion(), Fanout: int(pb.GetFanout()), Budget: microseconds(pb.GetBudgetUs()), Links: pb.GetLinks(),
		},
		ID: engine.ID(pb.GetId()), Hops: int(pb.GetHops()), Room: int(min(pb.GetRoom(), engine.MaxRoom)),
		All: pb.GetAll(), Direct: pb.GetDirect(), Proof: pb.GetProof(),
	}
	return r, r.Check()
}

// microseconds converts n to a duration, saturating on overflow.
func microseconds(n uint64) time.Duration {
	const maxMicroseconds = math.MaxInt64 / int64(time.Microsecond)
	return time.Duration(min(n, uint64(maxMicroseconds))) * time.Microsecond
}

// EncodeQuery is the inverse of Query.
func EncodeQuery(r engine.Request) *gossippb.QueryRequest {
	return &gossippb.QueryRequest{
		Id: r.ID[:], Name: r.Name, Question: r.Question, Fanout: uint32(r.Fanout), BudgetUs: uint64(r.Budget.Microseconds()), //nolint:gosec // checked
		Hops: uint32(r.Hops), Links: r.Links, Room: uint32(r.Room), //nolint:gosec // checked
		All: r.All, Direct: r.Direct, Proof: r.Proof,
	}
}

// QueryAnswers validates one message of a peer's response to a query, and adds it to into.
func QueryAnswers(pb *gossippb.QueryAnswers, into *engine.Gathering) error {
	into.LeaveOut(int(min(pb.GetLeftOut(), engine.MaxLeftOut)))
	for _, entry := range pb.GetAnswers() {
		if err := addAnswer(entry, into); err != nil {
			return fmt.Errorf("read answers: %w", err)
		}
	}
	for _, entry := range pb.GetMembers() {
		if len(entry.GetNode()) != len(pki.ID{}) {
			return fmt.Errorf("read answers: node ID is %d bytes long, expected %d", len(entry.GetNode()), len(pki.ID{}))
		}
		reason := fanout.Reason(min(entry.GetMissed(), math.MaxUint8))
		member := fanout.Member{ID: pki.ID(entry.GetNode()), Name: entry.GetName(), Reason: reason, Excused: entry.GetExcused()}
		if err := into.AddMember(member); err != nil {
			return fmt.Errorf("read answers: %w", err)
		}
	}
	into.SetCoverage(coverages[pb.GetCoverage()])
	return nil
}

// coverages maps the values on the wire. Any other value is fanout.Unknown.
var coverages = map[gossippb.Coverage]fanout.Coverage{
	gossippb.Coverage_COVERAGE_COMPLETE: fanout.Complete,
	gossippb.Coverage_COVERAGE_PARTIAL:  fanout.Partial,
}

// addAnswer validates one answer and adds it to into. An entry without a node ID continues the body
// of the previous answer.
func addAnswer(pb *gossippb.QueryAnswer, into *engine.Gathering) error {
	if len(pb.GetNode()) == 0 {
		return into.Extend(pb.GetBody())
	}
	a := fanout.Answer{
		Name: pb.GetName(), Hops: int(pb.GetHops()), Elapsed: microseconds(pb.GetElapsedUs()), Body: pb.GetBody(), Error: pb.GetError(), Unknown: pb.GetUnknown(),
	}
	if len(pb.GetNode()) != len(pki.ID{}) {
		return fmt.Errorf("node ID is %d bytes long, expected %d", len(pb.GetNode()), len(pki.ID{}))
	}
	a.ID = pki.ID(pb.GetNode())
	links := pb.GetLinks()
	if len(links)%linkSize != 0 || len(links)/linkSize > engine.MaxLinks {
		return fmt.Errorf("invalid link list length %d: expected %d bytes per link and at most %d links",
			len(links), linkSize, engine.MaxLinks)
	}
	for ; len(links) > 0; links = links[linkSize:] {
		latency := time.Duration(binary.BigEndian.Uint32(links[8:])) * time.Microsecond
		a.Links = append(a.Links, fanout.Link{Peer: [8]byte(links), Latency: latency})
	}
	return into.Add(a)
}

// EncodeQueryAnswers returns the messages of a response. There is only one if all answers fit. An answer
// that does not fit continues in the next message.
func EncodeQueryAnswers(r engine.Response) iter.Seq[*gossippb.QueryAnswers] {
	return func(yield func(*gossippb.QueryAnswers) bool) {
		pb := &gossippb.QueryAnswers{LeftOut: uint32(r.LeftOut)} //nolint:gosec // bounded
		capacity := engine.MaxBytes                              // remaining capacity of pb

		for _, a := range r.Answers {
			entry := encodeAnswer(a)
			body := a.Body // the part that is not encoded yet
			for entry != nil {
				const overhead = 8 // tags and lengths of the entry and of its body
				size := overhead + proto.Size(entry)
				// Start a new message unless the entry fits with at least one byte of its body.
				if size+min(1, len(body)) > capacity {
					if !yield(pb) {
						return
					}
					pb = &gossippb.QueryAnswers{}
					capacity = engine.MaxBytes
				}

				n := min(len(body), capacity-size)
				entry.Body, body = body[:n:n], body[n:]
				pb.Answers = append(pb.Answers, entry)
				capacity -= size + n
				entry = nil
				if len(body) > 0 {
					entry = &gossippb.QueryAnswer{} // without a node ID, it continues the answer
				}
			}
		}

		for _, m := range r.Members {
			const overhead = 4 // tag and length of the entry
			entry := &gossippb.QueryMember{Node: m.ID[:], Name: m.Name, Missed: uint32(m.Reason), Excused: m.Excused}
			size := overhead + proto.Size(entry)
			if size > capacity {
				if !yield(pb) {
					return
				}
				pb = &gossippb.QueryAnswers{}
				capacity = engine.MaxBytes
			}

			pb.Members = append(pb.Members, entry)
			capacity -= size
		}

		pb.Coverage = gossippb.Coverage(r.Coverage) // the two use the same numbers
		yield(pb)
	}
}

// encodeAnswer converts an answer to protobuf without its body, which the caller may have to split.
func encodeAnswer(a fanout.Answer) *gossippb.QueryAnswer {
	pb := &gossippb.QueryAnswer{
		Node: a.ID[:], Name: a.Name, Hops: uint32(a.Hops), ElapsedUs: uint64(a.Elapsed.Microseconds()), //nolint:gosec // checked
		Error: a.Error, Unknown: a.Unknown,
	}
	for _, l := range a.Links {
		pb.Links = append(pb.Links, l.Peer[:]...)
		pb.Links = binary.BigEndian.AppendUint32(pb.Links, uint32(min(max(0, l.Latency.Microseconds()), math.MaxUint32)))
	}
	return pb
}
