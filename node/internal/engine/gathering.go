package engine

import (
	"errors"
	"fmt"

	"github.com/g2g-net/g2g/node/fanout"
)

// A Gathering assembles a [Response] that arrives in chunks.
//
// All chunks count toward the request's size limits, even those that are discarded. Memory is
// reserved before each chunk is stored. If no memory is available, the answer that the chunk
// belongs to is dropped and counted in Response.LeftOut.
type Gathering struct {
	to       Request
	response Response
	answers  int  // number received
	members  int  // number received
	dropped  bool // a member did not fit
	size     int  // bytes received, as answerSize counts them
	kept     bool // whether the latest answer was stored in response
}

// Gather returns an empty [Gathering] that collects the response to r.
func (r Request) Gather() *Gathering { return &Gathering{to: r} }

// Add adds an answer, or the first chunk of an answer. It returns an error if the response exceeds
// the request's limits.
func (g *Gathering) Add(a fanout.Answer) error {
	g.kept = false
	g.answers++
	if g.answers > g.to.maxAnswers() {
		return fmt.Errorf("too many answers: %d (limit %d)", g.answers, g.to.maxAnswers())
	}
	fits, err := g.reserve(answerSize(a))
	switch {
	case err != nil:
		return err
	case !fits:
		g.LeaveOut(1)
	default:
		g.response.Answers = append(g.response.Answers, a)
		g.kept = true
	}
	return nil
}

// Extend appends a chunk to the body of the most recently added answer. It returns an error if no
// answer has been added or the response exceeds the request's limits.
func (g *Gathering) Extend(body []byte) error {
	if g.answers == 0 {
		return fmt.Errorf("received a continuation of %d bytes before any answer", len(body))
	}
	if !g.kept {
		return g.count(len(body))
	}
	fits, err := g.reserve(len(body))
	if err != nil {
		return err
	}
	last := len(g.response.Answers) - 1
	if !fits {
		// Drop the whole answer, including the chunks that were already stored.
		g.response.Answers = g.response.Answers[:last]
		g.kept = false
		g.LeaveOut(1)
		return nil
	}
	a := &g.response.Answers[last]
	a.Body = append(a.Body, body...)
	return nil
}

// AddMember adds a member that the peer reached or missed. It returns an error if the request did
// not set All, or if the response lists too many members.
func (g *Gathering) AddMember(m fanout.Member) error {
	if err := checkMember(m); err != nil {
		return err
	}
	g.members++
	switch {
	case !g.to.All:
		return errors.New("received a member list that was not requested")
	case g.members > fanout.MaxMembers:
		return fmt.Errorf("too many members: %d (limit %d)", g.members, fanout.MaxMembers)
	case g.to.hold == nil: // memory is not limited
	case g.to.hold(memberSize(m)):
		g.response.membersHeld += memberSize(m)
	default:
		g.dropped = true
		return nil
	}
	g.response.Members = append(g.response.Members, m)
	return nil
}

// SetCoverage records the coverage that the peer reported.
func (g *Gathering) SetCoverage(c fanout.Coverage) { g.response.Coverage = c }

// LeaveOut records that this node or the peer dropped n answers because of size limits.
func (g *Gathering) LeaveOut(n int) { g.response.LeftOut = min(g.response.LeftOut+n, MaxLeftOut) }

// Response validates and returns the assembled response. Call it after the last chunk.
func (g *Gathering) Response() (Response, error) {
	if err := g.response.Check(g.to); err != nil {
		return Response{}, err
	}
	if g.dropped {
		g.response.Coverage = fanout.Partial
	}
	return g.response, nil
}

// reserve counts received bytes against the limit, and reports whether memory is available.
func (g *Gathering) reserve(bytes int) (fits bool, err error) {
	if err := g.count(bytes); err != nil {
		return false, err
	}
	return g.to.hold == nil || g.to.hold(bytes), nil
}

// count adds received bytes to the size of the response, and returns an error if it exceeds the
// request's limit.
func (g *Gathering) count(bytes int) error {
	g.size += bytes
	if g.size > g.to.Room {
		return fmt.Errorf("response is too large: %d bytes (limit %d)", g.size, g.to.Room)
	}
	return nil
}
