package transport

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// Found checks that the given node is at one of [view.Paths] by completing a handshake and disconnecting.
func Found(ctx context.Context, c PoolConfig, path string, node pki.ID) error {
	creds := peerCredentials{source: c.Source, registry: c.Registry, expected: node}
	address, relayed := view.SplitPath(path)
	if relayed {
		creds.via = address
	}
	return creds.find(ctx, c.Dial, address)
}

// find dials address, completes a handshake with the expected node and disconnects. It returns a slowHandshake if the
// dial succeeded but the handshake timed out.
func (c peerCredentials) find(ctx context.Context, dial Dialer, address string) error {
	raw, err := dial(ctx, address)
	if err != nil {
		return err
	}
	defer func() { _ = raw.Close() }()
	secured, err := c.connectTLS(ctx, raw)
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, ErrHandshakeTimeout) {
		return slowHandshake{err}
	}
	if err != nil {
		return err
	}
	return secured.Conn.Close()
}

// slowHandshake is the error of a connection that was established, but whose handshake timed out.
type slowHandshake struct{ error }

func (e slowHandshake) Unwrap() error { return e.error }

// Visit dials a seed address, which many members may share, and returns the ID of the node that
// answered. That can be any server-mode member, including this node. The connection is new and
// never reconnects, so the ID stays accurate.
func Visit(ctx context.Context, c PoolConfig, address string) (*grpc.ClientConn, pki.ID, error) {
	ctx, cancel := context.WithTimeout(ctx, helloTimeout)
	defer cancel()
	raw, err := c.Dial(ctx, address)
	if err != nil {
		return nil, pki.ID{}, fmt.Errorf("connect to %s: %w: %w", address, ErrUnreachable, err)
	}
	secured, err := peerCredentials{source: c.Source, registry: c.Registry}.connectTLS(ctx, raw)
	if err != nil {
		_ = raw.Close()
		// A non-member that answers is reachable, so its error is not marked as ErrUnreachable.
		if !errors.Is(err, pki.ErrStranger) {
			err = handshakeFailure(err)
		}
		return nil, pki.ID{}, fmt.Errorf("connect to %s: %w", address, err)
	}
	client, err := singleConnClient(ctx, secured.Conn)
	if err != nil {
		_ = secured.Conn.Close()
		return nil, pki.ID{}, fmt.Errorf("connect to %s: %w", address, err)
	}
	return client, secured.entry.claims.ID, nil
}
