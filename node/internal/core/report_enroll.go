package core

import (
	"net"
	"slices"
	"strings"
	"time"

	"github.com/g2g-net/g2g/pki"
)

// Joined is the result of a successful join.
type Joined struct {
	Network   pki.NetworkID // the network that the node joined
	Acceptor  pki.ID        // the member that handled the registration
	Nominator pki.ID        // the issuer of the token
	Mode      pki.Mode      // the mode that the token granted
	Depth     int           // length of this node's admission chain
	Warning   string        // why the acceptor could not connect back; empty on success
	Observed  string        // this node's address as seen by the acceptor
	Advice    string        // what else may keep this node from connecting; usually empty
}

// Founded describes a newly created network and its first node.
type Founded struct {
	ID          string
	Network     string
	Name        string
	Files       []string
	ServerToken string // empty if the registration address is unknown until the node runs
	ClientToken string
	TokenLife   time.Duration
}

// Rotated is the result of a certificate rotation.
type Rotated struct {
	Certificate pki.CertificateClaims // the new certificate
	MinEpoch    uint64                // lowest epoch that peers still accept; set only when revoking
	Redialled   int                   // peers reconnected with the new certificate before revoking
}

// RegisterAddresses returns the registration addresses for the tokens of a node. Its ports are bound to
// gossip and register, and it advertises the given gossip addresses. Configured says whether those come
// from gossip.advertise.
//
// Usually, the result is each advertised host with the registration port. If the two ports are the same,
// it is the advertised addresses themselves, whose ports differ behind port forwarding. If the registration
// port is bound to a host of its own, the result has that address, and has the advertised hosts only if
// they are configured, as they are behind NAT.
func RegisterAddresses(advertised []string, configured bool, gossip, register string) (out []string) {
	if gossip == register {
		return slices.Clone(advertised[:min(len(advertised), pki.MaxTokenAddresses)])
	}

	registerHost, port, err := net.SplitHostPort(register)
	if err != nil {
		return nil
	}

	gossipHost, _, _ := net.SplitHostPort(gossip)
	hasOwnHost := registerHost != gossipHost && registerHost != "" && !net.ParseIP(registerHost).IsUnspecified()
	if hasOwnHost {
		if !configured {
			advertised = nil
		}
		advertised = append(slices.Clone(advertised[:min(len(advertised), pki.MaxTokenAddresses-1)]), register)
	}

	for _, a := range advertised {
		host, _, err := net.SplitHostPort(a)
		host, _, _ = strings.Cut(host, "%") // a zone means nothing on another machine
		address := net.JoinHostPort(host, port)
		if err == nil && !slices.Contains(out, address) && len(out) < pki.MaxTokenAddresses {
			out = append(out, address)
		}
	}
	return out
}
