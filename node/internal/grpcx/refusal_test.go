package grpcx

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/reason"
)

// The reason and detail of a refusal come from its cause, even if the message suggests another reason or a second node
// passes the refusal on.
func TestReasonDoesNotDependOnWording(t *testing.T) {
	for want, cause := range map[reason.Code]error{
		"EVICTED":            &pki.Eviction{Founder: true},
		"MEMBERSHIP_EXPIRED": &pki.Eviction{Ended: 1},
		"NOT_MEMBER":         pki.ErrStranger,
	} {
		for _, message := range []string{"reworded", "not a member of this network: evicted"} {
			received := RefusalStatus(codes.PermissionDenied, message, cause)
			relayed := RefusalStatus(codes.Unavailable, message, fmt.Errorf("ping: %w", received))
			for _, err := range []error{cause, received, relayed} {
				if code, detail := RefusalOf(err); code != want || detail != cause.Error() {
					t.Errorf("Of(%v) = %q, %q; want %q, %q", err, code, detail, want, cause)
				}
			}
		}
	}
}

// An error is no membership refusal just because its text resembles one.
func TestOtherErrorsHaveNoReason(t *testing.T) {
	local := errors.New("no peer named not a member of this network: evicted")
	for _, err := range []error{nil, local, RefusalStatus(codes.PermissionDenied, "evicted", local)} {
		if code, _ := RefusalOf(err); code != "" {
			t.Errorf("Of(%v) = %q", err, code)
		}
	}
}

// A refusal is recognized by its text if it has no details, as when gRPC reports a failed handshake.
func TestRefusalsWithoutDetails(t *testing.T) {
	const prefix = "refused /g2g.gossip.v1.Gossip/Exchange: not a member of this network: "
	for text, want := range map[string]reason.Code{
		"evicted by the founder key":                                               reason.Evicted,
		"evicted by g2gn1_bjm53xcy: membership ended":                              reason.Evicted,
		"c, which stands above it, was evicted by the founder key":                 reason.Evicted,
		"its membership ended at 2026-01-01 00:00:00 UTC, with its standing token": reason.Expired,
		"its leaf is for another network":                                          reason.NotMember,
	} {
		if code, detail := RefusalOf(status.Error(codes.PermissionDenied, prefix+text)); code != want || detail != text {
			t.Errorf("%s: got %q, %q; want %q", text, code, detail, want)
		}
	}
}

// Nodes, including those of release 0.8, search refusals for these strings. Do not reword them.
func TestRefusalsKeepTheStringsThatNodesMatch(t *testing.T) {
	byToken := pki.Revocation{Token: pki.TokenID{1}}
	for err, want := range map[error]string{
		pki.ErrStranger:                                "not a member of this network",
		&pki.Eviction{Ended: 1}:                        "its membership ended",
		&pki.Eviction{Founder: true}:                   "evicted by",
		&pki.Eviction{Above: "c"}:                      "evicted by",
		&pki.Eviction{Revocation: byToken}:             "evicted by",
		&pki.Eviction{Revocation: byToken, Above: "c"}: "evicted by",
	} {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("%q does not contain %q", err, want)
		}
	}
}
