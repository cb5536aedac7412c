package api

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// AnswerView is one node's answer to a query.
type AnswerView struct {
	ID        string  `json:"id"`
	Name      string  `json:"name"`
	Hops      uint32  `json:"hops"`
	ElapsedMS float64 `json:"elapsed_ms"`
	Answer    *string `json:"answer"`        // null unless it is valid UTF-8
	Base64    string  `json:"answer_base64"` // set if it is not valid UTF-8
	Error     string  `json:"error"`
	Unknown   bool    `json:"unknown"`   // it has no such handler; listed only with --map
	Component int     `json:"component"` // from 1; 0 without --map

	Links []*adminpb.QueryLink `json:"-"`
}

// QueryView is the result of a query. Without --map or --summary, only the answers are printed.
type QueryView struct {
	Answers    []AnswerView    `json:"answers"`
	Links      []GraphLink     `json:"links"`
	Components []ComponentView `json:"components"`
	LeftOut    uint32          `json:"left_out"` // answers omitted because of the size limit

	Coverage     string       `json:"coverage"`
	ReachedCount int          `json:"reached_count"`
	MissedCount  int          `json:"missed_count"`
	Reached      []MemberView `json:"reached"` // the lists are cut short if the result exceeds the size limit
	Missed       []MemberView `json:"missed"`

	MatchingCount   *int         `json:"matching_count"` // null if the node cannot tell which members match
	UnansweredCount int          `json:"unanswered_count"`
	Unanswered      []MemberView `json:"unanswered"` // matching members without a successful answer

	Counted   bool `json:"-"` // the node looked for the matching members
	Busy      bool `json:"-"` // the result is partial because of overload
	Truncated bool `json:"-"` // part of the result was lost, so Missed may lack members
	CutOff    bool `json:"-"` // the node's result did not arrive, so only the answers so far are known

	Asked, Seen, Failed, Instead uint32 `json:"-"`
}

// Values of QueryView.Coverage.
const (
	Complete = "complete"
	Partial  = "partial"
	Unknown  = "unknown"
)

// MemberView is a member that a query reached or missed.
type MemberView struct {
	ID      string `json:"id"`
	Name    string `json:"name"`
	Reason  string `json:"reason"` // why it was missed; empty if it was reached
	Excused bool   `json:"-"`      // the query can succeed without its answer
}

func membersOf(members []*adminpb.QueryMember) []MemberView {
	return cli.NonNil(cli.Map(members, func(m *adminpb.QueryMember) MemberView {
		return MemberView{ID: m.GetId(), Name: m.GetName(), Reason: m.GetReason(), Excused: m.GetExcused()}
	}))
}

// ListMissed names the first few missed members, each with its reason.
func ListMissed(missed []MemberView) string {
	return cli.ListFirst(cli.Map(missed, func(m MemberView) string { return fmt.Sprintf("%s (%s)", m.Name, m.Reason) }))
}

// GraphLink is a connection that one node keeps to another.
type GraphLink struct {
	From      string   `json:"from"`
	FromName  string   `json:"from_name"`
	To        string   `json:"to"` // empty if that node did not answer
	ToName    string   `json:"to_name"`
	ToBegins  string   `json:"to_begins"`  // the first bytes of its ID's hash, in hex
	LatencyMS *float64 `json:"latency_ms"` // null if it was not measured
}

// ComponentView is a connected component of the graph of the nodes that answered.
type ComponentView struct {
	Component int      `json:"component"` // from 1, the largest first
	Size      int      `json:"size"`
	Members   []string `json:"members"` // names
}

// queryGrace is how long the client waits beyond the query's timeout.
const queryGrace = 5 * time.Second

// Query runs a query across the network. If the node times out or stops, or ctx is canceled, it returns the error together
// with a view that has CutOff set.
func (c *Client) Query(ctx context.Context, q *adminpb.QueryRequest) (QueryView, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(q.GetTimeoutMs())*time.Millisecond+queryGrace)
	defer cancel()

	var result *adminpb.QueryResponse
	var answers []*adminpb.QueryAnswer
	err := each(ctx, c.RPC.StreamQuery, q, func(part *adminpb.QueryResponse) error {
		if part.GetCoverage() != "" {
			result = part
		} else {
			answers = append(answers, part.GetAnswers()...)
		}
		return nil
	})

	switch code := status.Code(err); {
	case result != nil:
		return queryViewOf(result), nil
	case errors.Is(err, errTimedOut), code == codes.Aborted:
		return cutOffView(answers), err
	case ctx.Err() != nil:
		return cutOffView(answers), context.Cause(ctx)
	case err == nil, code == codes.Unavailable:
		return cutOffView(answers), c.ended(err)
	}
	return QueryView{}, err
}

// cutOffView returns the view of a query of which only the given answers have arrived.
func cutOffView(answers []*adminpb.QueryAnswer) QueryView {
	slices.SortStableFunc(answers, func(a, b *adminpb.QueryAnswer) int {
		return cmp.Or(cmp.Compare(a.GetHops(), b.GetHops()), cmp.Compare(a.GetElapsedUs(), b.GetElapsedUs()))
	})
	v := queryViewOf(&adminpb.QueryResponse{Answers: answers, Coverage: Partial})
	v.CutOff = true
	for _, a := range v.Answers {
		v.Reached = append(v.Reached, MemberView{ID: a.ID, Name: a.Name})
	}
	slices.SortStableFunc(v.Reached, func(a, b MemberView) int { return cmp.Compare(a.Name, b.Name) })
	v.ReachedCount = len(v.Reached)
	return v
}

// queryViewOf converts the node's result.
func queryViewOf(reply *adminpb.QueryResponse) QueryView {
	v := QueryView{
		Answers: cli.NonNil(cli.Map(reply.GetAnswers(), answerOf)), Links: []GraphLink{}, Components: []ComponentView{},
		LeftOut:  reply.GetLeftOut(),
		Coverage: reply.GetCoverage(), Busy: reply.GetBusy(),
		Reached: membersOf(reply.GetReached()), ReachedCount: int(reply.GetReachedCount()),
		Missed: membersOf(reply.GetMissed()), MissedCount: int(reply.GetMissedCount()),
		Asked: reply.GetAsked(), Seen: reply.GetSeen(), Failed: reply.GetFailed(), Instead: reply.GetInstead(),
	}
	unnamedLoss := v.Coverage == Partial && v.MissedCount == 0 // all that a node of release 0.8 reveals
	v.Truncated = reply.GetTruncated() || unnamedLoss
	matching := reply.GetMatching()
	v.Counted = matching != nil
	v.Unanswered = membersOf(matching.GetUnanswered())
	v.UnansweredCount = int(matching.GetUnansweredCount())
	if matching.GetExhaustive() {
		v.MatchingCount = new(v.Succeeded() + v.UnansweredCount)
	}
	return v
}

// Answered returns the number of nodes that had a handler for the query.
func (v QueryView) Answered() int {
	return len(cli.Matching(v.Answers, func(a AnswerView) bool { return !a.Unknown }))
}

// Succeeded returns the number of answers that are not errors.
func (v QueryView) Succeeded() int { return v.Answered() - len(v.Errors()) }

// Errors returns the names of the nodes whose handlers failed.
func (v QueryView) Errors() (names []string) {
	for _, answer := range v.Answers {
		if answer.Error != "" {
			names = append(names, answer.Name)
		}
	}
	return names
}

func answerOf(a *adminpb.QueryAnswer) AnswerView {
	v := AnswerView{
		ID: a.GetId(), Name: a.GetName(), Hops: a.GetHops(), ElapsedMS: float64(a.GetElapsedUs()) / 1000, Error: a.GetError(), Unknown: a.GetUnknown(), Links: a.GetLinks(),
	}
	v.Answer, v.Base64 = textOrBase64(a.GetBody())
	return v
}

// A Survey holds the diagnoses of the whole network. See DiagnoseResponse in admin.proto for its fields.
type Survey struct {
	Members     []*adminpb.Diagnosis
	Exhaustive  bool
	PartialView bool
	Clients     int
	Left        int
}

// Survey has the node ask every member what is wrong with it.
func (c *Client) Survey(ctx context.Context) (Survey, error) {
	ctx, cancel := context.WithTimeout(ctx, findTime)
	defer cancel()

	var s Survey
	err := each(ctx, c.RPC.Diagnose, &adminpb.DiagnoseRequest{}, func(part *adminpb.DiagnoseResponse) error {
		s.Members = append(s.Members, part.GetMembers()...)
		s.Exhaustive = part.GetExhaustive()
		s.PartialView = part.GetPartialView()
		s.Clients = int(part.GetClients())
		s.Left = int(part.GetLeft())
		return nil
	})
	if err != nil {
		return Survey{}, err
	}
	return s, nil
}
