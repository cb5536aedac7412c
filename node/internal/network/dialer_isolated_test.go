package network

import (
	"strings"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/grpcx"
	"github.com/g2g-net/g2g/pki"
)

// Each kind of error selects its remedy. A refusal is recognized by its details, whatever its text ("reworded").
func TestRemedies(t *testing.T) {
	for err, want := range map[error]remedy{
		grpcx.RefusalStatus(codes.PermissionDenied, "reworded", &pki.Eviction{}):                            remedyEvicted,
		grpcx.RefusalStatus(codes.PermissionDenied, "reworded", &pki.Eviction{Ended: 1}):                    remedyExpired,
		pki.CertificateClaims{}.VerifyLife(time.Now()):                                                      remedyValidity,
		status.Error(codes.Unavailable, "error reading server preface: remote error: tls: bad certificate"): remedyTLSAlert,
		status.Errorf(codes.Unavailable, "read: %v", syscall.EHOSTUNREACH):                                  remedyNetwork,
		status.Errorf(codes.Unavailable, "connectex: %v", syscall.Errno(10051)):                             remedyNetwork, // WSAENETUNREACH
		status.Errorf(codes.Unavailable, "write: %v", syscall.EPIPE):                                        remedyFirewall,
	} {
		if got := remedyFor(err); got != want {
			t.Errorf("%v: got %q, want %q", err, advice[got], advice[want])
		}
	}
	// g2g doctor splits an event's detail at the semicolon before the advice.
	for r, text := range advice {
		if text == "" || strings.Contains(text, ";") {
			t.Errorf("g2g doctor cannot extract the advice for remedy %d: %q", r, text)
		}
	}
}

// The advice uses each system's own ping flag for "do not fragment", and mentions local network access only on macOS.
func TestAdviceFitsTheSystem(t *testing.T) {
	for system, flag := range map[string]string{"linux": " -M do ", "darwin": " -D ", "windows": " -f "} {
		if got := mtuCommand(system); !strings.Contains(got, flag) {
			t.Errorf("mtuCommand(%s) = %q, want the flag %q", system, got, flag)
		}
		got := localNetworkAdvice(system)
		if strings.Contains(got, "LaunchDaemon") != (system == "darwin") {
			t.Errorf("localNetworkAdvice(%s) = %q, want advice only for macOS", system, got)
		}
		if strings.Contains(got, ";") {
			t.Errorf("localNetworkAdvice(%s) has a semicolon, at which g2g doctor splits the text: %q", system, got)
		}
	}
}
