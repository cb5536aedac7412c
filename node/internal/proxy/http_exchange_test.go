package proxy

import (
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
)

const (
	postHead      = "POST http://db.g2g/ HTTP/1.1\r\nHost: db.g2g\r\n"
	emptyResponse = "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n"
)

// begin sends a request, and returns both ends once the backend has read its head.
func (u *tunnel) begin(request string) (client, server *net.TCPConn) {
	u.Helper()
	client = u.send(request)
	server = u.accept()
	readThrough(u.T, server, "\r\n\r\n")
	return client, server
}

// A client that reads only after its upload learns that the backend has not taken the body: from the status if that shows
// it, and otherwise from a failed write.
func TestHTTPProxyReportsAnUnreadUpload(t *testing.T) {
	u := newHTTPProxy(t, "")
	upload := make([]byte, 64<<20) // more than the buffers on the way
	for response, want := range map[string]string{
		"HTTP/1.1 413 Too Large\r\nContent-Length: 0\r\n\r\n": "413 Too Large",
		"":            "502 Bad Gateway",
		emptyResponse: "",
	} {
		client, server := u.begin(fmt.Sprintf("%sContent-Length: %d\r\n\r\n", postHead, len(upload)))
		_, _ = io.WriteString(server, response)
		_ = server.Close()

		_, err := client.Write(upload)
		if wantFailure := want == ""; (err != nil) != wantFailure {
			t.Fatalf("upload after %q: got %v, want a failure: %t", response, err, wantFailure)
		}
		readThrough(t, client, want)
	}
	u.awaitIdle()
}

// A client may leave as soon as it has sent its request, however it does that.
func TestHTTPProxyDeliversTheUploadOfAClientThatHasLeft(t *testing.T) {
	u := newHTTPProxy(t, "")
	for _, linger := range []int{-1, 0} {
		client, server := u.begin(postHead + "Content-Length: 4\r\n\r\n")
		_, _ = io.WriteString(client, "body")
		_ = client.SetLinger(linger)
		_ = client.Close()

		if got, err := io.ReadAll(server); string(got) != "body" || err != nil {
			t.Errorf("linger %d: got %q, %v; want the body and a normal end", linger, got, err)
		}
	}
}

// The backend sees at once that a client has closed its direction, and can still respond.
func TestHTTPProxyPassesTheCloseOfAClient(t *testing.T) {
	u := newHTTPProxy(t, "")
	for request, response := range map[string]string{postHead + "\r\n\r\n": "HTTP/1.0 200 OK\r\n\r\n", upgradeRequest: switched} {
		client, server := u.begin(request)
		_ = client.CloseWrite()
		if got, err := io.ReadAll(server); len(got) > 0 || err != nil {
			t.Errorf("%q: the backend got %q, %v; want only a normal end", request, got, err)
		}

		for _, text := range []string{response + "one", "one", "one"} {
			_, _ = io.WriteString(server, text)
			readThrough(t, client, "one")
		}
	}
}

// A backend cannot get the client's next request, which may hold credentials for another host.
func TestHTTPProxyKeepsTheNextRequestFromABackend(t *testing.T) {
	const next = "GET http://other.g2g/ HTTP/1.1\r\nHost: other.g2g\r\nAuthorization: secret\r\n\r\n"
	u := newHTTPProxy(t, "")
	for name, c := range map[string]struct{ request, response, later, want string }{
		"pipelined":          {postHead + "\r\n" + next, emptyResponse, "", "403 Forbidden"},
		"refused upgrade":    {upgradeRequest + next, emptyResponse, "", "403 Forbidden"},
		"unrequested switch": {postHead + "\r\n" + next, switched, "", "502 Bad Gateway"},
		"length as an option": {
			postHead + "Connection: Content-Length\r\nContent-Length: 1\r\n\r\n." + next, emptyResponse, "", "403 Forbidden",
		},
		"missing last line": {postHead + "Transfer-Encoding: chunked\r\n\r\n0\r\n", "", next, "400 Bad Request"},
		"declined body": {
			postHead + "Expect: 100-continue\r\nContent-Length: 999\r\n\r\n", "HTTP/1.1 401 No\r\nContent-Length: 0\r\n\r\n", next, "Connection: close",
		},
	} {
		client, server := u.begin(c.request)
		_, _ = io.WriteString(server, c.response)
		if c.response != "" {
			readThrough(t, client, "HTTP/1.1 ")
		}
		_, _ = io.WriteString(client, c.later)
		readThrough(t, client, c.want)
		_ = client.CloseWrite() // a close would be a reset, which can destroy the evidence

		if got, _ := io.ReadAll(server); strings.Contains(string(got), "secret") {
			t.Errorf("%s: the backend got %q, want nothing of the next request", name, got)
		}
	}
}

// Each event of a stream reaches the client before the backend sends the next.
func TestHTTPProxyPassesEventsAtOnce(t *testing.T) {
	u := newHTTPProxy(t, "")
	for header, format := range map[string]string{"Transfer-Encoding: chunked": "9\r\n%s\r\n", "Content-Length: 99": "%s", "Connection: close": "%s"} {
		client, server := u.begin(postHead + "\r\n")
		_, _ = io.WriteString(server, "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n"+header+"\r\n\r\n")
		readThrough(t, client, "\r\n\r\n")

		for _, event := range []string{"data: 1\n\n", "data: 2\n\n"} {
			fmt.Fprintf(server, format, event)
			readThrough(t, client, event)
		}
	}
}

// A client that has paused its upload sees the close of a backend that has responded.
func TestHTTPProxyPassesACloseDuringAnUpload(t *testing.T) {
	client, server := newHTTPProxy(t, "").begin(postHead + "Content-Length: 4\r\n\r\n")
	_, _ = io.WriteString(server, emptyResponse+"extra")
	_ = server.CloseWrite()
	if got, err := io.ReadAll(client); string(got) != emptyResponse || err != nil {
		t.Errorf("got %q, %v; want only the response", got, err)
	}

	_, _ = io.WriteString(client, "body")
	readThrough(t, server, "body")
}
