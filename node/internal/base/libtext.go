package base

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// This file recognizes the errors that libraries and the operating system report only as text. It is the one place to
// review when a dependency rewords an error. It must hold none of g2g's own phrases; package reason does.

// DialError returns the message of a gRPC error for display, without gRPC's words before a failed dial.
func DialError(err error) string {
	text := status.Convert(err).Message()
	if _, cause, ok := strings.Cut(text, "Error while dialing: "); ok {
		return strings.TrimSuffix(cause, "\"")
	}
	return text
}

// PlainError returns the text of a call's error without gRPC's prefixes and quoting.
func PlainError(err error) string {
	text := status.Convert(err).Message()
	if _, quoted, ok := strings.Cut(text, "desc = "); ok {
		if inner, err := strconv.Unquote(quoted); err == nil {
			text = inner
		}
	}
	return strings.TrimPrefix(text, "transport: ")
}

var streamRefusals = []string{
	"stream terminated by RST_STREAM with error code: REFUSED_STREAM",
	"the stream is rejected because server is draining the connection",
	"the connection is draining",
}

// StreamRefused reports whether err is gRPC's error for a stream that the other end did not process.
func StreamRefused(err error) bool {
	s := status.Convert(err)
	return s.Code() == codes.Unavailable && slices.Contains(streamRefusals, s.Message())
}

// StreamReset reports whether err is gRPC's error for a stream that the other end has reset.
func StreamReset(err error) bool {
	s := status.Convert(err)
	return s.Code() == codes.Internal && strings.Contains(s.Message(), "RST_STREAM")
}

// MessageTooLarge reports whether err is gRPC's error for a message above a size limit.
func MessageTooLarge(err error) bool {
	s := status.Convert(err)
	return s.Code() == codes.ResourceExhausted && strings.HasPrefix(s.Message(), "grpc: ") &&
		strings.Contains(s.Message(), "larger than max")
}

// TLSAlert reports whether err mentions a TLS alert from the other end.
func TLSAlert(err error) bool { return strings.Contains(err.Error(), "remote error: tls:") }

// CertificateRequired reports whether err, which may be nil, is the TLS alert that demands a client certificate.
func CertificateRequired(err error) bool {
	return err != nil && strings.Contains(err.Error(), "certificate required")
}

var dnsError = regexp.MustCompile(`(^|: )lookup [\w.-]+( on \S+)?: `)

// DNSFailure reports whether text is that of a net.DNSError, alone or as the cause of another error.
func DNSFailure(text string) bool { return dnsError.MatchString(text) }

// HasErrnoText reports whether err has kept the text of a system error, as gRPC's errors do.
func HasErrnoText(err error, target syscall.Errno) bool {
	return strings.Contains(err.Error(), target.Error())
}

// EndsWithErrno reports whether err ends with the text of a system error, which bbolt does not always wrap.
func EndsWithErrno(err error, target syscall.Errno) bool {
	return strings.HasSuffix(err.Error(), target.Error())
}

// DatabaseTruncated reports whether err is bbolt's error for a file that is shorter than its first pages.
func DatabaseTruncated(err error) bool { return strings.HasPrefix(err.Error(), "file size too small") }

// SOCKSLoginFailed reports whether an error of x/net's SOCKS client, without its addresses, asks for other credentials.
func SOCKSLoginFailed(err error) bool {
	return err.Error() == "username/password authentication failed" || err.Error() == "no acceptable authentication methods"
}

// TOMLMessage returns the text of an error of the TOML parser without the parser's prefix.
func TOMLMessage(err error) string { return strings.TrimPrefix(err.Error(), "toml: ") }

// RenameTOMLByte replaces the TOML parser's name for a byte in a message, and reports whether the message has it.
func RenameTOMLByte(message string, b byte, name string) (string, bool) {
	wrong := fmt.Sprintf("%#U", b)
	return strings.Replace(message, wrong, name, 1), strings.Contains(message, wrong)
}
