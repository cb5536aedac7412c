package tui

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

// A page is the view between the summary line and the footer.
type page int

const (
	overviewPage page = iota
	peerPage
	eventsPage
	servicesPage
	tokensPage
)

// isList reports whether the page lists services or tokens.
func (p page) isList() bool { return p == servicesPage || p == tokensPage }

// A scene holds everything that a screen is drawn from. Drawing does not modify it.
type scene struct {
	snap     *snapshot // nil until the first arrives
	past     *history
	events   []*adminpb.Event // oldest first
	tokens   tokensMsg
	why      whyMsg // for the peer page
	link     link
	now      time.Time // the displayed time, in the display's time zone
	renderer *renderer
	ui       ui
	w, h     int
}

// A link is the state of the connection to the node.
type link struct {
	name      string    // the node's data directory, or the name of a recording
	replay    bool      // snapshots come from a recording
	ended     bool      // the recording has ended
	updatedAt time.Time // when the last snapshot arrived, by the dashboard's clock
	down      string    // why there is no connection; empty while there is one
	attempt   int       // number of the next attempt
	retryAt   time.Time // time of the next attempt

	on *Viewpoint // the member that is shown; nil for the local node
}

// ui holds the user's choices.
type ui struct {
	page      page
	helpPage  int    // the open help page, from 1; 0 for none
	cursor    string // ID of the selected peer
	top       int    // first row of the table that is shown
	sort      sortKey
	backward  bool
	filter    peerFilter
	search    string // filter of the services or tokens view
	service   string // name of the selected service
	token     string // ID of the selected token
	dialog    *dialog
	hidden    [columnKinds]bool
	zoom      panelKind
	chartZoom int            // zoom level of the charts, as an index into spans
	hideInfo  bool           // show only events that are warnings or errors
	eventKind string         // show only events of this kind; empty for all
	event     *adminpb.Event // the selected event; nil for the newest
	held      []string       // IDs of the peers, in the order that the rows keep while the cursor moves
	heldUntil time.Time      // when held stops fixing the order of the rows
	pausedAt  time.Time      // when the screen was paused; zero if it is not
	waiting   int            // snapshots received while paused
	rewound   time.Duration  // how far the screen is rewound; 0 if it is not
	note      string
	noteBad   bool
	prompt    *prompt
	choosing  bool // the column chooser is open
	choice    int  // the selected row of the column chooser
	keys      keyMap
	briefs    []string      // footer labels of the demo's controls
	hint      string        // see Options.Try
	actions   bool          // actions on the node are allowed
	interval  time.Duration // minimum time between snapshots
}

// A snapshot is an admin API snapshot with the indexes and summaries that views need.
type snapshot struct {
	*adminpb.Snapshot
	byID     map[string]*adminpb.Peer
	alive    int              // number of alive peers in server mode
	groups   []*adminpb.Group // empty until the node has grouped its peers
	lanes    []lane
	laneOf   map[string]int // by the peer's ID
	lost     health.Loss
	alerts   []*adminpb.Finding // shown in the banner
	expiries []certExpiry

	services      []*service
	relays        []*relayUse
	hasData       bool                    // samples are in use, so the views compare them
	byHash        bool                    // see comparesHashes
	outliers      []*adminpb.Peer         // see outliersOf
	hasRoles      bool                    // roles are in use, so the views show them
	mixedReleases bool                    // a peer's release differs from the node's, so the table shows them
	provisional   bool                    // the latency groups are likely to change
	previousStats []*adminpb.ServiceStats // of the previous snapshot
	sincePrevious time.Duration           // 0 if there is no previous snapshot
}

func newSnapshot(s *adminpb.Snapshot) *snapshot {
	snap := &snapshot{Snapshot: s, byID: make(map[string]*adminpb.Peer, len(s.GetPeers()))}
	for _, peer := range s.GetPeers() {
		snap.byID[peer.GetId()] = peer
		if peer.GetMode() != "client" && peer.GetState() == "alive" {
			snap.alive++
		}
	}
	snap.groups = groupsOf(s)
	snap.lanes, snap.laneOf = lanesOf(s, snap.groups)
	snap.lost = health.LossOf(s)
	snap.expiries = expiriesOf(s)
	snap.services = servicesOf(snap)
	snap.relays = relaysOf(s)
	snap.hasRoles = hasRoles(s)
	snap.mixedReleases = mixedReleases(s)
	snap.hasData = hasData(s)
	snap.byHash = comparesHashes(s)
	snap.outliers = outliersOf(snap)
	// Alerts depend on the loss and the services, so they come after both.
	snap.alerts = alertsOf(snap)
	// The groups are also provisional if groupsOf has discarded the node's single initial group.
	snap.provisional = health.ProvisionalGroups(s) || len(snap.groups) < len(s.GetSelf().GetGroups())
	return snap
}

func mixedReleases(s *adminpb.Snapshot) bool {
	own := health.WithoutCommit(s.GetSelf().GetRelease())
	return slices.ContainsFunc(s.GetPeers(), func(p *adminpb.Peer) bool { return p.GetRelease() != own })
}

// slot returns the history slot of the snapshot.
func (s *scene) slot() int64 {
	if s.snap == nil {
		return 0
	}
	return slotOf(s.snap.GetTimeMs())
}

// staleAfter returns how old the snapshot may be before the node counts as silent.
func (s *scene) staleAfter() time.Duration { return max(10*time.Second, 3*s.ui.interval) }

// stale reports whether the screen is out of date.
func (s *scene) stale() bool {
	if s.snap == nil || s.link.replay {
		return false
	}
	return s.link.down != "" || s.now.Sub(s.link.updatedAt) > s.staleAfter()
}

// A mark is the glyph, word and color that represent a peer's state.
type mark struct {
	glyph string
	word  string
	brief string // of at most four letters
	style style
	rank  int
}

// The ranks of peer states. Lower ranks need more attention.
const (
	rankDead = iota
	rankLate
	rankUnreachable
	rankAlive
	rankEvicted
	rankLeft // also for unknown states
)

func markOf(p *adminpb.Peer) mark {
	switch p.GetState() {
	case "alive":
		if p.GetUnreachable() {
			return mark{"◐", "no link", "link", warn, rankUnreachable}
		}
		return mark{"●", "alive", "ok", good, rankAlive}
	case "late":
		return mark{"▲", "late", "late", warn, rankLate}
	case "dead":
		if p.GetVerdict().GetResumed() {
			return mark{"✗", "held", "held", bad, rankDead}
		}
		return mark{"✗", cmp.Or(p.GetReason(), "dead"), "dead", bad, rankDead}
	case "left":
		return mark{"○", "left", "left", dim, rankLeft}
	case "evicted":
		return mark{"⊘", "evicted", "evic", bad, rankEvicted}
	}
	return mark{"?", p.GetState(), "?", dim, rankLeft}
}

// stateRank ranks a peer by its state. Lower ranks need more attention.
func stateRank(p *adminpb.Peer) int { return markOf(p).rank }

// gone reports whether a peer has left or was evicted.
func gone(p *adminpb.Peer) bool { return p.GetState() == "left" || p.GetState() == "evicted" }

// running reports whether a peer is alive or late.
func running(p *adminpb.Peer) bool { return p.GetState() == "alive" || p.GetState() == "late" }

// argument returns what to call a peer in a command: its name, or its ID if that name is not unique.
func (p *snapshot) argument(peer *adminpb.Peer) string {
	namesake := func(other *adminpb.Peer) bool { return other != peer && other.GetName() == peer.GetName() }
	if slices.ContainsFunc(p.GetPeers(), namesake) {
		return peer.GetId()
	}
	return name(peer)
}

// name returns a peer's name, or its short ID if it has none.
func name(p *adminpb.Peer) string { return cmp.Or(p.GetName(), short(p.GetId())) }

// named returns the name for an ID, or the short ID if the snapshot has no such node.
func (p *snapshot) named(id string) string {
	if peer, ok := p.byID[id]; ok {
		return name(peer)
	}
	if id != "" && id == p.GetSelf().GetId() && p.GetSelf().GetName() != "" {
		return p.GetSelf().GetName()
	}
	return short(id)
}

// highest returns the server-mode peer with the highest value, among those that have not left and were not
// evicted. It returns nil if all their values are NaN.
func (p *snapshot) highest(value func(*adminpb.Peer) float64) (best *adminpb.Peer) {
	for _, peer := range p.GetPeers() {
		if v := value(peer); peer.GetMode() != "client" && !gone(peer) && !math.IsNaN(v) && (best == nil || v > value(best)) {
			best = peer
		}
	}
	return best
}

// clock formats a time in Unix milliseconds in the display's time zone.
func (s *scene) clock(ms int64, layout string) string {
	if ms == 0 {
		return "-"
	}
	return time.UnixMilli(ms).In(s.now.Location()).Format(layout)
}
