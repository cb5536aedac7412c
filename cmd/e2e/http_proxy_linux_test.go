package e2e

import (
	"bufio"
	"context"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/net/websocket"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// addForward adds a forward that allows every member, and returns its address.
func (s *site) addForward(service string, flags ...string) string {
	s.t.Helper()
	return s.run("forward", append([]string{"add", service, "--listen", "127.0.0.1:0", "--allow", "*", "-o", "name"}, flags...)...)
}

// addTCPRoute adds a TCP route for every member, and waits until the caller knows it.
func (s *site) addTCPRoute(service, backend string, caller *site) {
	s.t.Helper()
	s.run("route", "add", service, "--protocol", "tcp", "--backend", backend, "--allow", "*")
	caller.awaitProviders(service, 1)
}

// finishedCalls waits until no call is in flight on the node. It returns how many calls it has carried, and how many of them
// have failed.
func (s *site) finishedCalls() (calls, failed uint64) {
	s.t.Helper()
	var all []*adminpb.ServiceStats
	pollUntil(s.t, clitest.Timeout, func() error {
		s.ask(func(ctx context.Context, c *api.Client) error {
			snapshot, err := c.RPC.Show(ctx, &adminpb.ShowRequest{})
			all = snapshot.GetSelf().GetServiceStats()
			return err
		})
		for _, stats := range all {
			if stats.GetRunning() > 0 {
				return fmt.Errorf("%s still has calls in flight: %v", s.name, stats)
			}
		}
		return nil
	})
	for _, stats := range all {
		calls += stats.GetCalls()
		failed += stats.GetErrors()
	}
	return calls, failed
}

// curl returns a curl command that uses the given proxy, or none if that is empty. It ignores the user's settings.
func curl(proxy string, args ...string) *exec.Cmd {
	flags := []string{"-q", "--silent", "--show-error", "--fail", "--max-time", "60", "--proxy", proxy, "--noproxy", ""}
	return exec.Command("curl", append(flags, args...)...)
}

// webHandler serves a page that names the host and the path, a WebSocket echo, and two responses that end too early.
func webHandler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		fmt.Fprintf(w, "%s %s%s", r.Host, r.RequestURI, body)
	})
	mux.Handle("/socket", websocket.Handler(func(conn *websocket.Conn) { _, _ = io.Copy(conn, conn) }))
	mux.HandleFunc("/truncated/{framing}", func(w http.ResponseWriter, r *http.Request) {
		if r.PathValue("framing") == "length" {
			w.Header().Set("Content-Length", "1000")
		}
		fmt.Fprint(w, "the beginning")
		_ = http.NewResponseController(w).Flush()
		panic(http.ErrAbortHandler)
	})
	return mux
}

// curl and other clients reach a member's services by name, through one port.
func TestProxyPort(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	testenv.NeedPrograms(t, "curl")
	web, secure, raw := httptest.NewServer(webHandler()), httptest.NewUnstartedServer(webHandler()), listenLoopback(t)
	secure.Config.ErrorLog = log.New(io.Discard, "", 0) // adding a route tests it with a connection that ends early
	secure.StartTLS()
	t.Cleanup(web.Close)
	t.Cleanup(secure.Close)
	go serveModes(raw, nil)
	far, near := pair(t)
	far.addTCPRoute("web", web.Listener.Addr().String(), near)
	far.addTCPRoute("secure", secure.Listener.Addr().String(), near)
	far.addTCPRoute("raw", raw.Addr().String(), near)
	proxy := near.addForward("*", "--protocol", "http-proxy")

	t.Run("curl", func(t *testing.T) { checkCurlByName(t, proxy) })
	t.Run("WebSocket", func(t *testing.T) { checkWebSocket(t, proxy) })
	t.Run("half-close", func(t *testing.T) { checkHalfClose(t, proxy) })
	for _, s := range []*site{near, far} {
		if calls, failed := s.finishedCalls(); calls == 0 || failed > 0 {
			t.Errorf("%s counts %d errors in %d calls, want calls without errors", s.name, failed, calls)
		}
	}

	// This follows the statistics, because curl resets the connection if the server's close_notify arrives after it has closed.
	// Every TCP tunnel counts a reset as an error.
	t.Run("https", func(t *testing.T) { checkCurlWithTLS(t, proxy, secure) })
	t.Run("truncated response", func(t *testing.T) {
		for _, path := range []string{"/truncated/chunked", "/truncated/length"} {
			for _, c := range []*exec.Cmd{
				curl("", web.URL+path),
				curl(proxy, "http://web.far.g2g"+path),
				curl(proxy, "--http1.0", "http://web.far.g2g"+path),
				curl(proxy, "--proxytunnel", "http://web.far.g2g"+path),
			} {
				const partialFile, receiveError = 18, 56 // exit codes of curl
				out, err := c.CombinedOutput()
				if code := c.ProcessState.ExitCode(); code != partialFile && code != receiveError {
					t.Errorf("%s printed %q (%v), want a failed transfer", c, out, err)
				}
			}
		}
	})
	t.Run("payload", func(t *testing.T) { checkPayloadIsNotLogged(t, far, near) })
	t.Run("address outside the network", func(t *testing.T) {
		for _, c := range []*exec.Cmd{curl(proxy, web.URL), curl(proxy, "--proxytunnel", web.URL)} {
			if out, err := c.CombinedOutput(); err == nil || !strings.Contains(string(out), "403") {
				t.Errorf("%s printed %q (%v), want status 403", c, out, err)
			}
		}
	})
}

// checkPayloadIsNotLogged sends a secret in the places of a response where a parser would complain about it.
func checkPayloadIsNotLogged(t *testing.T, far, near *site) {
	const secret = "example-secret"
	mirror := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		response, _ := io.ReadAll(r.Body)
		if conn, _, err := http.NewResponseController(w).Hijack(); err == nil {
			_, _ = conn.Write(response)
			_ = conn.Close()
		}
	}))
	defer mirror.Close()
	far.addTCPRoute("mirror", mirror.Listener.Addr().String(), near)
	proxy := near.addForward("mirror", "--protocol", "http-proxy") // each rule has its own rate limit for the log

	for _, before := range []string{"", "HTTP/1.1 204 OK\r\n\r\n", "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n"} {
		_ = curl(proxy, "--data-binary", before+secret+"\r\n\r\n", "http://mirror.g2g/").Run() // most of them fail
	}
	near.finishedCalls()

	logged, err := os.ReadFile(near.log)
	if err != nil || strings.Contains(string(logged), secret) || !strings.Contains(string(logged), "invalid response") {
		t.Errorf("got the log %s (%v), want a failure without its payload", logged, err)
	}
}

func checkCurlWithTLS(t *testing.T, proxy string, secure *httptest.Server) {
	trusted := filepath.Join(t.TempDir(), "ca.pem")
	certificate := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: secure.Certificate().Raw})
	if err := os.WriteFile(trusted, certificate, 0o600); err != nil {
		t.Fatal(err)
	}
	// The certificate is for 127.0.0.1. With --connect-to, curl verifies that, but asks the proxy for the member.
	got := outputOf(t, curl(proxy, "--cacert", trusted, "--connect-to", "::secure.far.g2g:", "https://127.0.0.1/"))
	if want := "127.0.0.1 /"; got != want {
		t.Errorf("curl printed %q, want %q", got, want)
	}
}

func checkCurlByName(t *testing.T, proxy string) {
	for _, c := range []struct {
		args []string
		want string
	}{
		{[]string{"http://web.far.g2g/a?b=c"}, "web.far.g2g /a?b=c"},
		{[]string{"http://web.g2g/"}, "web.g2g /"},
		{[]string{"--http1.0", "http://web.far.g2g/"}, "web.far.g2g /"},
		{[]string{"--data", " body", "http://web.far.g2g/"}, "web.far.g2g / body"},
		{[]string{"http://web.far.g2g/1", "http://web.g2g/2"}, "web.far.g2g /1web.g2g /2"}, // on one connection
		{[]string{"--proxytunnel", "http://web.far.g2g/"}, "web.far.g2g /"},
	} {
		if got := outputOf(t, curl(proxy, c.args...)); got != c.want {
			t.Errorf("curl %q printed %q, want %q", c.args, got, c.want)
		}
	}
}

// exchangeHeaders sends the head of a request to the proxy, and checks the status of the response. It returns the connection
// and its reader.
func exchangeHeaders(t *testing.T, proxy, head string, wantStatus int) (net.Conn, *bufio.Reader) {
	t.Helper()
	conn := dialTCP(t, proxy)
	fmt.Fprint(conn, head+"\r\n\r\n")
	in := bufio.NewReader(conn)
	response, err := http.ReadResponse(in, nil) //nolint:bodyclose // the body is the rest of the connection
	if err != nil {
		t.Fatal(err)
	}
	if response.StatusCode != wantStatus {
		t.Fatalf("got status %s, want %d", response.Status, wantStatus)
	}
	return conn, in
}

// checkWebSocket upgrades a request without CONNECT, and exchanges a message and the closing handshake.
func checkWebSocket(t *testing.T, proxy string) {
	conn, in := exchangeHeaders(t, proxy, strings.Join([]string{
		"GET http://web.far.g2g/socket HTTP/1.1", "Host: web.far.g2g", "Origin: http://web.far.g2g",
		"Connection: Upgrade", "Upgrade: websocket", "Sec-WebSocket-Version: 13", "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==",
	}, "\r\n"), http.StatusSwitchingProtocols)
	// These are frames of RFC 6455. Those of the client have a mask of zeros.
	const text, closing, echoed = "\x81\x85\x00\x00\x00\x00hello", "\x88\x80\x00\x00\x00\x00", "\x81\x05hello"
	fmt.Fprint(conn, text+closing)
	if got, err := io.ReadAll(in); err != nil || !strings.HasPrefix(string(got), echoed) {
		t.Errorf("received %q (%v), want %q first", got, err, echoed)
	}
}

// checkHalfClose checks that a backend can still answer after the client has closed its direction of a tunnel.
func checkHalfClose(t *testing.T, proxy string) {
	conn, in := exchangeHeaders(t, proxy, "CONNECT raw.far.g2g:1 HTTP/1.1\r\nHost: raw.far.g2g:1", http.StatusOK)
	fmt.Fprint(conn, "echo\nhello ")
	if err := conn.(*net.TCPConn).CloseWrite(); err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(in); err != nil || string(got) != "hello bye" {
		t.Errorf("received %q (%v), want %q", got, err, "hello bye")
	}
}

// Prometheus scrapes 200 targets on four members through one port. Both it and one of the members are behind NAT.
func TestPrometheusScrapesThroughOnePort(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	testenv.NeedPrograms(t, "prometheus")
	n := newTwoNATs(t)
	n.start()
	members := map[*site]*host{n.relay: n.relayHost, n.edge.site: n.edge.host}
	for _, name := range []string{"web-1", "web-2"} {
		h := n.add()
		s := h.site(name)
		startMembers(n.relay, s)
		members[s] = h
	}
	var targets []string
	for s, h := range members {
		targets = append(targets, startExporters(s, h, 50)...)
	}
	settings := fmt.Sprintf(`
global: {scrape_interval: 3s}
scrape_configs:
  - {job_name: members, proxy_url: "http://%s", static_configs: [{targets: [%s]}]}
`, n.caller.addForward("*", "--protocol", "http-proxy"), strings.Join(targets, ", "))
	dir := t.TempDir()
	file := filepath.Join(dir, "prometheus.yml")
	if err := os.WriteFile(file, []byte(settings), 0o600); err != nil {
		t.Fatal(err)
	}
	const address = "127.0.0.1:9090" // in the caller's own namespace
	startConsole(t, n.caller.command("prometheus", "--config.file", file, "--storage.tsdb.path", filepath.Join(dir, "data"),
		"--web.listen-address", address, "--log.level", "error"))

	client := &http.Client{Transport: &http.Transport{DialContext: dialOn(n.caller.host), DisableKeepAlives: true}}
	pollUntil(t, 2*clitest.Timeout, func() error {
		series, err := queryPrometheus(client, address, "exporter_info")
		for _, labels := range series {
			if strings.TrimSuffix(labels["instance"], ":80") != labels["exporter"] {
				t.Fatalf("the target %s got the metrics of %s", labels["instance"], labels["exporter"])
			}
		}
		if len(series) != len(targets) {
			return errors.Join(err, fmt.Errorf("%d of %d targets were scraped", len(series), len(targets)))
		}
		return nil
	})
}

// startExporters starts backends on a host, gives each a route on that host's node, and returns their names for the proxy. All
// nodes use the same service names. Each backend reports the name that should lead to it.
func startExporters(s *site, h *host, count int) (targets []string) {
	s.t.Helper()
	for i := range count {
		service := fmt.Sprint("exporter-", i)
		target := service + "." + s.name + ".g2g"
		l, port := h.listen()
		go http.Serve(l, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "text/plain; version=0.0.4")
			fmt.Fprintf(w, "exporter_info{exporter=%q} 1\n", target)
		}))
		s.configure(fmt.Sprintf("[[route]]\nservice = %q\nprotocol = \"tcp\"\nbackend = \"127.0.0.1:%s\"\nallow = [\"*\"]\n", service, port))
		targets = append(targets, target)
	}
	s.run("reload")
	return targets
}

// queryPrometheus returns the labels of each current series of a metric.
func queryPrometheus(client *http.Client, address, metric string) (series []map[string]string, err error) {
	response, err := client.Get("http://" + address + "/api/v1/query?query=" + metric)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	var body struct {
		Data struct {
			Result []struct{ Metric map[string]string }
		}
	}
	err = json.NewDecoder(response.Body).Decode(&body)
	for _, result := range body.Data.Result {
		series = append(series, result.Metric)
	}
	return series, err
}
