package checks

import (
	"fmt"
	"math"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/latency"
	"github.com/g2g-net/g2g/pki"
)

const exampleBegin, exampleEnd = "<!-- example -->\n", "<!-- /example -->"

// example is the input of the worked example in algorithms.md. RTTs are in milliseconds.
var example = []struct {
	name string
	rtts []float64
}{
	{"ann", []float64{0.42, 0.30, 0.31, 2.10, 0.33}}, {"bob", []float64{0.28, 0.29, 0.41, 0.30, 0.35}},
	{"cleo", []float64{15.4, 15.0, 19.9, 15.1, 15.2}}, {"dan", []float64{16.1, 16.0, 16.2, 48.0, 16.4}},
	{"eve", []float64{81.0, 80.4, 80.0, 95.1, 80.2}}, {"fay", []float64{84.0, 84.3, 88.8, 84.1, 84.9}}, {"gil", []float64{79.0, 79.4, 130.2, 79.1, 79.3}},
}

// TestWorkedExample checks the example in algorithms.md against the implementation. It repeats the
// calculation independently, using the formulas on the page.
func TestWorkedExample(t *testing.T) {
	const page = "internals/algorithms.md"
	text, err := os.ReadFile(inManual(page))
	if err != nil {
		t.Fatal(err)
	}
	before, rest, opened := strings.Cut(string(text), exampleBegin)
	got, after, closed := strings.Cut(rest, exampleEnd)
	if !opened || !closed {
		t.Fatalf("%s has no example", page)
	}
	want := workedExample(t)
	if got == want {
		return
	}
	if !*update {
		t.Fatalf("the example in %s is out of date; run go test ./node/internal/checks -run TestWorkedExample -update. Want:\n%s", page, want)
	}
	if err := os.WriteFile(inManual(page), []byte(before+exampleBegin+want+exampleEnd+after), 0o600); err != nil {
		t.Fatal(err)
	}
}

// workedExample returns the text of the example, and checks its figures against package latency.
func workedExample(t *testing.T) string {
	var b strings.Builder
	b.WriteString("| Peer | Measurements, sorted (ms) | RTT (ms) | Jitter (ms) | ln(RTT + offset) |\n")
	b.WriteString("| --- | --- | --- | --- | --- |\n")
	var peers []latency.Peer
	var logs, jitters []float64
	rows := make([]string, len(example))
	names := map[pki.ID]string{}
	for i, p := range example {
		var s latency.Samples
		for _, rtt := range p.rtts {
			s.Add(time.Unix(1, 0), time.Duration(rtt*1e6))
		}
		id := pki.ID{1, byte(i)}
		names[id] = p.name
		peers = append(peers, latency.Peer{ID: id, Estimate: s.Estimate(time.Unix(0, 0))})
		sorted := slices.Sorted(slices.Values(p.rtts))
		if got := float64(peers[i].RTT) / 1e6; math.Abs(got-sorted[0]) > 1e-9 {
			t.Errorf("%s: got distance %g, want %g: the 20th percentile of five samples is the lowest", p.name, got, sorted[0])
		}
		jitters = append(jitters, (sorted[3]-sorted[0])/2)
		rows[i] = fmt.Sprintf("| %s | %s | %g | %.4g |", p.name, strings.Trim(fmt.Sprint(sorted), "[]"), sorted[0], jitters[i])
	}
	offset := slices.Sorted(slices.Values(jitters[:3]))[1] / latency.Floor // ann, bob and cleo are the nearest
	for i, p := range peers {
		logs = append(logs, math.Log(float64(p.RTT)/1e6+offset))
		fmt.Fprintf(&b, "%s %.3f |\n", rows[i], logs[i])
	}
	near := slices.SortedFunc(slices.Values(peers), func(a, b latency.Peer) int { return int(a.RTT - b.RTT) })
	if got := float64(latency.WaitingOf(near)) / 1e6; math.Abs(got-offset) > 1e-5 {
		t.Errorf("WaitingOf = %g, want %g from the page's formula", got, offset)
	}
	fmt.Fprintf(&b, "\nThe three nearest peers are ann, bob and cleo. Their median jitter is %.4g ms, "+
		"so the offset is %.4g ms.\n", offset*latency.Floor, offset)
	slices.Sort(logs)
	b.WriteString("\nThe next table scores the best grouping for each k. With the peers sorted by RTT, " +
		"the second column gives the position\nof the last peer in each group.\n")
	b.WriteString("\n| Groups (k) | Boundaries | cost | v | n ln v | cost / v | 2 sum(…) | 3 k ln n | BIC |\n")
	b.WriteString("| --- | --- | --- | --- | --- | --- | --- | --- | --- |\n")
	bestK, lowestBIC := 0, math.Inf(1)
	for k := 1; k <= 5; k++ {
		ends, cost := bestCut(logs, k)
		if c := criterionRow(&b, logs, k, ends, cost); c < lowestBIC {
			bestK, lowestBIC = k, c
		}
	}
	groups, _ := latency.NewGrouping(nil).Update(peers)
	if len(groups) != bestK {
		t.Errorf("got %d groups, want %d from the page's formula", len(groups), bestK)
	}
	fmt.Fprintf(&b, "\nThe BIC is lowest for %d groups:\n", bestK)
	b.WriteString("\n| Group | Mean RTT (ms) | Members |\n| --- | --- | --- |\n")
	stacks := make([][]string, len(groups))
	for i, g := range groups {
		for _, p := range g.Members {
			stacks[i] = append(stacks[i], names[p.ID])
		}
		fmt.Fprintf(&b, "| %s | %g | %s |\n", latency.Letter(i, len(groups)), g.LabelMS(), strings.Join(stacks[i], ", "))
	}
	var list []string
	for _, p := range latency.QueryOrder(stacks) {
		list = append(list, p.Peer)
	}
	fmt.Fprintf(&b, "\nWithout shuffling, peers are taken from the end of each group, which gives this query order:\n%s.\n",
		strings.Join(list, ", "))
	return b.String()
}

// bestCut finds the lowest-cost split of sorted values into k groups by brute force. It returns the index after each group,
// and the total cost.
func bestCut(x []float64, k int) (ends []int, cost float64) {
	if k == 1 {
		return []int{len(x)}, squares(x)
	}
	cost = math.Inf(1)
	for i := k - 1; i < len(x); i++ {
		if before, c := bestCut(x[:i], k-1); c+squares(x[i:]) < cost {
			ends, cost = append(slices.Clone(before), len(x)), c+squares(x[i:])
		}
	}
	return ends, cost
}

// squares returns the sum of the squared deviations from the mean.
func squares(x []float64) (sum float64) {
	mean := 0.0
	for _, v := range x {
		mean += v / float64(len(x))
	}
	for _, v := range x {
		sum += (v - mean) * (v - mean)
	}
	return sum
}

// criterionRow writes the table row for a split into k groups, and returns its BIC.
func criterionRow(b *strings.Builder, x []float64, k int, ends []int, cost float64) float64 {
	n := float64(len(x))
	v := max(min(cost/n, 0.15*0.15), latency.Floor*latency.Floor)
	shares, from := 0.0, 0
	for _, end := range ends {
		shares += 2 * float64(end-from) * math.Log(n/float64(end-from))
		from = end
	}
	penalty := 3 * float64(k) * math.Log(n)
	bic := n*math.Log(v) + cost/v + shares + penalty
	fmt.Fprintf(b, "| %d | %s | %.3f | %.3f | %.2f | %.2f | %.2f | %.2f | %.2f |\n",
		k, strings.Trim(fmt.Sprint(ends), "[]"), cost, v, n*math.Log(v), cost/v, shares, penalty, bic)
	return bic
}
