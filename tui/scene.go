package tui

import (
	"slices"
	"strings"
	"time"

	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

// A page is what fills the screen between the verdict and the keys.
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

// A scene is everything that a screen is drawn from. Drawing changes nothing in it.
type scene struct {
	pic    *picture // nil before the first
	past   *history
	events []*adminpb.Event // oldest first
	tokens tokensMsg
	why    whyMsg // for the peer page
	link   link
	now    time.Time // of the clock on the screen, in its zone
	look   *look
	ui     ui
	w, h   int
}

// A link is how the node is reached.
type link struct {
	name   string    // of what is watched: the node's folder, or a recording
	replay bool      // the pictures come from a recording
	ended  bool      // and it is over
	at     time.Time // when the last picture came, by the screen's clock
	down   string    // why there is no connection; empty while there is one
	try    int       // which attempt is next
	next   time.Time // and when
}

// ui is what the person at the keys has chosen.
type ui struct {
	page     page
	help     int    // which page of it, from 1; 0 for none
	cursor   string // ID of the selected peer
	top      int    // first row of the table that is shown
	sort     sortKey
	backward bool
	filter   peerFilter
	search   string // filter of the services or tokens view
	service  string // name of the selected service
	token    string // ID of the selected token
	dialog   *dialog
	hidden   [columnKinds]bool
	zoom     panelKind
	back     int  // how much of the past the charts show: an index of spans
	serious  bool // only events that are warnings or errors
	kind     string
	eventTop int // how many events the list is scrolled back
	held     []string
	until    time.Time     // until when held is the order of the rows
	paused   time.Time     // when; zero for not
	waiting  int           // pictures that came since
	ago      time.Duration // how much older what is shown is than the newest then; 0 for the newest
	note     string
	noteBad  bool
	prompt   *prompt
	choosing bool // of columns
	choice   int
	keys     keyMap
	briefs   []string // of the controls among them
	try      string
	actions  bool
	every    time.Duration
}

// A picture is a snapshot with what views look up in it.
type picture struct {
	*adminpb.Snapshot
	byID   map[string]*adminpb.Peer
	alive  int              // peers in server mode
	groups []*adminpb.Group // none while the node has not parted its peers
	lanes  []lane
	laneOf map[string]int // by the peer's ID
	lost   health.Loss
	alerts []*adminpb.Finding // shown in the banner
	far    *adminpb.Peer      // the peer in reach with the greatest latency; nil for none
	end    leafEnd            // the certificate that ends first

	services      []*service
	provisional   bool                    // the latency groups are likely to change
	previousStats []*adminpb.ServiceStats // of the previous snapshot
	sincePrevious time.Duration           // 0 if there is no previous snapshot
}

func newPicture(s *adminpb.Snapshot) *picture {
	p := &picture{Snapshot: s, byID: make(map[string]*adminpb.Peer, len(s.GetPeers()))}
	for _, peer := range s.GetPeers() {
		p.byID[peer.GetId()] = peer
		if peer.GetMode() != "client" && peer.GetState() == "alive" {
			p.alive++
		}
	}
	p.groups = groupsOf(s)
	p.lanes, p.laneOf = lanesOf(s, p.groups)
	p.lost, p.far, p.end = health.LossOf(s), p.farthest(), p.nextEnd()
	p.alerts, p.services = alertsOf(p), servicesOf(s)
	p.provisional = health.ProvisionalGroups(s) || len(p.groups) < len(s.GetSelf().GetGroups())
	return p
}

// slot is the time of the picture in the history.
func (s *scene) slot() int64 {
	if s.pic == nil {
		return 0
	}
	return slotOf(s.pic.GetTimeMs())
}

// patience is how old a picture may be before the node counts as silent.
func (s *scene) patience() time.Duration { return max(10*time.Second, 3*s.ui.every) }

// stale says whether what is shown is no longer so.
func (s *scene) stale() bool {
	if s.pic == nil || s.link.replay {
		return false
	}
	return s.link.down != "" || s.now.Sub(s.link.at) > s.patience()
}

// A mark is how a state is shown: a shape, a word and a colour that say the same.
type mark struct {
	glyph string
	word  string
	brief string // of at most four letters
	s     style
}

func markOf(p *adminpb.Peer) mark {
	switch p.GetState() {
	case "alive":
		if p.GetUnreachable() {
			return mark{"◐", "no link", "link", warn}
		}
		return mark{"●", "alive", "ok", good}
	case "late":
		return mark{"▲", "late", "late", warn}
	case "dead":
		word := "dead"
		if r := p.GetReason(); r != "" {
			word = r
		}
		return mark{"✗", word, "dead", bad}
	case "left":
		return mark{"○", "left", "left", dim}
	case "evicted":
		return mark{"⊘", "evicted", "evic", bad}
	}
	return mark{"?", p.GetState(), "?", dim}
}

// worse orders states by how much they ask for attention.
func worse(p *adminpb.Peer) int {
	switch p.GetState() {
	case "dead":
		return 0
	case "late":
		return 1
	case "alive":
		if p.GetUnreachable() {
			return 2
		}
		return 3
	case "evicted":
		return 4
	}
	return 5
}

// gone reports whether a peer has left or was evicted.
func gone(p *adminpb.Peer) bool { return p.GetState() == "left" || p.GetState() == "evicted" }

// argument returns what to call a peer in a command: its name, or its ID if that name is not unique.
func (p *picture) argument(peer *adminpb.Peer) string {
	namesake := func(other *adminpb.Peer) bool { return other != peer && other.GetName() == peer.GetName() }
	if slices.ContainsFunc(p.GetPeers(), namesake) {
		return peer.GetId()
	}
	return name(peer)
}

// name is what a peer is called; its ID where it has not said.
func name(p *adminpb.Peer) string {
	if p.GetName() != "" {
		return p.GetName()
	}
	return short(p.GetId())
}

// named is what an ID is called, as far as this picture knows.
func (p *picture) named(id string) string {
	if peer, ok := p.byID[id]; ok {
		return name(peer)
	}
	if id != "" && id == p.GetSelf().GetId() && p.GetSelf().GetName() != "" {
		return p.GetSelf().GetName()
	}
	return short(id)
}

// farthest is the peer in reach with the greatest latency, or nil.
func (p *picture) farthest() *adminpb.Peer {
	var far *adminpb.Peer
	for _, peer := range p.GetPeers() {
		if peer.GetState() != "alive" || peer.GetUnreachable() || peer.GetMode() == "client" || peer.LatencyMs == nil {
			continue
		}
		if far == nil || peer.GetLatencyMs() > far.GetLatencyMs() {
			far = peer
		}
	}
	return far
}

// clock is a moment of the node, in the zone of the screen.
func (s *scene) clock(ms int64, layout string) string {
	if ms == 0 {
		return strings.Repeat("-", min(len(layout), 1))
	}
	return time.UnixMilli(ms).In(s.now.Location()).Format(layout)
}
