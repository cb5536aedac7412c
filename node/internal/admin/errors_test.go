package admin

import (
	"errors"
	"fmt"
	"testing"

	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/grpcx"
	"github.com/g2g-net/g2g/proto/reason"
)

// A reworded error hides the text of its cause.
type reworded struct{ cause error }

func (reworded) Error() string   { return "reworded" }
func (e reworded) Unwrap() error { return e.cause }

func TestStatusCarriesReasons(t *testing.T) {
	for _, sent := range requestReasons {
		local := reworded{errors.Join(reason.NAT64, sent)}
		for _, err := range []error{local, statusOf(local), fmt.Errorf("join: %w", statusOf(errors.Join(core.ErrUnreachable, local)))} {
			for _, code := range requestReasons {
				if got, want := core.HasReason(err, code), code == sent || code == reason.NAT64; got != want {
					t.Errorf("%T with %s: nodeerr.HasReason(%s) = %t, want %t", err, string(sent), string(code), got, want)
				}
			}
			if grpcx.IsNotMember(err) {
				t.Errorf("%s looks like a membership refusal", string(sent))
			}
		}
	}
}
