package restart

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/node/internal/testutil"
)

// The state passes between releases, but some of its keys are the names of Go fields. Renaming such a field would
// silently drop its value, and a node would lose its relays in an upgrade.
func TestStateKeepsItsFormat(t *testing.T) {
	id := "[" + strings.Repeat("7,", 31) + "7]" // also serves as a key
	record := `{"Key":` + id + `,"Payload":"AQI=","Seal":"AwQ="}`
	stored := `{"reach":{"configured":["a:1"],"addresses":["b:2"],"announced":[{"Address":"c:3","Throttled":true}],"offered":true,` +
		`"cut_off":` + id + `,"cut_off_name":"edge",` +
		`"failures":[{"Address":"d:4","Error":"refused"}],"partly":true},` +
		`"relays":[` + record + `],"servers":[` + record + `],"edges":[{"id":` + id + `,"epoch":3}],` +
		`"caught_up_at":"2000-01-01T00:00:00Z"}`

	var s state
	testutil.NoError(t, json.Unmarshal([]byte(stored), &s))
	var got, want any
	testutil.NoError(t, json.Unmarshal(testutil.Must(json.Marshal(s)), &got))
	testutil.NoError(t, json.Unmarshal([]byte(stored), &want))
	if !reflect.DeepEqual(got, want) {
		t.Errorf("the state does not survive a round trip:\ngot  %v\nwant %v", got, want)
	}
}
