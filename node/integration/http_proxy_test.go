package integration

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/proto/health"
)

// A website is an HTTP backend that answers with its name and the request's path and query.
type website struct {
	at       string
	requests atomic.Int32
}

// website starts a website, which the returned function stops.
func (nw *testNetwork) website(name string) (site *website, stop func()) {
	l, err := nw.net.Host("127.0.0.1").Listen(anyPort)
	if err != nil {
		nw.t.Fatal(err)
	}
	site = &website{at: l.Addr().String()}
	server := &http.Server{ReadHeaderTimeout: time.Hour, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		site.requests.Add(1)
		body, _ := io.ReadAll(r.Body)
		w.Header()["Content-Type"] = nil
		fmt.Fprint(w, name, " ", r.RequestURI, string(body), r.Header.Get("X-Forwarded-For"), r.Header.Get("Proxy-Authorization"))
		if r.URL.Path == "/endless" {
			_ = http.NewResponseController(w).Flush()
			<-r.Context().Done()
		}
	})}
	go func() { _ = server.Serve(l) }()
	return site, func() { _ = server.Close() }
}

// An httpFixture has a proxy on the node own, for the role web, which own and two of its peers have. Every node has a
// route named site to its own website.
type httpFixture struct {
	*testNetwork
	own, web1, web2, outsider *testNode
	sites                     map[*testNode]*website
	client                    *http.Client
}

const proxyPort = "127.0.0.1:1055" // on the in-memory network

func runHTTPProxy(t *testing.T, f func(p *httpFixture)) {
	t.Helper()
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		p := &httpFixture{testNetwork: nw, sites: map[*testNode]*website{}}
		var stops []func()
		serving := func(name string) func(*testNode) {
			return func(tn *testNode) {
				site, stop := nw.website(name)
				p.sites[tn], stops = site, append(stops, stop)
				tn.name, tn.cfg.Name = name, name
				tn.cfg.Tags = []string{"host=" + name}
				withRoute("site", config.ProtocolTCP, site.at)(tn)
			}
		}
		p.own = nw.startFounder(serving("own"), local, func(tn *testNode) {
			tn.cfg.Forwards = []config.Rule{{Service: "*", Protocol: config.ProtocolHTTPProxy, Address: proxyPort, Allow: node.Allow("role:web")}}
		})
		p.web1 = nw.joinServer(1, p.own, serving("web1.example"), withEcho, local)
		p.web2 = nw.joinServer(2, p.own, serving("web2"))
		p.outsider = nw.joinServer(3, p.own, serving("outsider"))
		for _, tn := range []*testNode{p.own, p.web1, p.web2} {
			p.own.assignRoles(tn.ID(), "web")
		}
		nw.settle()
		transport := &http.Transport{
			Proxy: http.ProxyURL(&url.URL{Host: proxyPort}),
			DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
				return nw.net.Host("127.0.0.1").Dial(ctx, address)
			},
		}
		p.client = &http.Client{Transport: transport}
		f(p)
		transport.CloseIdleConnections()
		for _, stop := range stops {
			stop()
		}
	})
}

// send writes raw bytes to the proxy, and returns the first response and what follows it.
func (p *httpFixture) send(request string) (*http.Response, *bufio.Reader, net.Conn) {
	p.t.Helper()
	conn, err := p.net.Host("127.0.0.1").Dial(p.t.Context(), proxyPort)
	if err != nil {
		p.t.Fatal(err)
	}
	go func() { _, _ = io.WriteString(conn, request) }() // the proxy may answer before it has read everything
	rest := bufio.NewReader(conn)
	method, _, _ := strings.Cut(request, " ")
	response, err := http.ReadResponse(rest, &http.Request{Method: method})
	if err != nil {
		p.t.Fatalf("%.100q: %v", request, err)
	}
	return response, rest, conn
}

// expect requests the path / of a host, both with an absolute URL and through CONNECT. It checks the status, and that the
// body contains want.
func (p *httpFixture) expect(host string, status int, want string) {
	p.t.Helper()
	check := func(how string, response *http.Response) {
		p.t.Helper()
		defer response.Body.Close()
		if body, err := io.ReadAll(response.Body); response.StatusCode != status || err != nil || !strings.Contains(string(body), want) {
			p.t.Errorf("%s %s: got %d %q, %v; want %d with %q", how, host, response.StatusCode, body, err, status, want)
		}
	}
	response, err := p.client.Get("http://" + host + "/") //nolint:bodyclose,noctx // check closes it
	if err != nil {
		p.t.Fatal(err)
	}
	check("GET", response)

	// The request inside the tunnel does not wait for the proxy's answer.
	response, rest, conn := p.send("CONNECT " + host + " HTTP/1.1\r\n\r\nGET / HTTP/1.0\r\n\r\n") //nolint:bodyclose // check closes it
	defer conn.Close()
	if response.StatusCode == http.StatusOK {
		if response, err = http.ReadResponse(rest, nil); err != nil { //nolint:bodyclose // check closes it
			p.t.Fatalf("CONNECT %s: %v", host, err)
		}
	}
	check("CONNECT", response)
}

// setForwards replaces the rules of the proxy's port, given as pairs of a service and an entry of an allow list.
func (p *httpFixture) setForwards(rules ...[2]string) {
	p.own.cfg.Forwards = nil
	for _, r := range rules {
		p.own.cfg.Forwards = append(p.own.cfg.Forwards,
			config.Rule{Service: r[0], Protocol: config.ProtocolHTTPProxy, Address: proxyPort, Allow: node.Allow(r[1])})
	}
	p.own.reload(p.own.cfg)
}

// One port reaches each allowed member by its name or ID, and counts every request under its one rule.
func TestHTTPProxyReachesMembers(t *testing.T) {
	runHTTPProxy(t, func(p *httpFixture) {
		id := p.web2.ID().String()
		hosts := map[string]string{
			"site.g2g": "own", "site.own.g2g:80": "own", "site.web1.example.g2g": "web1.example", "SITE.Web2.G2G.:8443": "web2",
			"site." + id[:32] + ".g2g": "web2", "site." + id + ".g2g": "web2",
		}
		for host, name := range hosts {
			p.expect(host, http.StatusOK, name+" /")
		}
		p.settle()
		for _, s := range p.own.adminSnapshot().ServiceStats {
			isProxy := s.Service == "*" && int(s.Calls) == 2*len(hosts)
			if s.Running > 0 || (s.Side == inflight.Client && !isProxy) {
				t.Errorf("got the statistics %+v, want %d finished calls of the rule *", s, 2*len(hosts))
			}
		}

		// The backend gets the request as it was, and the client the response.
		response, _, conn := p.send("POST http://site.web2.g2g/a%2Fb/../c?x=1;y=%zz HTTP/1.1\r\nHost: site.outsider.g2g\r\nOrigin: http://site.web2.g2g:81\r\n" +
			"X-Forwarded-For: ,client\r\nProxy-Authorization: secret\r\nContent-Length: 5\r\n\r\n,body")
		defer conn.Close()
		defer response.Body.Close()
		if body, _ := io.ReadAll(response.Body); string(body) != "web2 /a%2Fb/../c?x=1;y=%zz,body,client" || response.Header["Content-Type"] != nil {
			t.Errorf("got %q with the headers %v", body, response.Header)
		}

		// The path is tested through the rule for every service, although the node has a route of its own.
		p.own.expectChecks("site", "", "", "", health.CauseExcluded)

		// A member is reached at once after its restart.
		p.web2.stop()
		p.expect("site.web2.g2g", http.StatusBadGateway, "")
		p.web2.start()
		p.waitFor(time.Minute, "the member is back", func() bool { return len(p.own.Serving("site")) == 3 })
		p.expect("site.web2.g2g", http.StatusOK, "web2")
	})
}

// A request that the proxy must not serve gets its status, and reaches no backend. That includes requests for internet
// hosts, IP addresses and the node's own services. A web page could reach the port directly, as through DNS rebinding,
// so the proxy accepts only CONNECT and absolute URLs, which a browser sends only to its configured proxy. Against
// pages in a browser that does use the proxy, it refuses a request whose Origin names another host.
func TestHTTPProxyRefuses(t *testing.T) {
	runHTTPProxy(t, func(p *httpFixture) {
		withRoute("app", config.ProtocolGRPCApp, p.sites[p.web1].at)(p.web1)
		withRoute("plain", config.ProtocolGRPC, p.sites[p.web1].at)(p.web1)
		withRoute("secret", config.ProtocolTCP, p.sites[p.web1].at)(p.web1)
		for i := range p.web1.cfg.Routes {
			p.web1.cfg.Routes[i].NoHealthCheck = true
		}
		p.web1.cfg.Routes[3].Allow = node.Allow("role:admin")
		p.web1.reload(p.web1.cfg)
		withRoute("outside", config.ProtocolTCP, p.sites[p.outsider].at)(p.outsider)
		p.outsider.reload(p.outsider.cfg)
		p.settle()
		for status, hosts := range map[int][]string{
			http.StatusForbidden: {
				p.sites[p.web1].at, "example.com", "g2g", "site.web2.g2g.example.com", "[::1]:80", "site.outsider.g2g", "outside.g2g",
				"site." + p.outsider.ID().String() + ".g2g", "secret.g2g", "secret.web1.example.g2g",
			},
			http.StatusBadRequest: {"g2g.web2.g2g", "site..g2g", "80.web2.g2g", "site." + p.web2.ID().String()[:31] + ".g2g", "*.g2g"},
			http.StatusBadGateway: {"site.nobody.g2g", "none.g2g", "none.web2.g2g", "app.g2g", "app.web1.example.g2g", "plain.g2g", "plain.web1.example.g2g"},
		} {
			for _, host := range hosts {
				p.expect(host, status, "g2g: ")
			}
		}
		const host = " HTTP/1.1\r\nHost: site.web2.g2g\r\n"
		for request, want := range map[string]int{
			"GET /" + host + "\r\n":                                                         http.StatusBadRequest,
			"OPTIONS *" + host + "\r\n":                                                     http.StatusBadRequest,
			"GET https://site.web2.g2g/" + host + "\r\n":                                    http.StatusBadRequest,
			"GET http://user@site.web2.g2g/" + host + "\r\n":                                http.StatusBadRequest,
			"CONNECT site.web2.g2g:80/path" + host + "\r\n":                                 http.StatusBadRequest,
			"POST /" + host + "Content-Length: 100\r\n\r\nslow":                             http.StatusBadRequest,
			"GET http://site.web2.g2g/" + host + "Origin: http://site.outsider.g2g\r\n\r\n": http.StatusForbidden,
			"GET http://site.web2.g2g/" + host + "Origin: null\r\n\r\n":                     http.StatusForbidden,
			"PUT http://site.web2.g2g/" + host + "Transfer-Encoding: gzip\r\n\r\n":          http.StatusNotImplemented,
			"PRI * HTTP/2.0\r\n\r\n":                                                        http.StatusHTTPVersionNotSupported,
			"GET http://site.web2.g2g/" + host + "X: " + strings.Repeat("x", 100<<10):       http.StatusRequestHeaderFieldsTooLarge,
		} {
			began := time.Now()
			response, rest, conn := p.send(request)
			reason, _ := io.ReadAll(rest)
			if strings.Contains(request, "Origin") {
				expectContains(t, "cause", string(reason), "Origin header")
				expectContains(t, "remedy", string(reason), "forward add site --protocol tcp")
			}
			if took := time.Since(began); response.StatusCode != want || took > 2*time.Second {
				t.Errorf("%.60q: got %d and a close after %s, want %d at once", request, response.StatusCode, took, want)
			}
			_ = errors.Join(response.Body.Close(), conn.Close())
		}

		slow, err := p.net.Host("127.0.0.1").Dial(context.Background(), proxyPort)
		if err != nil {
			t.Fatal(err)
		}
		defer slow.Close()
		began := time.Now()
		_, _ = io.WriteString(slow, "GET http://site.web2.g2g/"+host)
		_, _ = io.Copy(io.Discard, slow)
		if took := time.Since(began); took > 6*time.Second {
			t.Errorf("unfinished headers held a connection for %s", took)
		}
		for tn, site := range p.sites {
			if n := site.requests.Load(); n != 0 {
				t.Errorf("%s got %d requests", tn.name, n)
			}
		}
	})
}

// A name counts only among the members that the rule allows, and a rule with a name never falls back to the one for every
// service. A member can take another's name, so a name that several allowed members have is refused.
func TestHTTPProxyNamesakesAndNamedRules(t *testing.T) {
	testenv.Medium(t)
	runHTTPProxy(t, func(p *httpFixture) {
		namesake := p.joinServer(4, p.own, withRoute("site", config.ProtocolTCP, p.sites[p.outsider].at), func(tn *testNode) { tn.cfg.Name = "web2" })
		p.waitFor(time.Minute, "two members have one name", func() bool { return len(p.own.Serving("site")) == 4 })
		p.expect("site.web2.g2g", http.StatusOK, "web2")
		p.own.assignRoles(namesake.ID(), "web")
		p.expect("site.web2.g2g", http.StatusBadGateway, namesake.ID().String())
		stoppedID := p.web2.ID()
		p.web2.stop()
		p.settle()
		p.expect("site.web2.g2g", http.StatusBadGateway, stoppedID.String()+" (web2, absent)")

		p.setForwards([2]string{"*", "*"}, [2]string{"site", p.web1.ID().String()})
		p.expect("site.g2g", http.StatusOK, "web1.example")
		p.expect("site.own.g2g", http.StatusForbidden, "allow list")
		p.setForwards([2]string{"*", "*"}, [2]string{"site", "role:nobody"})
		p.expect("site.g2g", http.StatusForbidden, "allow list")
		p.setForwards([2]string{"other", "*"})
		p.expect("site.g2g", http.StatusForbidden, "no forward")
		for _, service := range []string{"*", "site"} {
			p.setForwards([2]string{service + "?host=web1.example", "*"})
			p.expect("site.g2g", http.StatusOK, "web1.example")
			p.expect("site.own.g2g", http.StatusForbidden, "does not select")
		}
	})
}

// A response or tunnel ends when its member loses access, and the client can tell that it was cut off. Other changes of
// the rule leave it alone. The member in a host name only narrows the rule's list.
func TestHTTPProxyEndsExcludedTunnels(t *testing.T) {
	testenv.Medium(t)
	runHTTPProxy(t, func(p *httpFixture) {
		for _, exclude := range []func(){
			func() { p.own.assignRoles(p.web2.ID(), "other") },
			func() { p.setForwards([2]string{"*?host=web2", p.web1.ID().String()}) },
			func() { p.own.evictAndWait(p.web2, p.own) },
		} {
			p.own.assignRoles(p.web2.ID(), "web", "frontend")
			p.setForwards([2]string{"*?host=web2", "role:frontend"})
			var ended, truncated atomic.Int32
			for _, request := range []string{
				"GET http://site.web2.g2g/endless HTTP/1.1\r\nHost: x\r\n\r\n", "GET http://site.g2g/endless HTTP/1.0\r\n\r\n",
				"CONNECT site.web2.g2g:80 HTTP/1.1\r\n\r\n", "CONNECT site.g2g:80 HTTP/1.1\r\n\r\n",
			} {
				response, _, conn := p.send(request) //nolint:bodyclose // the connection is closed instead
				go func() {
					defer conn.Close()
					if _, err := io.Copy(io.Discard, response.Body); err != nil {
						truncated.Add(1)
					}
					ended.Add(1)
				}()
			}
			p.setForwards([2]string{"*?host=web2", "role:web"})
			p.advance(time.Minute)
			if ended.Load() != 0 {
				t.Errorf("%d connections to a member that is still allowed have ended", ended.Load())
			}
			exclude()
			p.waitFor(5*time.Second, "all connections end", func() bool { return ended.Load() == 4 })
			if truncated.Load() < 1 { // the in-memory network has no resets, so only the chunked response shows it
				t.Error("a truncated response looks complete")
			}
		}
	})
}

// A node that knows of its eviction says so at once, whatever the host, and even if its rule waits for providers.
func TestHTTPProxyOfAnEvictedNode(t *testing.T) {
	runHTTPProxy(t, func(p *httpFixture) {
		p.setForwards()
		p.web1.cfg.Forwards = []config.Rule{
			{Service: "*", Protocol: config.ProtocolHTTPProxy, Address: proxyPort, Allow: node.Allow("*"), Wait: true},
		}
		p.web1.reload(p.web1.cfg)
		p.expect("site.web2.g2g", http.StatusOK, "web2")

		p.own.evictAndWait(p.web1, p.own, p.web2)
		p.advance(time.Minute)
		began := time.Now()
		for _, host := range []string{"site.g2g", "site.web2.g2g", "site.web1.example.g2g", "none.g2g", "site.nobody.g2g"} {
			p.expect(host, http.StatusForbidden, "no longer a member")
		}
		if took := time.Since(began); took > time.Second {
			t.Errorf("the refusals took %s of virtual time, want no wait", took)
		}
	})
}

// A port keeps working when its rule changes to and from an HTTP proxy, and the proxy's tunnels end after stop.timeout.
func TestHTTPProxyChangesProtocol(t *testing.T) {
	runHTTPProxy(t, func(p *httpFixture) {
		response, _, conn := p.send("CONNECT site.web2.g2g:80 HTTP/1.1\r\n\r\n")
		defer conn.Close()
		defer response.Body.Close()
		p.own.cfg.Forwards = []config.Rule{{Service: "site", Protocol: config.ProtocolTCP, Address: proxyPort, Allow: node.Allow(p.web1.ID().String())}}
		p.own.reload(p.own.cfg)
		began := time.Now()
		_, _ = io.Copy(io.Discard, response.Body)
		if took := time.Since(began).Round(time.Second); took != p.own.cfg.Stop.Timeout {
			t.Errorf("a tunnel of the removed rule ended after %s, want %s", took, p.own.cfg.Stop.Timeout)
		}
		direct, _, conn := p.send("GET / HTTP/1.0\r\n\r\n")
		defer conn.Close()
		defer direct.Body.Close()
		if body, _ := io.ReadAll(direct.Body); string(body) != "web1.example /" {
			t.Errorf("through the TCP forward: got %q", body)
		}
		p.setForwards([2]string{"*", "*"})
		p.expect("site.outsider.g2g", http.StatusOK, "outsider")
	})
}

// Concurrent requests to all kinds of hosts lose nothing while the rules change in ways that still allow them.
func TestHTTPProxyUnderReloads(t *testing.T) {
	testenv.Medium(t)
	runHTTPProxy(t, func(p *httpFixture) {
		var clients sync.WaitGroup
		for range 2 {
			for host, name := range map[string]string{"site.g2g": "own", "site.own.g2g": "own", "site.web2.g2g": "web2"} {
				clients.Go(func() {
					for range 5 {
						p.expect(host, http.StatusOK, name)
					}
				})
			}
		}
		// Requests arrive at whole milliseconds. One that arrives just as its rule is removed would rightly be refused.
		const pause = 7030 * time.Microsecond
		for range 5 {
			p.advance(pause)
			p.setForwards([2]string{"*", "*"}, [2]string{"site", "role:web"})
			p.advance(pause)
			p.setForwards([2]string{"*", "role:web"})
		}
		clients.Wait()
	})
}
