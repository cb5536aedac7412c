package queries

import (
	"context"
	"time"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/lookup"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

// Inspection passes requests and replies on as bytes, and package admin decides what they may contain. It must change
// nothing on behalf of another member.

// InspectRole lets a member inspect every other.
const InspectRole = "g2g.inspect"

// An Answerer runs a read-only method of the admin API, and passes each encoded reply to send. It returns when the method
// has ended, send has failed or ctx is done. Its error is a gRPC status.
type Answerer = func(ctx context.Context, method string, request []byte, send func(reply []byte) error) error

// InspectionConfig lists what an Inspection needs.
type InspectionConfig struct {
	Dir    *store.Dir
	Loop   *core.Loop
	Life   *core.Life
	Self   *core.Self
	Events *core.EventLog
	Panics *base.Recoverer

	LocalSnapshot func(context.Context) (core.Snapshot, error)
	FindingKinds  func(core.Snapshot) []string

	// Answer runs a read-only method of the admin API. It is nil if the node has none, and is set before the node runs.
	Answer Answerer

	Resolve      func(ctx context.Context, peer string) (pki.ID, error) // a server-mode member, or this node
	AddressesOf  func(context.Context, pki.ID) []string
	NameOf       func(pki.ID) string
	RolesCommand func(member pki.Chain, role string) string // see proxy.ForwardsConfig
}

// An Inspection is safe for concurrent use.
type Inspection struct {
	InspectionConfig
	probe   diskProbe
	streams streamLimit

	examining   chan struct{} // holds a value while a call uses the next two fields
	examination lookup.Examination
	examinedAt  time.Time
}

// NewInspection returns an Inspection. It starts no goroutines.
func NewInspection(cfg InspectionConfig) *Inspection {
	return &Inspection{InspectionConfig: cfg, streams: streamLimit{byCaller: map[pki.ID]int{}}, examining: make(chan struct{}, 1)}
}
