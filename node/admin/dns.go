package admin

import "github.com/g2g-net/g2g/node/internal/base/libtext"

// DNSAdvice is the advice for a [DNSFailure].
const DNSAdvice = "check that this machine's DNS servers answer, and that the host name has a DNS record"

// DNSFailure reports whether the error with the given text is a failure to resolve a host name. It
// takes text because gRPC keeps nothing else of the error from a dial.
func DNSFailure(text string) bool { return libtext.DNSFailure(text) }
