package admin

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// A query leaves a share of its caller's time, up to maxReplyMargin, for the reply to arrive.
const (
	replyMarginShare = 10
	maxReplyMargin   = 2 * time.Second
)

// StreamQuery is like Query, but also sends the answers as they arrive.
func (s *service) StreamQuery(pb *adminpb.QueryRequest, stream grpc.ServerStreamingServer[adminpb.QueryResponse]) error {
	var sends base.SendQueue
	ctx := base.WithInterim(stream.Context(), func(answers []fanout.Answer) {
		sends.Add(func() error {
			return stream.Send(&adminpb.QueryResponse{Answers: resultOf(fanout.Result{Answers: answers}).GetAnswers()})
		})
	})
	result, err := s.Query(ctx, pb)
	return sends.Finish(func() error {
		if err != nil {
			return err
		}
		return stream.Send(result)
	})
}

// Query sends a query across the network and collects the answers.
func (s *service) Query(ctx context.Context, pb *adminpb.QueryRequest) (*adminpb.QueryResponse, error) {
	query, err := queryRequest(pb)
	if err != nil {
		return nil, err
	}

	// On an overloaded machine, the query may start so late that its timeout would outlast the caller's.
	if deadline, ok := ctx.Deadline(); ok {
		margin := min(time.Until(deadline)/replyMarginShare, maxReplyMargin)
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, deadline.Add(-margin))
		defer cancel()
	}

	// If the node's own stop or restart has cut the query short, the result would blame the members that had yet to answer.
	r, err := s.node.Queries.Query(ctx, query)
	if r.Coverage == fanout.Partial && s.node.Life.StopRequested.Reached() {
		err = core.Also(core.ErrStopped, core.ErrUnreachable)
	}
	if wasCut(ctx, err) {
		return nil, base.ErrCut
	}

	// A partial result is still a response, and its coverage shows what is missing.
	busy := errors.Is(err, fanout.ErrBusy) && r.Coverage == fanout.Partial
	expired := errors.Is(err, context.DeadlineExceeded) && len(r.Reached)+len(r.Missed) > 0
	if err != nil && !busy && !expired && !errors.Is(err, fanout.ErrIncomplete) {
		return nil, err
	}

	out := resultOf(r)
	out.Busy = busy
	if !pb.GetMatching() {
		out.Matching = nil
	}
	return out, nil
}

// queryRequest validates and converts a Query request.
func queryRequest(pb *adminpb.QueryRequest) (fanout.Query, error) {
	maxMs := fanout.MaxBudget.Milliseconds()
	if pb.GetTimeoutMs() < 0 || pb.GetTimeoutMs() > maxMs {
		return fanout.Query{}, invalidf("query: timeout of %d ms is out of range (0 to %d ms)", pb.GetTimeoutMs(), maxMs)
	}
	return fanout.Query{
		Name: pb.GetName(), Question: pb.GetQuestion(), Fanout: int(pb.GetFanout()), Links: pb.GetLinks(), Tags: pb.GetTags(),
		Budget: time.Duration(pb.GetTimeoutMs()) * time.Millisecond, RequireAnswers: pb.GetMatching(),
	}, nil
}

// resultOf converts a result and truncates it to MaxMessage. An answer that does not fit makes the
// result partial. The lists of members use the space that the answers leave.
func resultOf(r fanout.Result) *adminpb.QueryResponse {
	out := &adminpb.QueryResponse{
		LeftOut: count(r.LeftOut), Asked: count(r.Asked), Seen: count(r.Seen), Failed: count(r.Failed),
		Instead: count(r.Instead), Coverage: r.Coverage.String(), Truncated: r.Truncated,
	}

	const header, frame = 128, 8 // bytes allowed for the fixed fields, and for the tag and length of an answer
	remaining := MaxMessage - header
	dropped := map[pki.ID]bool{}
	var reached []fanout.Member
	missed, unanswered := slices.Clone(r.Missed), slices.Clone(r.Unanswered)

	for _, a := range r.Answers {
		answer := answerOf(a)
		if size := frame + proto.Size(answer); size <= remaining {
			out.Answers = append(out.Answers, answer)
			remaining -= size
		} else {
			out.LeftOut++
			out.Truncated = true
			out.Coverage = fanout.Partial.String()
			dropped[a.ID] = true
			if a.Error == "" && !a.Unknown {
				unanswered = append(unanswered, fanout.Member{ID: a.ID, Name: a.Name, Reason: fanout.TooLarge})
			}
		}
	}

	// A member whose answer was dropped counts as missed.
	for _, m := range r.Reached {
		if dropped[m.ID] {
			m.Reason = fanout.TooLarge
			missed = append(missed, m)
		} else {
			reached = append(reached, m)
		}
	}

	out.Matching = &adminpb.QueryMatching{
		Unanswered: membersOf(unanswered, &remaining), UnansweredCount: count(len(unanswered)), Exhaustive: r.Exhaustive,
	}
	out.Missed, out.MissedCount = membersOf(missed, &remaining), count(len(missed))
	out.Reached, out.ReachedCount = membersOf(reached, &remaining), count(len(reached))
	return out
}

// membersOf converts as many members as fit into *remaining bytes, in the order of their names, and
// deducts their size.
func membersOf(members []fanout.Member, remaining *int) (out []*adminpb.QueryMember) {
	const frame = 4 // bytes allowed for the protobuf tag and length of a member
	byName := func(a, b fanout.Member) int { return strings.Compare(a.Name, b.Name) }
	for _, m := range slices.SortedStableFunc(slices.Values(members), byName) {
		member := &adminpb.QueryMember{Id: m.ID.String(), Name: m.Name, Reason: m.Reason.String(), Excused: m.Excused}
		size := frame + proto.Size(member)
		if size > *remaining {
			break
		}
		out = append(out, member)
		*remaining -= size
	}
	return out
}

func answerOf(a fanout.Answer) *adminpb.QueryAnswer {
	out := &adminpb.QueryAnswer{
		Id: a.ID.String(), Name: a.Name, Hops: count(a.Hops), ElapsedUs: a.Elapsed.Microseconds(), Body: a.Body, Error: utf8Of(a.Error), Unknown: a.Unknown,
	}
	for _, l := range a.Links {
		out.Links = append(out.Links, &adminpb.QueryLink{IdBegins: l.Peer[:], LatencyMs: floatMillis(l.Latency)})
	}
	return out
}
