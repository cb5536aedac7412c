package e2e

import (
	"io"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
)

// A load balancer connects all day and says nothing, or what no node understands. The log has no line for it.
func TestHealthChecksLeaveTheLogAlone(t *testing.T) {
	parallel(t)
	s := newSite(t, "a")
	s.found()
	s.start()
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
				_, _ = io.ReadAll(conn) // whatever it says
			}
			_ = conn.Close()
		}
	}
	s.run("cert", "rotate")
	s.end(syscall.SIGINT)
	log, err := os.ReadFile(s.log)
	if err != nil || strings.Count(string(log), "\n") > 10 {
		t.Errorf("%v, %s", err, log)
	}
}
