package tui

import (
	"math"
	"strings"
	"testing"
	"time"
)

// manyRegions has one node in each of 18 regions, which form the most groups that a node can have.
func manyRegions() *world {
	w := newWorld()
	w.self = "eu-west-1"
	w.nodes = nil
	w.ends = []float64{5, 12, 20, 45, 90, 150, 220, math.Inf(1)}
	rtts := []float64{2, 10, 17, 25, 38, 68, 72, 80, 118, 125, 135, 170, 178, 200, 230, 255, 290}
	for i, name := range strings.Fields(`eu-west-4 eu-west-2 eu-west-3 eu-central-1 eu-north-1 us-east-1 ca-central-1 us-east-2
		ap-south-1 us-west-2 us-west-1 ap-southeast-1 sa-east-1 ap-northeast-1 ap-northeast-2 ap-southeast-2 ap-east-1`) {
		w.nodes = append(w.nodes, &member{name: name, mode: "server", ms: rtts[i], state: "alive", factor: 1, certExpiry: worldEnd.Add(12 * time.Hour)})
	}
	return w
}

// The map of a network with the most latency groups matches its golden file at every size, and when it is maximized (z).
func TestManyRegions(t *testing.T) {
	var b strings.Builder
	r := manyRegions().record()
	for _, size := range sizes {
		b.WriteString(replayed(t, r, size).View() + "\n\n")
	}
	m := replayed(t, r, Size{80, 24})
	press(m, "z")
	golden(t, "regions.txt", []byte(b.String()+m.View()+"\n"))
}
