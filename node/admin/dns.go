package admin

import "github.com/g2g-net/g2g/node/internal/base/libtext"

// DNSFailure reports whether the error with the given text is a failure to resolve a host name. It
// takes text because gRPC keeps nothing else of the error from a dial.
func DNSFailure(text string) bool { return libtext.DNSFailure(text) }
