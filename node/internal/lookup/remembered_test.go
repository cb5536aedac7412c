package lookup

import (
	"fmt"
	"testing"

	"github.com/g2g-net/g2g/node/internal/view"
)

func TestRememberedRecordsAreLimited(t *testing.T) {
	var r remembered
	for i := range 2 * maxRemembered {
		c := &view.MemberRecord{Name: fmt.Sprint("m", i)}
		r.put(c.Name, c)
		if r.get(c.Name) != c {
			t.Fatalf("the newest record, of %s, is not remembered", c.Name)
		}
	}
	if len(r.records) != maxRemembered {
		t.Errorf("%d records are remembered, want %d", len(r.records), maxRemembered)
	}
}
