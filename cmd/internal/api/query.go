package api

import (
	"context"
	"time"

	"github.com/g2g-net/g2g/proto/adminpb"
)

// AnswerView is what one node answered.
type AnswerView struct {
	ID        string  `json:"id"`
	Name      string  `json:"name"`
	Hops      uint32  `json:"hops"`
	ElapsedMS float64 `json:"elapsed_ms"`
	Answer    *string `json:"answer"`        // null where it is no text
	Base64    string  `json:"answer_base64"` // then it stands here
	Error     string  `json:"error"`
	Unknown   bool    `json:"unknown"`   // it has no handler of that name; listed with --map alone
	Component int     `json:"component"` // from 1; 0 without --map

	Links []*adminpb.QueryLink `json:"-"`
}

// QueryView is what a query came to. Without --map only the answers are printed.
type QueryView struct {
	Answers    []AnswerView    `json:"answers"`
	Links      []GraphLink     `json:"links"`
	Components []ComponentView `json:"components"`
	LeftOut    uint32          `json:"left_out"` // answers for which there was no room

	Asked, Seen, Failed, Instead, Short uint32 `json:"-"`
}

// GraphLink is a connection that one node keeps to another.
type GraphLink struct {
	From      string   `json:"from"`
	FromName  string   `json:"from_name"`
	To        string   `json:"to"` // empty where that node did not answer
	ToName    string   `json:"to_name"`
	ToBegins  string   `json:"to_begins"`  // the first bytes of its ID's hash, in hex
	LatencyMS *float64 `json:"latency_ms"` // null where it was not measured
}

// ComponentView is nodes that are connected with each other, over any number of links between nodes that answered.
type ComponentView struct {
	Component int      `json:"component"` // from 1, the largest first
	Size      int      `json:"size"`
	Members   []string `json:"members"` // names
}

const (
	// MaxFanout is the largest fanout that a node accepts.
	MaxFanout = 16
	// MaxQueryTime is the longest timeout that a node accepts.
	MaxQueryTime = 30 * time.Second
	// queryGrace is how much longer the node may take than the time that a query has.
	queryGrace = 5 * time.Second
)

// Query asks the network.
func (c *Client) Query(ctx context.Context, q *adminpb.QueryRequest) (QueryView, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(q.GetTimeoutMs())*time.Millisecond+queryGrace)
	defer cancel()
	reply, err := c.RPC.Query(ctx, q)
	if err != nil {
		return QueryView{}, err
	}
	v := QueryView{
		Answers: []AnswerView{}, LeftOut: reply.GetLeftOut(),
		Asked: reply.GetAsked(), Seen: reply.GetSeen(), Failed: reply.GetFailed(), Instead: reply.GetInstead(), Short: reply.GetShort(),
	}
	for _, a := range reply.GetAnswers() {
		v.Answers = append(v.Answers, answerOf(a))
	}
	return v, nil
}

// Answered is how many nodes had something to say.
func (v QueryView) Answered() (n int) {
	for _, one := range v.Answers {
		if !one.Unknown {
			n++
		}
	}
	return n
}

func answerOf(a *adminpb.QueryAnswer) AnswerView {
	v := AnswerView{
		ID: a.GetId(), Name: a.GetName(), Hops: a.GetHops(), ElapsedMS: float64(a.GetElapsedUs()) / 1000, Error: a.GetError(), Unknown: a.GetUnknown(), Links: a.GetLinks(),
	}
	v.Answer, v.Base64 = textOrBase64(a.GetBody())
	return v
}
