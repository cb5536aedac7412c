package admin

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// Query asks the network by the fan-out.
func (s *service) Query(ctx context.Context, pb *adminpb.QueryRequest) (*adminpb.QueryResponse, error) {
	most := fanout.MaxBudget.Milliseconds()
	if pb.GetTimeoutMs() < 0 || pb.GetTimeoutMs() > most {
		return nil, invalidf("query: timeout of %d ms is out of range (0 to %d ms)", pb.GetTimeoutMs(), most)
	}
	r, err := s.node.Query(ctx, fanout.Query{
		Name: pb.GetName(), Question: pb.GetQuestion(), Fanout: int(pb.GetFanout()), Links: pb.GetLinks(), Tags: pb.GetTags(),
		Budget: time.Duration(pb.GetTimeoutMs()) * time.Millisecond,
	})
	if err != nil {
		return nil, err
	}
	return resultOf(r), nil
}

// resultOf keeps to MaxMessage: answers for which there is no room are counted.
func resultOf(r fanout.Result) *adminpb.QueryResponse {
	out := &adminpb.QueryResponse{
		LeftOut: count(r.LeftOut), Asked: count(r.Asked), Seen: count(r.Seen), Failed: count(r.Failed), Instead: count(r.Instead), Short: count(r.Short),
	}
	const frame = 64 // of the response, and of each answer
	left := MaxMessage - frame
	for _, a := range r.Answers {
		one := answerOf(a)
		if size := frame + proto.Size(one); size <= left {
			out.Answers = append(out.Answers, one)
			left -= size
		} else {
			out.LeftOut++
		}
	}
	return out
}

func answerOf(a fanout.Answer) *adminpb.QueryAnswer {
	out := &adminpb.QueryAnswer{
		Id: a.ID.String(), Name: a.Name, Hops: count(a.Hops), ElapsedUs: a.Elapsed.Microseconds(), Body: a.Body, Error: utf8Of(a.Error), Unknown: a.Unknown,
	}
	for _, l := range a.Links {
		out.Links = append(out.Links, &adminpb.QueryLink{IdBegins: l.Peer[:], LatencyMs: fraction(l.Latency)})
	}
	return out
}
