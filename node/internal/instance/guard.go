package instance

import (
	"context"
	"errors"
	"net"
	"net/netip"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/replication"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/pki"
)

// guarded returns a copy of o in which a panic in one of the program's callbacks becomes the error of that call. It also
// returns the recoverer that catches these panics and logs their stacks.
func (o Options) guarded() (Options, *base.Recoverer) {
	caught := base.NewRecoverer(o.Log)
	o.Log = caught.Log

	if listen := o.Listen; listen != nil {
		o.Listen = func(network, address string) (l net.Listener, err error) {
			defer caught.Catch("Options.Listen", &err)
			switch l, err = listen(network, address); {
			case err != nil:
				return nil, err
			case l == nil:
				return nil, errors.New("Options.Listen returned a nil listener")
			}
			return listener{l, caught}, nil
		}
	}

	if dial := o.Dial; dial != nil {
		o.Dial = func(ctx context.Context, address string) (c net.Conn, err error) {
			defer caught.Catch("Options.Dial", &err)
			c, err = dial(ctx, address)
			return guardConn(c, err, caught)
		}
	}

	if resolve := o.Resolve; resolve != nil {
		o.Resolve = func(ctx context.Context, host string) (found []netip.Addr, err error) {
			defer caught.Catch("Options.Resolve", &err)
			return resolve(ctx, host)
		}
	}

	if stalled := o.Stalled; stalled != nil {
		o.Stalled = func() (yes bool) {
			var err error // a panic does not stall the node
			defer caught.Catch("Options.Stalled", &err)
			return stalled()
		}
	}

	if renew := o.Renew; renew != nil {
		o.Renew = func() (text string, err error) {
			defer caught.Catch("Options.Renew", &err)
			return renew()
		}
	}

	if o.Items != nil {
		o.Items = items{o.Items, caught}
	}
	return o, caught
}

// collect returns the services that the program registers.
func (o Options) collect(caught *base.Recoverer) (c *transport.Collector, err error) {
	defer caught.Catch("Options.Services", &err)
	return transport.CollectServices(transport.Program{
		Register: o.Services, Server: o.GRPCServer, Unary: o.UnaryInterceptors, Streams: o.StreamInterceptors, Stats: o.StatsHandler,
	})
}

// items recovers from panics in a program's Items.
type items struct {
	replication.Items
	caught *base.Recoverer
}

func (i items) Have(ctx context.Context, from pki.ID) (have []byte, err error) {
	defer i.caught.Catch("Items.Have", &err)
	return i.Items.Have(ctx, from)
}

func (i items) Offer(ctx context.Context, to pki.ID, have []byte, room int) (offered [][]byte, err error) {
	defer i.caught.Catch("Items.Offer", &err)
	return i.Items.Offer(ctx, to, have, room)
}

func (i items) Accept(ctx context.Context, from pki.ID, given [][]byte) (fresh int, err error) {
	defer i.caught.Catch("Items.Accept", &err)
	return i.Items.Accept(ctx, from, given)
}

func (i items) Accepted(to pki.ID, given [][]byte) {
	var err error // discarded, because the peer has already stored the items
	defer i.caught.Catch("Items.Accepted", &err)
	i.Items.Accepted(to, given)
}

// listener recovers from panics in a program's listener.
type listener struct {
	net.Listener
	caught *base.Recoverer
}

func (l listener) Accept() (c net.Conn, err error) {
	defer l.caught.Catch("listener from Options.Listen", &err)
	c, err = l.Listener.Accept()
	return guardConn(c, err, l.caught)
}

func (l listener) Close() (err error) {
	defer l.caught.Catch("listener from Options.Listen", &err)
	return l.Listener.Close()
}

// conn recovers from panics in a program's connection, which gRPC uses in its own goroutines.
type conn struct {
	net.Conn
	caught *base.Recoverer
}

// guardConn takes the results of a program's Dial or Accept, and wraps the connection to recover from its panics.
func guardConn(c net.Conn, err error, caught *base.Recoverer) (net.Conn, error) {
	if err != nil {
		return nil, err
	}
	if c == nil {
		return nil, errors.New("custom dialer or listener returned a nil connection")
	}
	return conn{c, caught}, nil
}

// Unwrap gives tunnels access to SetLinger and CloseWrite.
func (c conn) Unwrap() net.Conn { return c.Conn }

func (c conn) Read(b []byte) (n int, err error) {
	defer c.caught.Catch("connection from Options.Dial or Options.Listen", &err)
	return c.Conn.Read(b)
}

func (c conn) Write(b []byte) (n int, err error) {
	defer c.caught.Catch("connection from Options.Dial or Options.Listen", &err)
	return c.Conn.Write(b)
}

func (c conn) Close() (err error) {
	defer c.caught.Catch("connection from Options.Dial or Options.Listen", &err)
	return c.Conn.Close()
}
