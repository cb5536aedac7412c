package proxy

import (
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/node/internal/http1"
)

// hostGrammar describes the hosts that the proxy serves, without the parser's functions.
var hostGrammar = regexp.MustCompile(`^([a-z_][a-z0-9_-]*)(?:\.([a-z0-9.-]+|g2gn1_[a-z0-9]{26,}))?\.g2g\.?$`)

// FuzzProxyRequest checks that the proxy serves a request only if its own URL names a service of the network, and that the
// destination is the one that it names. A client can invent service names, so they never become metric labels.
func FuzzProxyRequest(f *testing.F) {
	for _, host := range []string{
		"web.g2g", "Web.db-1.example.G2G.:80", "web.g2gn1_" + strings.Repeat("a", 26) + ".g2g", "web.g2gn1_a.g2g", "g2g.g2g", "web..g2g",
		"127.0.0.1:80", "[::1]:80", "[web.g2g]:80", "web.g2g@example.com", "example.com#.g2g", "web%3Fa=b.g2g", "\u212a.g2g",
	} {
		f.Add("CONNECT " + host + " HTTP/1.1\r\n\r\n")
		f.Add("GET http://" + host + "/ HTTP/1.1\r\nHost: other.g2g\r\nOrigin: http://web.g2g\r\n\r\n")
		f.Add("GET / HTTP/1.1\r\nHost: " + host + "\r\n\r\n")
	}
	f.Fuzz(func(t *testing.T, text string) {
		r, err := http1.NewReader(strings.NewReader(text)).ReadRequest(newSmallTracker().NewHeaderClaim())
		if err != nil {
			return
		}
		host, err := destinationOf(r)
		if err != nil {
			return
		}
		isASCII := !strings.ContainsFunc(r.URL.Hostname(), func(c rune) bool { return c > '~' })
		parts := hostGrammar.FindStringSubmatch(strings.ToLower(r.URL.Hostname()))
		if !isASCII || parts == nil || host != (proxyHost{parts[1], parts[2]}) || host.service == "g2g" {
			t.Fatalf("%q leads to %+v", text, host)
		}
		if r.Method != http.MethodConnect && !strings.HasPrefix(strings.ToLower(text), strings.ToLower(r.Method)+" http://") {
			t.Errorf("%q is served without an absolute URL", text)
		}
		for _, origin := range r.Origins {
			if !strings.Contains(strings.ToLower(origin), host.service+".") {
				t.Errorf("%q is served for a foreign origin", text)
			}
		}
	})
}
