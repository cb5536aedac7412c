package admin

import (
	"errors"
	"time"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// Defaults for a NominateRequest.
const (
	defaultMode = pki.Server
	defaultLife = 30 * time.Minute
	defaultUses = 1
)

// nominateRequest validates a Nominate request and fills in defaults.
func nominateRequest(pb *adminpb.NominateRequest) (gossip.NominateRequest, error) {
	fail := func(err error) (gossip.NominateRequest, error) {
		return gossip.NominateRequest{}, invalidf("nominate: %w", err)
	}

	n := pki.Nomination{Mode: defaultMode, NotAfter: int64(defaultLife / time.Second), Uses: defaultUses, Label: pb.GetLabel()}
	var err error
	if pb.GetMode() != "" {
		if n.Mode, err = pki.ParseMode(pb.GetMode()); err != nil {
			return fail(err)
		}
	}
	if pb.GetTtlS() != 0 {
		n.NotAfter = pb.GetTtlS() // relative to NotBefore, which is 0 here
	}
	if pb.GetUses() != 0 {
		n.Uses = pb.GetUses()
	}
	if pb.GetFor() != "" {
		if n.For, err = pki.ParseID(pb.GetFor()); err != nil {
			return fail(err)
		}
	}

	if pb.GetStanding() {
		if pb.GetUses() != 0 || pb.GetFor() != "" || pb.GetNoNominate() {
			return fail(errors.New("the uses, for and no-nominate options do not apply to a standing token: " +
				"any number of nodes can join with it, and none of them can issue tokens"))
		}
	} else if err := n.Check(); err != nil {
		return fail(err)
	}

	if err := checkAddresses(pb.GetAt()); err != nil {
		return fail(err)
	}
	roles, mayGrant, err := roleLists(pb.GetRoles(), pb.GetMayGrant())
	if err != nil {
		return fail(err)
	}

	return gossip.NominateRequest{
		Roles: roles, MayGrant: mayGrant,
		Mode: n.Mode, Life: time.Duration(n.NotAfter) * time.Second, Uses: n.Uses, For: n.For, Label: n.Label,
		NoNominate: pb.GetNoNominate(), Addresses: pb.GetAt(), Standing: pb.GetStanding(),
	}, nil
}

// checkAddresses returns an error unless a token can carry all of the addresses.
func checkAddresses(list []string) error {
	if len(list) > pki.MaxTokenAddresses {
		return invalidf("too many addresses: %d (limit %d)", len(list), pki.MaxTokenAddresses)
	}
	for _, a := range list {
		if err := pki.CheckAddress(a); err != nil {
			return err
		}
	}
	return nil
}

// joinRequest validates a Join request. Its error never quotes the token.
func joinRequest(pb *adminpb.JoinRequest) (pki.Token, error) {
	token, err := pki.ParseToken(pb.GetToken())
	if err != nil {
		return pki.Token{}, invalidf("join: %w", err)
	}
	if pb.GetAt() == "" {
		return token, nil
	}
	if err := pki.CheckAddress(pb.GetAt()); err != nil {
		return pki.Token{}, invalidf("join: %w", err)
	}
	return token, nil
}

// maxSince is the largest number of milliseconds that fits in a time.Duration.
const maxSince = int64(1<<63-1) / int64(time.Millisecond)

// eventsRequest validates an Events request and returns the maximum age of events, or 0 for all.
func eventsRequest(pb *adminpb.EventsRequest) (time.Duration, error) {
	if pb.GetSinceMs() < 0 {
		return 0, invalidf("events: since_ms must not be negative, got %d", pb.GetSinceMs())
	}
	return time.Duration(min(pb.GetSinceMs(), maxSince)) * time.Millisecond, nil
}

// watchRequest validates a Watch request. It returns the number of history samples to send and the
// interval between snapshots.
func watchRequest(pb *adminpb.WatchRequest) (past int, interval time.Duration, err error) {
	if pb.GetHistoryMs() < 0 || pb.GetIntervalMs() < 0 {
		return 0, 0, invalidf("watch: history_ms and interval_ms must not be negative")
	}
	past = int(min(pb.GetHistoryMs()/historyStep.Milliseconds(), HistorySize))
	interval = time.Duration(min(pb.GetIntervalMs(), maxWatchInterval.Milliseconds())) * time.Millisecond
	return past, max(interval, watchInterval), nil
}
