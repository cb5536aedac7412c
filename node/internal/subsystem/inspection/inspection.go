// Package inspection lets members see each other's state. It examines this node for the surveys of g2g doctor --all, serves
// the read-only part of the admin API to the members that hold [Role], and makes those calls for --on.
//
// It passes requests and replies on as bytes, and package admin decides what they may contain. It must change nothing on
// behalf of another member, and must not import another subsystem.
package inspection

import (
	"context"
	"time"

	"github.com/g2g-net/g2g/node/internal/base/panics"
	"github.com/g2g-net/g2g/node/internal/core/driver"
	"github.com/g2g-net/g2g/node/internal/core/eventlog"
	"github.com/g2g-net/g2g/node/internal/core/lifecycle"
	"github.com/g2g-net/g2g/node/internal/core/membership"
	"github.com/g2g-net/g2g/node/internal/core/report"
	"github.com/g2g-net/g2g/node/internal/lookup"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

// Role lets a member inspect every other.
const Role = "g2g.inspect"

// Config lists what an Inspection needs.
type Config struct {
	Dir    *store.Dir
	Loop   *driver.Loop
	Life   *lifecycle.Life
	Self   *membership.Self
	Events *eventlog.Log
	Panics *panics.Recoverer

	LocalPicture func(context.Context) (report.Picture, error)
	FindingKinds func(report.Picture) []string

	// Answer runs a read-only method of the admin API. It is nil if the node has none.
	Answer report.Answerer

	Resolve      func(ctx context.Context, peer string) (pki.ID, error) // a server-mode member, or this node
	AddressesOf  func(context.Context, pki.ID) []string
	NameOf       func(pki.ID) string
	RolesCommand func(member pki.Chain, role string) string // see proxy.ForwardsConfig
}

// An Inspection is safe for concurrent use.
type Inspection struct {
	Config
	probe   diskProbe
	streams streamLimit

	examining   chan struct{} // holds a value while a call uses the next two fields
	examination lookup.Examination
	examinedAt  time.Time
}

// New returns an Inspection. It starts no goroutines.
func New(cfg Config) *Inspection {
	return &Inspection{Config: cfg, streams: streamLimit{byCaller: map[pki.ID]int{}}, examining: make(chan struct{}, 1)}
}
