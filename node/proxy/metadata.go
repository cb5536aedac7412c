package proxy

import (
	"encoding/base64"
	"maps"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// What a node says in a call's metadata. No other key that begins with g2g- gets through a node, in whatever spelling and whoever
// sent it: so a backend that finds one knows that its own node wrote it.
const (
	// PeerID has the ID of the member at the other end of the secured connection: of the caller where a Route has brought the
	// call, of the peer that answered in the headers or trailers that a Forward brings back.
	PeerID = "g2g-peer-id"
	// PeerMode has the caller's mode, server or client.
	PeerMode = "g2g-peer-mode"

	ours = "g2g-"
)

// passing are the keys of gRPC's own that belong to the two ends of a call. The others belong to one connection.
var passing = []string{
	"grpc-trace-bin", "grpc-tags-bin", "grpc-previous-rpc-attempts", "grpc-retry-pushback-ms", "grpc-status-details-bin",
}

// ofConnection are keys that belong to one connection, beside gRPC's own. A node's own connections have their own.
var ofConnection = []string{"content-type", "user-agent", "te", "host", "connection", "keep-alive", "proxy-connection", "transfer-encoding", "upgrade"}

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
			size += len(key) + n + 32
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
	for _, c := range []byte(s.Message()) {
		if size++; c < ' ' || c > '~' || c == '%' {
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
		truncate(s.Message(), 2<<10), size, maxHeaders)
}

// truncate returns valid UTF-8 with at most about n bytes of text.
func truncate(text string, n int) string {
	if len(text) > n {
		text = text[:n] + "..."
	}
	return strings.ToValidUTF8(text, "")
}

func passes(key string) bool {
	key = strings.ToLower(key)
	switch {
	case key == "" || key[0] == ':':
		return false
	case strings.HasPrefix(key, "grpc-"):
		return slices.Contains(passing, key)
	case strings.HasPrefix(strings.ReplaceAll(key, "_", "-"), ours): // some programs take the two for one
		return false
	}
	return !slices.Contains(ofConnection, key)
}
