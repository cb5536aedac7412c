package admin

import "regexp"

// DNSAdvice is the advice for a [DNSFailure].
const DNSAdvice = "check that this machine's DNS servers answer, and that the host name has a DNS record"

// dnsError matches the text of a net.DNSError, alone or as the cause of another error.
var dnsError = regexp.MustCompile(`(^|: )lookup [\w.-]+( on \S+)?: `)

// DNSFailure reports whether the error with the given text is a failure to resolve a host name. It
// takes text because gRPC keeps nothing else of the error from a dial.
func DNSFailure(text string) bool { return dnsError.MatchString(text) }
