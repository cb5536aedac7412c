package wire

import (
	"fmt"
	"strings"
	"time"

	"github.com/g2g-net/g2g/proto/gossippb"
)

// Limits on the findings in a diagnosis.
const (
	maxFindings    = 64
	maxFindingKind = 32 // bytes
)

// A Diagnosis summarizes what is wrong with a node. Any member may ask for it, so it has no details.
type Diagnosis struct {
	Findings           []string // their kinds, which may include those of later releases
	CertificateOverdue bool     // less than a quarter of its lifetime remains
	SawClone           bool     // it has seen two nodes with one identity in the last hour
	Clock              time.Time
}

// encodeDiagnosis converts d, which may be nil, to protobuf.
func encodeDiagnosis(d *Diagnosis) *gossippb.Diagnosis {
	if d == nil {
		return nil
	}
	return &gossippb.Diagnosis{Findings: d.Findings, CertificateOverdue: d.CertificateOverdue, SawClone: d.SawClone, TimeMs: d.Clock.UnixMilli()}
}

// parseDiagnosis validates a diagnosis. It returns nil if there is none.
func parseDiagnosis(pb *gossippb.Diagnosis) (*Diagnosis, error) {
	if pb == nil {
		return nil, nil
	}
	if n := len(pb.GetFindings()); n > maxFindings {
		return nil, fmt.Errorf("%d findings exceed the limit of %d", n, maxFindings)
	}
	for _, kind := range pb.GetFindings() {
		if kind == "" || len(kind) > maxFindingKind || strings.Trim(kind, "abcdefghijklmnopqrstuvwxyz0123456789_") != "" {
			return nil, fmt.Errorf("invalid kind of finding %.40q", kind)
		}
	}
	return &Diagnosis{
		Findings: pb.GetFindings(), CertificateOverdue: pb.GetCertificateOverdue(), SawClone: pb.GetSawClone(),
		Clock: time.UnixMilli(pb.GetTimeMs()),
	}, nil
}
