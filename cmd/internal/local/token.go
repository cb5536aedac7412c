package local

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/host"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/node/text"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/reason"
)

// TokenView holds the contents of a token, without its secret.
type TokenView struct {
	TokenID         string     `json:"token_id"`
	Mode            string     `json:"mode"`
	NetworkPrefix   string     `json:"network_prefix"`   // prefix of the network's ID
	NominatorPrefix string     `json:"nominator_prefix"` // prefix of the issuer's ID
	NotAfter        *time.Time `json:"not_after"`
	Expired         bool       `json:"expired"` // by the local clock; the issuer's clock decides
	Addresses       []string   `json:"addresses"`
	Standing        bool       `json:"standing"` // admits any number of nodes
	Ends            *time.Time `json:"ends"`     // when memberships by a standing token expire

	network pki.Pin
}

// ParseToken decodes a token. A malformed one has the same exit code as one that a member rejects.
func ParseToken(text string) (TokenView, error) {
	t, err := pki.ParseToken(text)
	if err != nil {
		return TokenView{}, cli.BadToken(err)
	}
	until := time.Unix(t.NotAfter, 0).UTC()
	view := TokenView{
		TokenID: t.ID().String(), Mode: t.Mode.String(), NotAfter: &until, Expired: !time.Now().Before(until),
		NetworkPrefix: networkPrefix(t.Network), NominatorPrefix: nodePrefix(t.Nominator), Addresses: cli.NonNil(t.Addresses),
		network: t.Network, Standing: t.Standing(),
	}
	if t.Standing() {
		view.Ends = api.AtSecond(t.Ends())
	}
	return view, nil
}

// pinCharacters is how much of a printed ID its pin determines: a prefix of six characters, then
// five bits per character.
const pinCharacters = 6 + pki.PinSize*8/5

// networkPrefix returns the start of the network ID that a pin determines.
func networkPrefix(pin pki.Pin) string {
	var id pki.NetworkID
	copy(id[:], pin[:])
	return id.String()[:pinCharacters]
}

// nodePrefix returns the start of the node ID that a pin determines.
func nodePrefix(pin pki.Pin) string {
	var id pki.ID
	copy(id[:], pin[:])
	return id.String()[:pinCharacters]
}

// Fits reports whether the token is for the network with the given ID.
func (t TokenView) Fits(network string) bool {
	id, err := pki.ParseNetworkID(network)
	return err == nil && id.Pin() == t.network
}

// CheckAt normalizes and validates a registration address. It accepts the empty string.
func CheckAt(address *string) error {
	if *address == "" {
		return nil
	}
	*address = pki.CleanAddress(*address)
	if err := pki.CheckAddress(*address); err != nil {
		return cli.WrongUsage(fmt.Sprintf("--at: %v", err), "use the form host:port, for example 192.0.2.7:7402")
	}
	return nil
}

// JoinToken reads a token and validates it locally.
func JoinToken(ctx context.Context, a *cli.App, given string) (string, error) {
	text, err := a.TokenText(ctx, given)
	if err != nil {
		return "", err
	}
	if _, err := ParseToken(text); err != nil {
		// The user may have passed the name of a token file without the @.
		if info, statErr := os.Stat(given); given != "-" && statErr == nil && !info.IsDir() {
			f := cli.Explain(err)
			f.Hint = "to read the token from that file, pass @" + given
			return "", &f
		}
		return "", err
	}
	return text, nil
}

// StartFailure is like JoinFailure, for a node that joins as it starts.
func StartFailure(err error) error {
	if errors.Is(err, node.ErrRefused) {
		return JoinFailure(err)
	}
	return err
}

// JoinFailure adds a hint to the error of a failed join.
func JoinFailure(err error) error {
	f := cli.Explain(err)
	if f.Hint != "" {
		return err
	}

	switch {
	case f.Code == cli.ExitUnreachable && host.HasReason(err, reason.Proxy):
		f.Hint = "check that the member is running; if this machine needs a proxy, check outbound.proxy " +
			"(--outbound-proxy URL or env), and that the proxy allows that port"
	case f.Code == cli.ExitUnreachable && host.HasReason(err, reason.NoIPv4) && !host.HasReason(err, reason.NAT64):
		f.Hint = "connect this machine to a network with IPv4, or with NAT64 and its DNS64 servers; " +
			"or give a running member that advertises an IPv6 address with --at [ADDRESS]:PORT"
	case f.Code == cli.ExitUnreachable && host.DNSFailure(err.Error()):
		f.Hint = host.DNSAdvice + ", or give a running member's IP address with --at HOST:PORT"
	case f.Code == cli.ExitUnreachable:
		f.Hint = "check that the member is running and its registration port is reachable, " +
			"or try another member with --at HOST:PORT"
	case host.HasReason(err, reason.OldRelease):
		f.Hint = "the token was not used; run this command again after that upgrade"
	case f.Code == cli.ExitRefused:
		f.Hint = "run g2g nominate on an existing member to issue a new token"
		if host.HasReason(err, reason.TokenRejected) { // an unauthenticated client is not given the reason
			f.Hint = "check that the token's issuer is running, or " + f.Hint
		}
	case cli.HasNetwork(err):
		f.Hint = "to leave the current network permanently, stop the node and run g2g join --leave-network" + cli.StopEndsLogins
	}
	return &f
}

// FounderKey reads the key in a file, or from standard input if file is "-".
func FounderKey(ctx context.Context, a *cli.App, file string) (*pki.Identity, error) {
	if file == "-" {
		pem, err := cli.ReadAll(ctx, text.NewReader(a.In), "founder key", maxKeyText)
		if err != nil {
			return nil, err
		}
		key, err := pki.ParseIdentity([]byte(pem))
		if err != nil {
			return nil, fmt.Errorf("read the founder key from standard input: %w", err)
		}
		return key, nil
	}
	path, err := cli.ExpandHome(file)
	if err != nil {
		return nil, err
	}
	return cli.Await(ctx, func() (*pki.Identity, error) { return store.ReadKey(path) })
}

// maxKeyText is the size limit of a key on standard input, in bytes.
const maxKeyText = 4 << 10
