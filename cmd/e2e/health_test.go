package e2e

import (
	"io"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
)

// A load balancer's health checks connect constantly, and send nothing or a foreign protocol. They must not fill the log.
func TestHealthChecksAreNotLogged(t *testing.T) {
	parallel(t)
	s := newSite(t, "a")
	s.found()
	s.start()
	// Each port gets 90 checks, which in turn close at once, reset the connection, or send HTTP. One log line for each would
	// far exceed the limit of 10 below.
	for i := range 90 {
		for _, port := range []string{"gossip", "register"} {
			conn, err := net.Dial("tcp", s.ready[port])
			if err != nil {
				t.Fatal(err)
			}
			switch i % 3 {
			case 1:
				_ = conn.(*net.TCPConn).SetLinger(0) // a reset
			case 2:
				_, _ = io.WriteString(conn, "GET /health HTTP/1.1\r\nHost: a\r\n\r\n")
				_, _ = io.ReadAll(conn) // the reply does not matter
			}
			_ = conn.Close()
		}
	}
	s.run("cert", "rotate")
	s.end(syscall.SIGINT)
	log, err := os.ReadFile(s.log)
	if err != nil || strings.Count(string(log), "\n") > 10 {
		t.Errorf("want a log of at most 10 lines, got (%v):\n%s", err, log)
	}
}
