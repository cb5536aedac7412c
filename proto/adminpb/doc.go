// Package adminpb holds the messages and gRPC stubs of the admin API, which inspects and controls
// a running node through the Unix socket admin.sock in its data directory. See docs/reference/api.md for
// examples and docs/reference/glossary.md for terms.
//
// The package must hold only code that proto/generate.sh generates from admin.proto. The server is
// in node/internal/admin.
package adminpb
