// Package gossippb holds the messages and gRPC stubs of the protocol between g2g nodes. See
// docs/internals/protocol.md for the specification and docs/reference/glossary.md for terms.
//
// The package must hold only code that proto/generate.sh generates from gossip.proto. Its messages
// are untrusted until node/internal/wire has validated them.
package gossippb
