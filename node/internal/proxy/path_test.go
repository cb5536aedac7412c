package proxy

import (
	"net/url"
	"path"
	"regexp"
	"strings"
	"testing"
)

// applicationPath is the grammar of a call to an application, written without the parser's functions.
var applicationPath = regexp.MustCompile(`^/[^/]+/[A-Za-z_]\w*(\.[A-Za-z_]\w*)*/[^/.][^/]*$`)

// FuzzParsePath checks that whatever a backend can get is a plain path of two parts, in the package that the path
// names. Dot segments, escapes, separators and control characters are refused, because a backend could parse them
// differently.
func FuzzParsePath(f *testing.F) {
	for _, seed := range []string{
		"/a.B/Say", "/a.B/g2g.Tunnel", "/app/a.B/Say", "/app/g2g/Tunnel", "/app/g2g/Check", "/app/g2g/Other", "/app/g2g.Gossip/Ping",
		"/app/../Say", "/app//Say", "/app/a.B/..", "/app/%2e%2e/Say", "/app/a.B/c/Say", "//a.B/Say", "app/a.B/Say", "/app", "/", "",
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		p := parsePath(text)
		switch {
		case p == callPath{}:
		case p.tunnel:
			if text != tunnelMethod(p.route, p.application) || p.method != "" {
				t.Errorf("%q reads as the tunnel %+v", text, p)
			}
		case p.check:
			if text != checkMethod(p.route, true) || p.method != "" {
				t.Errorf("%q reads as the test %+v", text, p)
			}
		case !p.application:
			if p.method != text || strings.Count(text, "/") != 2 || !strings.HasPrefix(text, "/"+p.route+"/") {
				t.Errorf("%q reads as the call %+v", text, p)
			}
		default:
			reserved := strings.HasPrefix(p.method, "/g2g/") || strings.HasPrefix(p.method, "/g2g.")
			if text != "/"+p.route+p.method || !applicationPath.MatchString(text) || reserved {
				t.Errorf("%q reads as the call %+v", text, p)
			}
			if resolved, err := url.ParseRequestURI(p.method); err != nil || path.Clean(resolved.Path) != p.method {
				t.Errorf("a backend could take %q for %v: %v", p.method, resolved, err)
			}
		}
	})
}
