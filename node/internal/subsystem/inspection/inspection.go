// Package inspection lets members see each other's state. It examines this node for the surveys of g2g doctor --all.
//
// It must change nothing on behalf of another member, and must not import another subsystem.
package inspection

import (
	"context"
	"time"

	"github.com/g2g-net/g2g/node/internal/core/driver"
	"github.com/g2g-net/g2g/node/internal/core/report"
	"github.com/g2g-net/g2g/node/internal/query/lookup"
	"github.com/g2g-net/g2g/node/store"
)

// Config lists what an Inspection needs.
type Config struct {
	Dir  *store.Dir
	Loop *driver.Loop

	LocalPicture func(context.Context) (report.Picture, error)
	FindingKinds func(report.Picture) []string
}

// An Inspection is safe for concurrent use.
type Inspection struct {
	Config
	probe diskProbe

	examining   chan struct{} // holds a value while a call uses the next two fields
	examination lookup.Examination
	examinedAt  time.Time
}

// New returns an Inspection. It starts no goroutines.
func New(cfg Config) *Inspection {
	return &Inspection{Config: cfg, examining: make(chan struct{}, 1)}
}
