package inflight

import (
	"cmp"
	"regexp"
	"strings"

	"google.golang.org/grpc/codes"
)

// Callers choose the names of methods, so every count has a limit, and only names that are safe to display are kept.
// The counts do not influence how calls are balanced.
//
// The balancer counts only the errors that suggest a broken provider, because wrong requests would otherwise move
// the load. An operator needs all of them.

// OtherMethods stands for the methods that are not counted by name.
const OtherMethods = "other"

// MaxMethodName limits the length of a method's name, in bytes.
const MaxMethodName = 200

// StatusCodes is the number of status codes.
const StatusCodes = int(codes.Unauthenticated) + 1

// A MethodCount is the number of calls to one method that ended with one status code.
type MethodCount struct {
	Method string // as in "/pkg.Service/Method", or OtherMethods; empty for tunnels
	Code   codes.Code
	Calls  uint64
}

func byMethodAndCode(a, b MethodCount) int {
	return cmp.Or(strings.Compare(a.Method, b.Method), cmp.Compare(a.Code, b.Code))
}

// KnownCode returns code, or UNKNOWN if gRPC does not define it. A backend can send any number.
func KnownCode(code codes.Code) codes.Code {
	if code > codes.Unauthenticated {
		return codes.Unknown
	}
	return code
}

// IsError reports whether a call that ended with code has an error. A cancellation is how callers end streams.
func IsError(code codes.Code) bool { return code != codes.OK && code != codes.Canceled }

var methodName = regexp.MustCompile(`^/[\w.-]+/[\w.-]+$`)

// isPlain reports whether a method's name is short, and has only characters that no log, terminal or metric interprets.
func isPlain(method string) bool {
	return len(method) <= MaxMethodName && methodName.MatchString(method)
}
