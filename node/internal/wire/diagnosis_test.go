package wire

import (
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
)

// Commands print the kinds of findings that they do not know, so those must be harmless. Only a member's own record can
// have a diagnosis.
func TestDiagnosisIsValidated(t *testing.T) {
	nw := newNetwork()
	c := nw.sign(nw.server, nw.serverRecord)
	roundTrip := func(own bool, findings ...string) (sent, got *Diagnosis, err error) {
		sent = &Diagnosis{Findings: findings, CertificateOverdue: true, SawClone: true, Clock: time.UnixMilli(1_800_000_000_123)}
		r, err := ParseRecord(c.ID, c.Name, EncodeRecord(Record{MemberRecord: c, State: view.Alive, Own: own, Diagnosis: sent}, false), nil)
		return sent, r.Diagnosis, err
	}

	if sent, got, err := roundTrip(true, "disk_failing", "kind_of_2030"); err != nil || !reflect.DeepEqual(got, sent) {
		t.Errorf("got %+v, %v, want %+v", got, err, sent)
	}
	if _, got, err := roundTrip(false, "stalled"); err != nil || got != nil {
		t.Errorf("a report about another member: got %+v, %v, want no diagnosis", got, err)
	}
	for _, findings := range [][]string{{""}, {"a\x1bb"}, {"a b"}, {strings.Repeat("a", 33)}, slices.Repeat([]string{"a"}, 65)} {
		if _, _, err := roundTrip(true, findings...); err == nil {
			t.Errorf("accepted the findings %q", findings)
		}
	}
}
