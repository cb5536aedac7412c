package node

import (
	"fmt"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node/client"
	"github.com/g2g-net/g2g/node/proxy"
	"github.com/g2g-net/g2g/pki"
)

// carrier is the node as package client sees it.
type carrier struct{ *Node }

// Stopped is closed when the loop has ended.
func (c carrier) Stopped() <-chan struct{} { return c.life.stopped }

// Settled is closed when the node has been a member for settleTime.
func (c carrier) Settled() <-chan struct{} { return c.life.settled }

// Lend gives a place in the client set.
func (c carrier) Lend(peer pki.ID, addresses []string, anew func()) (client.Loan, error) {
	m, err := c.membership()
	if err != nil {
		return nil, err
	}
	loan, err := m.pool.Lend(peer, addresses, anew)
	if err != nil {
		return nil, err // a nil *Loan would be no nil Loan
	}
	return loan, nil
}

// NewClient gives a connection to the peers that serve a service: target is g2g:///pkg.Service. Calls are spread over some that are near, and go to
// farther ones when these fail (package client says exactly how); with g2g:///pkg.Service?pick=order each goes to the first of the query order. Connections are made when
// there are calls, in the node's client set, and closed after a minute without. Calls fail at once with Unavailable while no peer serves it or can be
// reached, unless grpc.WaitForReady says otherwise. This node itself is never called.
//
// The connection is the caller's, to be closed. Options come before the node's own; a service config may name retries for methods, and
// client.Policy as the policy.
func (n *Node) NewClient(target string, options ...grpc.DialOption) (*grpc.ClientConn, error) {
	if _, err := client.ServiceOf(target); err != nil {
		return nil, fmt.Errorf("new client: %w", err)
	}
	own, err := n.DialOptions()
	if err != nil {
		return nil, fmt.Errorf("new client %q: %w", target, err)
	}
	first := grpc.WithDefaultServiceConfig(client.ServiceConfig)
	return grpc.NewClient(target, append(append([]grpc.DialOption{first}, options...), own...)...)
}

// DialOptions are for programs that call grpc.NewClient themselves, with a target g2g:///pkg.Service and a service config that names
// client.Policy (client.ServiceConfig).
func (n *Node) DialOptions() ([]grpc.DialOption, error) {
	options, err := n.serviceOptions()
	if err != nil {
		return nil, err
	}
	return append(options, proxy.Again()...), nil
}

// serviceOptions are what a connection to the peers that serve a service needs.
func (n *Node) serviceOptions() ([]grpc.DialOption, error) {
	m, err := n.membership()
	if err != nil {
		return nil, err
	}
	return append(m.pool.ServiceOptions(), grpc.WithResolvers(client.NewBuilder(carrier{n}))), nil
}
