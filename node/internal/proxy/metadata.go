package proxy

import (
	"encoding/base64"
	"maps"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/inflight"
)

// Metadata keys that a node sets. A node strips every incoming key that starts with g2g-, in any
// spelling and from any sender, so a backend that finds one knows that its own node wrote it.
const (
	// PeerID holds the ID of the member at the other end of the mTLS connection. A route sets it to
	// the caller. A forward sets it to the provider, in the response headers or trailers.
	PeerID = "g2g-peer-id"
	// PeerMode holds the caller's mode, server or client.
	PeerMode = "g2g-peer-mode"
	// PeerRoles holds the caller's roles, separated by commas. It is absent if there are none.
	PeerRoles = "g2g-peer-roles"

	reservedPrefix = "g2g-"

	// completeKey tells a route that the request is one small message, which follows the headers at once.
	completeKey = reservedPrefix + "complete"
)

var completeValue = []string{"true"}

// endToEnd lists the keys reserved by gRPC that a proxy passes on. The others are hop-by-hop.
var endToEnd = []string{
	"grpc-trace-bin", "grpc-tags-bin", "grpc-previous-rpc-attempts", "grpc-retry-pushback-ms", "grpc-status-details-bin",
}

// hopByHop lists the other keys that apply to a single connection and are not passed on.
var hopByHop = []string{"content-type", "user-agent", "te", "host", "connection", "keep-alive", "proxy-connection", "transfer-encoding", "upgrade"}

// strip deletes the keys that must not pass through a node, and returns md, which is never nil.
func strip(md metadata.MD) metadata.MD {
	if md == nil {
		return metadata.MD{}
	}
	maps.DeleteFunc(md, func(key string, _ []string) bool { return !passes(key) })
	return md
}

// sizeOf returns the size of md as HTTP/2 counts it (RFC 9113, section 6.5.2).
func sizeOf(md metadata.MD) (size int) {
	for key, values := range md {
		for _, value := range values {
			n := len(value)
			if strings.HasSuffix(key, "-bin") {
				n = base64.RawStdEncoding.EncodedLen(n)
			}
			size += len(key) + n + 32 // HTTP/2 adds 32 bytes per field
		}
	}
	return size
}

func headersTooLarge(what string, size int) error {
	return status.Errorf(codes.ResourceExhausted, "the %s have %d bytes, but g2g passes on at most %d", what, size, maxHeaders)
}

// fitTrailers returns the trailers and status of a call unchanged if they can be passed on. Otherwise,
// a failed call keeps its code and the start of its message, and a successful one fails.
func fitTrailers(trailer metadata.MD, err error) (metadata.MD, error) {
	s := status.Convert(err)
	size := sizeOf(trailer)
	// The status message is sent as a trailer too.
	for _, c := range []byte(s.Message()) {
		size++
		if c < ' ' || c > '~' || c == '%' {
			size += 2 // percent-encoded
		}
	}
	if size <= maxHeaders {
		return trailer, err
	}
	maps.DeleteFunc(trailer, func(key string, _ []string) bool { return key != PeerID })
	if err == nil {
		return trailer, headersTooLarge("trailers", size)
	}
	return trailer, status.Errorf(s.Code(), "%s [g2g shortened this error: its message and trailers had %d bytes, limit %d]",
		inflight.Truncate(s.Message(), 2<<10), size, maxHeaders)
}

// passes reports whether a metadata key may pass through a node.
func passes(key string) bool {
	key = strings.ToLower(key)
	switch {
	case key == "" || key[0] == ':':
		return false
	case strings.HasPrefix(key, "grpc-"):
		return slices.Contains(endToEnd, key)
	}
	return !reserved(key) && !slices.Contains(hopByHop, key)
}

// reserved reports whether only nodes may set a key. Some programs treat _ and - alike.
func reserved(key string) bool {
	return len(key) > 3 && strings.EqualFold(key[:3], "g2g") && (key[3] == '-' || key[3] == '_')
}

// addPeerID adds the ID of the peer that may have seen a call to md, and returns md.
func addPeerID(md metadata.MD, a *inflight.Attempt) metadata.MD {
	if id := a.Peer(); !id.IsZero() && a.Handed() {
		md[PeerID] = []string{textOf(id)}
	}
	return md
}
