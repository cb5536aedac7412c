package local

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/pki"
)

// TokenView is what a token says without its secret.
type TokenView struct {
	TokenID         string     `json:"token_id"`
	Mode            string     `json:"mode"`
	NetworkPrefix   string     `json:"network_prefix"`   // what the network's ID begins with
	NominatorPrefix string     `json:"nominator_prefix"` // what the nominator's ID begins with
	NotAfter        *time.Time `json:"not_after"`
	Expired         bool       `json:"expired"` // by this machine's clock; the nominator's decides
	Addresses       []string   `json:"addresses"`
	Standing        bool       `json:"standing"` // admits any number of nodes
	Ends            *time.Time `json:"ends"`     // when the memberships by a standing token end

	network pki.Pin
}

// ParseToken decodes a token; a text that is none is refused as a member would.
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

// pinCharacters are those of a printed ID that its pin decides: six of prefix, then five bits each.
const pinCharacters = 6 + pki.PinSize*8/5

func networkPrefix(pin pki.Pin) string {
	var id pki.NetworkID
	copy(id[:], pin[:])
	return id.String()[:pinCharacters]
}

func nodePrefix(pin pki.Pin) string {
	var id pki.ID
	copy(id[:], pin[:])
	return id.String()[:pinCharacters]
}

// Fits says whether the token is for a network.
func (t TokenView) Fits(network string) bool {
	id, err := pki.ParseNetworkID(network)
	return err == nil && id.Pin() == t.network
}

// CheckAt gives a Registration address its one spelling, and refuses one that nobody could dial; none is fine.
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

// JoinToken finds a token and refuses what is none, before anybody is asked.
func JoinToken(ctx context.Context, a *cli.App, given string) (string, error) {
	text, err := a.TokenText(ctx, given)
	if err != nil {
		return "", err
	}
	if _, err := ParseToken(text); err != nil {
		if info, statErr := os.Stat(given); given != "-" && statErr == nil && !info.IsDir() {
			f := cli.Explain(err)
			f.Hint = "to read the token from that file, pass @" + given
			return "", &f
		}
		return "", err
	}
	return text, nil
}

// StartFailure is JoinFailure for a node that was to join when it started.
func StartFailure(err error) error {
	if errors.Is(err, node.ErrRefused) {
		return JoinFailure(err)
	}
	return err
}

// JoinFailure adds what a person can do about it.
func JoinFailure(err error) error {
	f := cli.Explain(err)
	if f.Hint != "" {
		return err
	}
	switch {
	case f.Code == cli.ExitUnreachable:
		f.Hint = "check that the member is running and its registration port is reachable, " +
			"or try another member with --at HOST:PORT"
	case f.Code == cli.ExitRefused:
		f.Hint = "run g2g nominate on an existing member to issue a new token"
		if strings.Contains(err.Error(), pki.ErrUniform) { // an acceptor does not tell a stranger why
			f.Hint = "check that the token's issuer is running, or " + f.Hint
		}
	case cli.HasNetwork(err):
		f.Hint = "to leave the current network permanently, stop the node and run g2g join --leave-network"
	}
	return &f
}
