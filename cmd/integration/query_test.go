package integration

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// fakeAnswers returns answers from two components of a network. In one, node-a links to node-b and to node-d, which does not
// answer. The other is node-c alone.
func fakeAnswers() *adminpb.QueryResponse {
	link := func(n byte, ms float64) *adminpb.QueryLink {
		id := pki.ID{n}
		return &adminpb.QueryLink{IdBegins: id[:8], LatencyMs: ms}
	}
	return &adminpb.QueryResponse{
		Answers: []*adminpb.QueryAnswer{
			{Id: clitest.FakeID(3), Name: "node-c", Hops: 0, Body: []byte("red \x1b[31m")},
			{Id: clitest.FakeID(1), Name: "node-a", Hops: 1, ElapsedUs: 15_250, Error: "no apples", Links: []*adminpb.QueryLink{link(2, 0.3), link(4, 0)}},
			{Id: clitest.FakeID(2), Name: "node-b", Hops: 2, ElapsedUs: 81_000, Body: []byte{0xff}, Unknown: false},
		},
		Coverage: "unknown", Asked: 3, Seen: 1, Failed: 1, Instead: 2, LeftOut: 1,
	}
}

// g2g query passes its flags to the node and prints the answers, with control characters escaped and binary data in
// base64. A note on stderr summarizes the counters of the reply.
func TestQueryCommand(t *testing.T) {
	f := clitest.ServeFake(t, &clitest.FakeNode{Answers: fakeAnswers()})
	got := run(t, "", nil, "query", "inventory", "--question", "apples", "--fanout", "5", "--timeout", "1500ms", "--dir", f.Dir)
	want := []string{
		"NAME    HOPS  ELAPSED  ANSWER",
		`node-c  0     0ms      red \x1b[31m`,
		"node-a  1     15.2ms   error: no apples",
		"node-b  2     81ms     base64 /w==",
	}
	for _, line := range want {
		if got.code != 0 || !strings.Contains(got.out, line) {
			t.Errorf("exit %d (want %d), %q is not in\n%s%s", got.code, 0, line, got.out, got.err)
		}
	}
	if q := f.LastQuery; q.GetName() != "inventory" || string(q.GetQuestion()) != "apples" || q.GetFanout() != 5 || q.GetTimeoutMs() != 1500 || q.GetLinks() {
		t.Errorf("the request does not match the flags: %v", q)
	}
	const note = "g2g: 3 answers (1 error); coverage unknown: --fanout samples the network; " +
		"1 answer omitted because of the size limit; " +
		"queried 3 peers directly (1 already had the query, 1 failed, 2 used as fallback)\n"
	if got.err != note {
		t.Errorf("stderr %q, want %q", got.err, note)
	}
	got = run(t, "", nil, "query", "-q", "-o", "name", "--dir", f.Dir)
	onlyError := strings.HasPrefix(got.err, "g2g: error: query: 3 answers") && strings.Count(got.err, "\n") == 1
	if got.out != "node-c\nnode-a\nnode-b\n" || !onlyError || f.LastQuery.GetFanout() != 0 || f.LastQuery.GetTimeoutMs() != 2000 {
		t.Errorf("-q -o name: got %+v and request %v, want only the names and the error, with the default fanout and timeout", got, f.LastQuery)
	}
	var views []api.AnswerView
	got = run(t, "", nil, "query", "-o", "json", "--dir", f.Dir)
	if err := json.Unmarshal([]byte(got.out), &views); err != nil || len(views) != 3 || views[1].ElapsedMS != 15.25 || views[2].Answer != nil || views[2].Base64 != "/w==" {
		t.Errorf("-o json: got %s (%v), want 3 answers, the last in base64", got.out, err)
	}
}

// g2g query --map lists the links between members, and numbers the connected components from the largest. node-d did not
// answer, so the link to it has only the first bytes of its ID.
func TestQueryMap(t *testing.T) {
	f := clitest.ServeFake(t, &clitest.FakeNode{Answers: fakeAnswers()})
	got := run(t, "", nil, "query", "--map", "-o", "json", "--dir", f.Dir)
	var v api.QueryView
	if err := json.Unmarshal([]byte(got.out), &v); err != nil || got.code != cli.ExitUnreachable || !f.LastQuery.GetLinks() {
		t.Fatalf("--map -o json: got %+v (%v), want an incomplete result and a request for links", got, err)
	}
	if got, want := fmt.Sprint(v.Components), "[{1 2 [node-a node-b]} {2 1 [node-c]}]"; got != want {
		t.Errorf("components %s, want %s", got, want)
	}
	if l := v.Links; len(l) != 2 || l[0].FromName != "node-a" || l[0].To != clitest.FakeID(2) || *l[0].LatencyMS != 0.3 || l[1].To != "" || l[1].LatencyMS != nil || l[1].ToBegins != "0400000000000000" {
		t.Errorf("got links %+v, want one from node-a to node-b and one to an unknown member", l)
	}
	if v.Answers[0].Component != 2 || v.Answers[1].Component != 1 || v.LeftOut != 1 {
		t.Errorf("got %+v, want node-c in component 2, node-a in component 1, and 1 answer left out", v)
	}
	got = run(t, "", nil, "query", "--map", "--dir", f.Dir)
	if !strings.Contains(got.out, "LINKS  COMPONENT") || !strings.Contains(got.err, "; 2 links, 2 components") {
		t.Errorf("--map does not show the links and components: %s%s", got.out, got.err)
	}
}

// g2g query prints nothing if its flags are invalid, or if no member has a handler, like the fake's only member.
func TestQueryRefusals(t *testing.T) {
	noHandler := []*adminpb.QueryAnswer{{Id: clitest.FakeID(1), Name: "node-a", Unknown: true}}
	f := clitest.ServeFake(t, &clitest.FakeNode{Answers: &adminpb.QueryResponse{Answers: noHandler, Coverage: "complete"}})
	for line, want := range map[string]int{
		"--fanout 0": cli.ExitUsage, "--fanout 17": cli.ExitUsage, "--timeout 0s": cli.ExitUsage, "--timeout -1s": cli.ExitUsage, "--timeout 31s": cli.ExitUsage,
		"--require-answers --fanout 2": cli.ExitUsage, "--summary -o text": cli.ExitUsage,
		"a b": cli.ExitUsage, "-o yaml": cli.ExitUsage, "nobody --map": cli.ExitNobody, "nobody": cli.ExitNobody,
	} {
		got := run(t, "", nil, append([]string{"query", "--dir", f.Dir}, strings.Fields(line)...)...)
		if got.code != want || got.out != "" {
			t.Errorf("query %s: exit %d, want %d: %s%s", line, got.code, want, got.out, got.err)
		}
	}
	if got := run(t, "", nil, "query", "--dir", t.TempDir()); got.code != cli.ExitUnreachable {
		t.Errorf("without a node: exit %d (want %d)", got.code, cli.ExitUnreachable)
	}
}

// A query reports how much of the network it reached. It fails if its coverage is incomplete or a handler has failed.
func TestQueryCoverage(t *testing.T) {
	answers := []*adminpb.QueryAnswer{{Id: clitest.FakeID(1), Name: "node-a"}}
	failed := []*adminpb.QueryAnswer{{Id: clitest.FakeID(1), Name: "node-a", Error: "no disk"}}
	missed := []*adminpb.QueryMember{{Id: clitest.FakeID(2), Name: "node-b", Reason: "timeout"}}
	excused := []*adminpb.QueryMember{{Id: clitest.FakeID(3), Name: "pod", Reason: "late", Excused: true}}
	for _, c := range []struct {
		reply   *adminpb.QueryResponse
		message string
		code    int
	}{
		{&adminpb.QueryResponse{Answers: answers, Coverage: "complete", ReachedCount: 2}, "1 answer; complete: reached 2 members\n", 0},
		{&adminpb.QueryResponse{Answers: failed, Coverage: "complete", ReachedCount: 2}, "1 answer (1 error); complete", cli.ExitFailed},
		{
			&adminpb.QueryResponse{Answers: answers, Coverage: "partial", ReachedCount: 1, Missed: missed, MissedCount: 1},
			"partial: reached 1 member, missed 1: node-b (timeout)\n", cli.ExitUnreachable,
		},
		{&adminpb.QueryResponse{Coverage: "partial", Missed: missed, MissedCount: 1}, "missed 1: node-b (timeout)\n", cli.ExitUnreachable},
		{&adminpb.QueryResponse{Answers: answers, Coverage: "partial", Missed: excused, MissedCount: 1}, "missed 1: pod (late)\n", 0},
		{&adminpb.QueryResponse{Answers: answers, Coverage: "partial", Missed: excused, MissedCount: 1, Truncated: true}, "partial", cli.ExitUnreachable},
		{&adminpb.QueryResponse{Answers: answers, Coverage: "partial", Missed: excused, MissedCount: 2}, "missed 2", cli.ExitUnreachable},
		{&adminpb.QueryResponse{Answers: answers, Coverage: "partial"}, "partial: reached", cli.ExitUnreachable},
		{&adminpb.QueryResponse{Answers: answers, Coverage: "partial", Busy: true}, "busy with other queries", cli.ExitFailed},
		{&adminpb.QueryResponse{Answers: answers, Coverage: "unknown"}, "coverage unknown", cli.ExitUnreachable},
	} {
		f := clitest.ServeFake(t, &clitest.FakeNode{Answers: c.reply})
		if got := run(t, "", nil, "query", "--dir", f.Dir); got.code != c.code || !strings.Contains(got.err, c.message) {
			t.Errorf("%v: exit %d (want %d), stderr %s", c.reply, got.code, c.code, got.err)
		}
		got := run(t, "", nil, "query", "--summary", "-o", "json", "--dir", f.Dir)
		var v api.QueryView
		if err := json.Unmarshal([]byte(got.out), &v); err != nil || got.code != c.code ||
			v.Coverage != cmp.Or(c.reply.GetCoverage(), "unknown") || len(v.Missed) != len(c.reply.GetMissed()) {
			t.Errorf("%v with --summary: exit %d, %v, %s", c.reply, got.code, err, got.out)
		}
	}
}

// matchingReply returns a reply in which web1 has answered. For each reason, it adds a member that matches the filter
// but gave no successful answer. Those are named web2, web3 and so on.
func matchingReply(reasons ...string) *adminpb.QueryResponse {
	r := &adminpb.QueryResponse{
		Answers:  []*adminpb.QueryAnswer{{Id: clitest.FakeID(1), Name: "web1"}},
		Coverage: "complete", Matching: &adminpb.QueryMatching{Exhaustive: true},
	}
	for i, reason := range reasons {
		m := &adminpb.QueryMember{Id: clitest.FakeID(byte(i + 2)), Name: fmt.Sprint("web", i+2), Reason: reason}
		r.Matching.Unanswered = append(r.Matching.Unanswered, m)
		r.Matching.UnansweredCount++
		switch reason {
		case "handler failed", "refused":
			r.Answers = append(r.Answers, &adminpb.QueryAnswer{Id: m.GetId(), Name: m.GetName(), Error: reason})
		case "timeout", "late":
			r.Coverage, r.Missed, r.MissedCount = "partial", append(r.Missed, m), r.GetMissedCount()+1
		}
	}
	return r
}

// A query reports why each matching member did not answer, and fails unless those lack the handler or are excused. With
// --require-answers, it succeeds only if all of them are known to have answered.
func TestQueryRequireAnswers(t *testing.T) {
	withoutWeb1 := func(r *adminpb.QueryResponse) *adminpb.QueryResponse { r.Answers = r.GetAnswers()[1:]; return r }
	inexhaustive, bystander := matchingReply(), matchingReply()
	inexhaustive.Matching.Exhaustive = false
	inexhaustiveFailure := matchingReply("handler failed")
	inexhaustiveFailure.Matching.Exhaustive = false
	// The query missed db, but that does not count, because db does not match the filter.
	bystander.Coverage, bystander.MissedCount = "partial", 1
	bystander.Missed = []*adminpb.QueryMember{{Id: clitest.FakeID(9), Name: "db", Reason: "late"}}
	withoutAnswers := func(r *adminpb.QueryResponse) *adminpb.QueryResponse { r.Answers = nil; return r }
	excused := func(r *adminpb.QueryResponse) *adminpb.QueryResponse {
		for _, m := range r.GetMatching().GetUnanswered() {
			m.Excused = true
		}
		return r
	}
	for _, c := range []struct {
		reply        *adminpb.QueryResponse
		message      string
		code, strict int // without and with --require-answers
	}{
		{matchingReply(), "1 of 1 matching member answered\n", 0, 0},
		{bystander, "answered; partial: reached 0 members, missed 1: db (late)\n", 0, 0},
		{matchingReply("no handler"), "1 of 2 matching members answered; web2 has no handler\n", 0, cli.ExitFailed},
		{matchingReply("handler failed"), "2 of 2 matching members answered, 1 with an error; the handler failed on web2\n", cli.ExitFailed, cli.ExitFailed},
		{matchingReply("timeout", "late"), "answered; no answer from web3 (late); web2 timed out\n", cli.ExitUnreachable, cli.ExitUnreachable},
		{matchingReply("dead", "no handler"), "answered; web2 is dead or stopped; web3 has no handler\n", cli.ExitUnreachable, cli.ExitUnreachable},
		{matchingReply(slices.Repeat([]string{"dead"}, 20)...), "web8, web9 and 12 more are dead or stopped\n", cli.ExitUnreachable, cli.ExitUnreachable},
		{withoutWeb1(matchingReply("refused")), "1 of 1 matching member answered, 1 with an error; web2 refused the query\n", cli.ExitFailed, cli.ExitFailed},
		{withoutWeb1(matchingReply("no handler", "no handler")), "web2, web3 have no handler\ng2g: hint: check the spelling", cli.ExitNobody, cli.ExitNobody},
		{withoutWeb1(matchingReply()), "no server-mode member matches the filter\n", cli.ExitNobody, cli.ExitNobody},
		{withoutAnswers(matchingReply("dead")), "web2 is dead or stopped\n", cli.ExitUnreachable, cli.ExitUnreachable},
		{withoutAnswers(matchingReply("timeout")), "web2 timed out\ng2g: hint: if the handler needs more time", cli.ExitUnreachable, cli.ExitUnreachable},
		{excused(matchingReply("dead", "late")), "1 of 3 matching members answered", 0, cli.ExitUnreachable},
		{excused(withoutAnswers(matchingReply("dead"))), "no node answered", cli.ExitNobody, cli.ExitUnreachable},
		{inexhaustiveFailure, "2 of at least 2 matching members answered, 1 with an error, but this node", cli.ExitFailed, cli.ExitUnreachable},
		{inexhaustive, "1 of at least 1 matching member answered, but this node cannot tell", 0, cli.ExitUnreachable},
	} {
		f := clitest.ServeFake(t, &clitest.FakeNode{Answers: c.reply})
		if got := run(t, "", nil, "query", "disk", "--dir", f.Dir); got.code != c.code || !strings.Contains(got.err, c.message) {
			t.Errorf("want %q: exit %d, %s", c.message, got.code, got.err)
		}
		got := run(t, "", nil, "query", "disk", "--require-answers", "-q", "--summary", "-o", "json", "--dir", f.Dir)
		var v api.QueryView
		if err := json.Unmarshal([]byte(got.out), &v); err != nil || got.code != c.strict || c.strict != 0 && !strings.Contains(got.err, c.message) ||
			len(v.Unanswered) != len(c.reply.GetMatching().GetUnanswered()) || (v.MatchingCount != nil) != c.reply.GetMatching().GetExhaustive() {
			t.Errorf("want %q with --require-answers: exit %d, %v, %s%s", c.message, got.code, err, got.out, got.err)
		}
	}
}

// The error names the dead members that fail a query apart from those that do not, so that the user knows whom to forget.
func TestQueryNamesExcusedMembersApart(t *testing.T) {
	reply := matchingReply("dead", "dead")
	reply.GetMatching().GetUnanswered()[0].Excused = true
	f := clitest.ServeFake(t, &clitest.FakeNode{Answers: reply})
	clitest.WantContains(t, run(t, "", nil, "query", "--dir", f.Dir).err, "web3 is dead or stopped; web2 is gone and not required")
	clitest.WantContains(t, run(t, "", nil, "query", "--require-answers", "--dir", f.Dir).err, "web2, web3 are dead or stopped")
}

// An empty query name, as from an unset shell variable, is a usage error. Otherwise it would look as if every member had
// run the intended handler.
func TestQueryRequiresAName(t *testing.T) {
	f := clitest.ServeFake(t, &clitest.FakeNode{Answers: matchingReply()})
	if got := run(t, "", nil, "query", "", "--require-answers", "--dir", f.Dir); got.code != cli.ExitUsage {
		t.Errorf("an empty name: exit %d (want %d): stderr %s", got.code, cli.ExitUsage, got.err)
	}
}

// With -o text, each line of an answer is escaped and prefixed with the member's name, and errors go to stderr.
// --question - reads the payload from standard input, up to a size limit.
func TestQueryTextAndStandardInput(t *testing.T) {
	reply := fakeAnswers()
	reply.Answers[0].Body, reply.Answers[1].Error = []byte("red \x1b[31m\n\nlast\r\r\n"), "failed\nno apples"
	f := clitest.ServeFake(t, &clitest.FakeNode{Answers: reply})
	got := run(t, "a\x00\xff\n", nil, "query", "-q", "-o", "text", "--fanout", "2", "--question", "-", "--dir", f.Dir)
	if got.out != "node-b: base64 /w==\nnode-c: red \\x1b[31m\nnode-c: \nnode-c: last\\r\n" ||
		got.err != "node-a: error: failed\nnode-a: no apples\n" || string(f.LastQuery.GetQuestion()) != "a\x00\xff\n" {
		t.Errorf("-o text --question -: got %+v and request %v, want escaped lines and stdin as the payload", got, f.LastQuery)
	}
	got = run(t, strings.Repeat("x", 100_000), nil, "query", "--question", "-", "--dir", f.Dir)
	if got.code != cli.ExitUsage || !strings.Contains(got.err, "standard input has more than 65536 bytes") {
		t.Errorf("an oversized payload: got %+v, want exit %d with the expected output", got, cli.ExitUsage)
	}
}
