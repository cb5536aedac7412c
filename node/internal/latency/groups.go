package latency

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/pki"
)

const (
	// Alike is the difference between labels below which adjacent groups are merged.
	Alike = 100 * time.Microsecond
	// sameSite is the difference between labels below which only a clear gap separates two groups.
	sameSite = time.Millisecond
	// Groups are also merged if their labels differ by less than these multiples of their combined
	// uncertainty. A new partition must meet a stricter bound than the current one, so that groups
	// do not flap.
	surelyApart = 3
	stillApart  = 2
	// MaxWaiting bounds the offset added to RTTs. A larger one would merge nearby regions.
	MaxWaiting = 10 * time.Millisecond
	// Strong is the margin by which a new partition must beat the current one to replace it.
	Strong = 6
	// strayRounds is the number of consecutive rounds after which a peer outside its group is moved
	// regardless of Strong.
	strayRounds = 3
	// strayFloors is the distance, in floors, at which a peer is outside its group.
	strayFloors = 2
)

// A Peer is a peer's ID and RTT estimate.
type Peer struct {
	ID pki.ID
	Estimate
}

// log returns the value by which the peer is clustered: the logarithm of its RTT plus the
// offset, in milliseconds.
func (p Peer) log() float64 { return p.logOf(p.RTT) }

// logOf returns the logarithm of d plus the peer's offset, in milliseconds.
func (p Peer) logOf(d time.Duration) float64 {
	return math.Log(float64(d+p.offset) / float64(time.Millisecond))
}

// WaitingOf returns the offset to add to RTTs before comparing them. peers must be sorted,
// nearest first.
//
// The RTTs of nearby peers vary mostly because of scheduling delays, which affect all paths alike.
// The offset reduces the median spread of the three nearest peers to Floor on the log scale, and is
// at most MaxWaiting. If delays take milliseconds, RTTs of a few milliseconds thus compare as
// equal, but remain distinct from RTTs of hundreds.
func WaitingOf(peers []Peer) time.Duration {
	spreads := lists.Map(peers[:min(len(peers), 3)], func(p Peer) time.Duration { return p.Spread })
	if len(spreads) == 0 {
		return 0
	}
	slices.Sort(spreads)
	return min(time.Duration(float64(spreads[(len(spreads)-1)/2])/Floor), MaxWaiting)
}

// uncertainty estimates the standard error of the RTT as 1.7 (median - RTT) /
// sqrt(samples). It is large if a nearby peer's RTTs consist mostly of scheduling delay.
func (p Peer) uncertainty() float64 {
	return 1.7 * float64(p.Median-p.RTT) / math.Sqrt(float64(p.N))
}

// A Group is a set of peers with similar RTTs.
type Group struct {
	Label   time.Duration // mean RTT of the members
	Members []Peer        // nearest first
}

// LabelMS returns the label as it is reported: in milliseconds, with two significant digits.
func (g Group) LabelMS() float64 { return significant(float64(g.Label) / float64(time.Millisecond)) }

// significant rounds x to two significant digits. It returns 0 if x is not positive.
func significant(x float64) float64 {
	if x <= 0 {
		return 0
	}
	unit := math.Pow(10, math.Floor(math.Log10(x))-1)
	if unit < 1 {
		return math.Round(x/unit) / math.Round(1/unit) // so that 0.29 is exactly 0.29
	}
	return math.Round(x/unit) * unit
}

// Letter returns the name of the group at the given index in a list sorted farthest first. The
// nearest group is A.
func Letter(place, groups int) string { return "ABCDEFGH"[groups-1-place : groups-place] }

// A Change describes how an update changed the partition.
type Change struct {
	Regrouped bool     // some peers were separated or brought together
	Moved     []pki.ID // peers that were separated from the largest part of their group
}

// A Grouping keeps the partition from one round to the next.
//
//   - of holds exactly the peers that had Enough samples in the last round, each with a group
//     number below groups.
//   - Every peer in strays is also in of.
type Grouping struct {
	of      map[pki.ID]int
	groups  int
	floor   float64        // of the last round
	strays  map[pki.ID]int // consecutive rounds in which a peer was outside its group
	scratch *Scratch
}

// NewGrouping returns an empty Grouping that uses the scratch space r, or its own if r is nil.
func NewGrouping(r *Scratch) *Grouping {
	if r == nil {
		r = &Scratch{}
	}
	return &Grouping{of: map[pki.ID]int{}, strays: map[pki.ID]int{}, floor: Floor, scratch: r}
}

// Floor returns the minimum standard deviation that the last round assumed for a group.
func (g *Grouping) Floor() float64 { return g.floor }

// Update regroups the peers and returns the groups, farthest first. It sorts peers in place,
// nearest first.
//
// The current partition stays unless the new one is better by Strong, or moves a peer that has long
// been outside its group. Peers with fewer than Enough samples join the nearest group without
// affecting the partition. Peers without samples are in no group.
func (g *Grouping) Update(peers []Peer) ([]Group, Change) {
	slices.SortFunc(peers, nearer)

	// Only established peers, which have Enough samples, shape the partition.
	established := peers
	r := g.scratch
	provisional := func(p Peer) bool { return p.N < Enough }
	if slices.ContainsFunc(peers, provisional) {
		r.established = slices.DeleteFunc(append(r.established[:0], peers...), provisional)
		established = r.established
	}

	offset := WaitingOf(established)
	for i := range peers {
		peers[i].offset = offset
	}
	for i := range established { // established may be a copy
		established[i].offset = offset
	}
	floor := FloorOf(established)
	g.floor = floor

	old := g.carried(established)
	fresh := r.assign(established, floor).merged(established, surelyApart)
	next := fresh
	if old != nil && !g.better(established, old, fresh, floor) {
		next = old.merged(established, stillApart)
	}

	change := g.change(established, old, next)
	g.remember(established, next)
	return assemble(peers, established, next), change
}

// Scratch is scratch space for [Grouping.Update]. Groupings in the same goroutine may share one.
type Scratch struct {
	established []Peer
	best        []float64
	from        []int32
}

// nearer orders peers by RTT, and then by ID.
func nearer(a, b Peer) int {
	if c := cmp.Compare(a.RTT, b.RTT); c != 0 {
		return c
	}
	return a.ID.Compare(b.ID)
}

// carried applies the previous partition to the new RTTs. A new peer joins the group with the
// nearest mean. It returns nil if all peers are new.
func (g *Grouping) carried(peers []Peer) assignment {
	known := make(assignment, len(peers))
	for i, p := range peers {
		known[i] = noGroup
		if group, ok := g.of[p.ID]; ok {
			known[i] = group
		}
	}
	if known.groups() == 0 {
		return nil
	}
	means := known.meanLogs(peers, g.groups)
	for i, p := range peers {
		if known[i] == noGroup {
			known[i] = nearest(means, p.log())
		}
	}
	return known.numbered(peers)
}

// better reports whether the partition fresh should replace old. It also counts the consecutive rounds in
// which each peer is a stray. Each partition is scored with its own variance, and fresh must always score
// better; otherwise two partitions could replace each other in turn.
func (g *Grouping) better(peers []Peer, old, fresh assignment, floor float64) bool {
	moved := movedBetween(old, fresh)
	strays := old.strays(peers, floor)
	movesPersistentStray := false
	for i, p := range peers {
		if !strays[i] {
			delete(g.strays, p.ID)
			continue
		}
		g.strays[p.ID]++
		if g.strays[p.ID] >= strayRounds && moved[i] {
			movesPersistentStray = true
		}
	}
	gain := old.criterion(peers, old.variance(peers, floor)) - fresh.criterion(peers, fresh.variance(peers, floor))
	if movesPersistentStray {
		return gain > 0 // any gain is enough to move a persistent stray
	}
	return gain > Strong
}

// change compares two partitions, considering only the peers of the last round.
func (g *Grouping) change(peers []Peer, old, next assignment) (c Change) {
	wasGrouped := func(i int) bool {
		_, known := g.of[peers[i].ID]
		return known
	}
	if old == nil || old.same(next, wasGrouped) {
		return Change{}
	}
	c.Regrouped = true
	for i, moved := range movedBetween(old, next) {
		if _, known := g.of[peers[i].ID]; known && moved {
			c.Moved = append(c.Moved, peers[i].ID)
		}
	}
	return c
}

// remember stores the partition for the next round, and forgets the peers that are not in it.
func (g *Grouping) remember(peers []Peer, a assignment) {
	strays := g.strays
	clear(g.of)
	g.strays = map[pki.ID]int{}
	g.groups = a.groups()
	for i, p := range peers {
		g.of[p.ID] = a[i]
		if n := strays[p.ID]; n > 0 {
			g.strays[p.ID] = n
		}
	}
}

// assemble builds the groups from the partition, and adds the peers that have too few samples.
func assemble(peers, established []Peer, a assignment) []Group {
	groups := make([]Group, a.groups())
	means := a.meanLogs(established, len(groups))
	sizes := make([]int, len(groups))
	for _, group := range a {
		sizes[group]++
	}
	for group, size := range sizes {
		groups[group].Members = make([]Peer, 0, size)
	}

	for i, p := range established { // already sorted nearest first
		groups[a[i]].Members = append(groups[a[i]].Members, p)
	}
	for _, p := range peers {
		if p.N > 0 && p.N < Enough && len(groups) > 0 { // too few samples to shape a group, so it joins the nearest
			to := &groups[nearest(means, p.log())]
			to.Members = append(to.Members, p)
		}
	}

	for i := range groups {
		if len(groups[i].Members) > sizes[i] { // the added peers are out of order
			slices.SortFunc(groups[i].Members, nearer)
		}
		var sum time.Duration
		for _, p := range groups[i].Members {
			sum += p.RTT
		}
		groups[i].Label = sum / time.Duration(len(groups[i].Members))
	}

	slices.Reverse(groups) // farthest first
	return groups
}
