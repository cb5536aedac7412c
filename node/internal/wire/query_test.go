package wire

import (
	"bytes"
	"iter"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/internal/engine"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// queryRequest returns a valid query.
func queryRequest() engine.Request {
	return engine.Request{
		Query: fanout.Query{Name: "inventory", Question: []byte("apples"), Fanout: 3, Budget: 1500 * time.Millisecond, Links: true}, ID: engine.ID{7}, Hops: 2, Room: engine.MaxRoom,
	}
}

// encoded returns the encoding of a response that fits in one message.
func encoded(r engine.Response) (pb *gossippb.QueryAnswers) {
	for one := range EncodeQueryAnswers(r) {
		if pb != nil {
			panic("a second message")
		}
		pb = one
	}
	return pb
}

// read assembles the response to a request from its messages, as the sender of the request would.
func read(request engine.Request, messages iter.Seq[*gossippb.QueryAnswers]) (engine.Response, error) {
	into := request.Gather()
	for pb := range messages {
		if err := QueryAnswers(pb, into); err != nil {
			return engine.Response{}, err
		}
	}
	return into.Response()
}

// only returns a sequence that consists of the one message pb.
func only(pb *gossippb.QueryAnswers) iter.Seq[*gossippb.QueryAnswers] {
	return slices.Values([]*gossippb.QueryAnswers{pb})
}

// response returns a valid response to queryRequest with two answers.
func response() engine.Response {
	return engine.Response{LeftOut: 3, Answers: []fanout.Answer{
		{ID: pki.ID{1}, Name: "ada", Hops: 2, Elapsed: 20 * time.Millisecond, Body: []byte("three"), Links: []fanout.Link{{Peer: [8]byte{2}, Latency: time.Millisecond}, {Peer: [8]byte{3}}}},
		{ID: pki.ID{2}, Name: "bob", Hops: 3, Elapsed: time.Second, Error: "no", Unknown: true},
	}}
}

// A query and its response survive encoding and validation unchanged.
func TestQueriesRoundTrip(t *testing.T) {
	gotRequest, err := Query(EncodeQuery(queryRequest()))
	if err != nil || !reflect.DeepEqual(gotRequest, queryRequest()) {
		t.Errorf("Query returned error %v and %+v, want the original request", err, gotRequest)
	}
	gotResponse, err := read(queryRequest(), EncodeQueryAnswers(response()))
	if err != nil || !reflect.DeepEqual(gotResponse, response()) {
		t.Errorf("%v\ngot  %+v\nwant %+v", err, gotResponse, response())
	}
}

// A query or an answer with any one invalid field is refused. Each table maps the expected error to the change that causes
// it.
func TestQueryRefusals(t *testing.T) {
	for want, change := range map[string]func(*gossippb.QueryRequest){
		"read query: query ID is 0 bytes long, expected 16":                                            func(q *gossippb.QueryRequest) { q.Id = nil },
		"read query: hop count 2147483647 is out of range (1 to 16)":                                   func(q *gossippb.QueryRequest) { q.Hops = math.MaxInt32 },
		"read query: timeout 2562047h47m16.854775s is out of range (must be positive and at most 30s)": func(q *gossippb.QueryRequest) { q.BudgetUs = math.MaxUint64 },
		"read query: payload is too large: 65537 bytes (limit 65536)":                                  func(q *gossippb.QueryRequest) { q.Question = make([]byte, 65537) },
	} {
		pb := EncodeQuery(queryRequest())
		change(pb)
		_, err := Query(pb)
		expectError(t, err, want)
	}
	for want, change := range map[string]func(*gossippb.QueryAnswers){
		"read answers: node ID is 31 bytes long, expected 32":                                         func(a *gossippb.QueryAnswers) { a.Answers[0].Node = make([]byte, 31) },
		"answer has no node ID":                                                                       func(a *gossippb.QueryAnswers) { a.Answers[0].Node = make([]byte, 32) },
		"answer's hop count 1 is out of range (2 to 16)":                                              func(a *gossippb.QueryAnswers) { a.Answers[0].Hops = 1 },
		"answer's hop count 2147483647 is out of range (2 to 16)":                                     func(a *gossippb.QueryAnswers) { a.Answers[1].Hops = math.MaxInt32 },
		"answer's elapsed time 2562047h47m16.854775s is out of range (0 to 30s)":                      func(a *gossippb.QueryAnswers) { a.Answers[1].ElapsedUs = math.MaxUint64 },
		"answer's error message is too long: 4097 bytes (limit 4096)":                                 func(a *gossippb.QueryAnswers) { a.Answers[1].Error = strings.Repeat("a", 4097) },
		"read answers: invalid link list length 13: expected 12 bytes per link and at most 32 links":  func(a *gossippb.QueryAnswers) { a.Answers[0].Links = make([]byte, 13) },
		"read answers: invalid link list length 396: expected 12 bytes per link and at most 32 links": func(a *gossippb.QueryAnswers) { a.Answers[0].Links = make([]byte, 33*12) },
		"answer is too large: 1048577 bytes (limit 1048576)":                                          func(a *gossippb.QueryAnswers) { a.Answers[0].Body = make([]byte, fanout.MaxAnswer+1) },
		"read answers: too many answers: 1025 (limit 1024)":                                           func(a *gossippb.QueryAnswers) { a.Answers = slices.Repeat(a.Answers[:1], 1025) },
		"read answers: received a continuation of 5 bytes before any answer":                          func(a *gossippb.QueryAnswers) { a.Answers[0].Node = nil },
		`answer: name "\x1b": must contain only lowercase letters, digits, hyphens and dots`:          func(a *gossippb.QueryAnswers) { a.Answers[0].Name = "\x1b" },
	} {
		pb := encoded(response())
		change(pb)
		got, err := read(queryRequest(), only(pb))
		expectError(t, err, want)
		if got.Answers != nil {
			t.Errorf("got %+v along with the error, want the zero value", got)
		}
	}
}

// The response to a request with a Room of MaxBytes, such as a search, fits in one message. Larger responses are
// split into several and reassembled.
func TestLargestAnswersFit(t *testing.T) {
	const shortBody = 4 << 10
	for name, a := range map[string]fanout.Answer{
		"small": {ID: pki.ID{1}, Name: "a", Hops: 16, Elapsed: 30 * time.Second},
		"named": {ID: pki.ID{1}, Name: strings.Repeat("a", 63), Hops: 16, Elapsed: 30 * time.Second, Links: make([]fanout.Link, 32), Unknown: true},
		"large": {ID: pki.ID{1}, Name: "a", Hops: 16, Body: bytes.Repeat([]byte{1}, shortBody), Error: strings.Repeat("a", fanout.MaxError)},
		"long":  {ID: pki.ID{1}, Name: "a", Hops: 16, Body: bytes.Repeat([]byte("0123456789"), 20_000), Error: strings.Repeat("a", fanout.MaxError)},
		"full":  {ID: pki.ID{1}, Name: "a", Hops: 16, Body: make([]byte, fanout.MaxAnswer)},
	} {
		request := engine.Request{Hops: 1, Room: engine.MaxBytes}
		if len(a.Body) > shortBody {
			request.Room = engine.MaxRoom
		}
		// Start with the maximum number of copies of the answer, and remove some until the response is within the limits.
		var r engine.Response
		for i := range engine.MaxAnswers {
			a.ID = pki.ID{1, byte(i >> 8), byte(i)}
			r.Answers = append(r.Answers, a)
		}
		for r.Check(request) != nil {
			r.Answers = r.Answers[1:]
		}
		r.LeftOut = engine.MaxLeftOut
		messages, largest := 0, 0
		for pb := range EncodeQueryAnswers(r) {
			messages++
			largest = max(largest, proto.Size(&gossippb.QueryResponse{Step: &gossippb.QueryResponse_Answers{Answers: pb}}))
		}
		t.Logf("%s: %d answers in %d messages, of at most %d bytes", name, len(r.Answers), messages, largest)
		splitNeedlessly := request.Room == engine.MaxBytes && messages != 1
		tooFewAnswers := len(r.Answers) < 3 // for a meaningful test
		if largest >= MaxMessage || tooFewAnswers || splitNeedlessly {
			t.Errorf("%s: got %d answers in %d messages of at most %d bytes, want 3 or more, below MaxMessage, split only above MaxBytes",
				name, len(r.Answers), messages, largest)
		}
		if got, err := read(request, EncodeQueryAnswers(r)); err != nil || !reflect.DeepEqual(got, r) {
			t.Errorf("%s: reassembly failed or changed the response: error %v, %d of %d answers",
				name, err, len(got.Answers), len(r.Answers))
		}
	}
}

// Any response that is accepted is accepted again after encoding, with the same numbers of answers and omitted answers.
func FuzzQueryAnswers(f *testing.F) {
	f.Add(testutil.Must(proto.Marshal(encoded(response()))))
	f.Fuzz(func(t *testing.T, b []byte) {
		var pb gossippb.QueryAnswers
		if proto.Unmarshal(b, &pb) != nil {
			return
		}
		r, err := read(queryRequest(), only(&pb))
		if err != nil {
			return
		}
		again, err := read(queryRequest(), EncodeQueryAnswers(r))
		if err != nil || len(again.Answers) != len(r.Answers) || again.LeftOut != r.LeftOut {
			t.Fatalf("%v\ngot  %+v\nwant %+v", err, again, r)
		}
	})
}
