package transport

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"

	"github.com/g2g-net/g2g/pki"
)

// Exporter returns the keying material that binds a registration to its TLS connection. Both ends
// get the same value, and no other connection does. ctx is the stream's context on either side. A
// client can use it before sending its first message.
func Exporter(ctx context.Context) (out [pki.ExporterSize]byte, err error) {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return out, errors.New("export keying material: no connection in the context")
	}
	return export(p.AuthInfo)
}

// export derives the keying material of [Exporter] from a connection's TLS state.
func export(info credentials.AuthInfo) (out [pki.ExporterSize]byte, err error) {
	t, ok := info.(credentials.TLSInfo)
	if !ok {
		return out, fmt.Errorf("export keying material: expected a TLS connection, got %T", info)
	}
	b, err := t.State.ExportKeyingMaterial(pki.ExporterLabel, nil, len(out))
	if err != nil {
		return out, fmt.Errorf("export keying material: %w", err)
	}
	copy(out[:], b)
	return out, nil
}
