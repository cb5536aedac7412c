package http1

import (
	"bufio"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/iotest"
)

// In these tests, | stands for CRLF.
func wire(text string) string { return strings.ReplaceAll(text, "|", crlf) }

const (
	get     = "GET http://a/ HTTP/1.1|Host: a|"
	get10   = "GET http://a/ HTTP/1.0|"
	chunked = "Transfer-Encoding: chunked|"
	sentGet = "GET / HTTP/1.1|Host: a|"
	ok      = "HTTP/1.1 200 OK|"
)

var requests = []struct {
	in, want string
	err      error
}{
	{in: "GET http://a HTTP/1.1|Host: b||next", want: sentGet + "|"},
	{in: "GET http://a? HTTP/1.0||", want: "GET /? HTTP/1.1|Host: a||"},
	{in: "OPTIONS http://a:81 HTTP/1.0||", want: "OPTIONS * HTTP/1.1|Host: a:81||"},
	{in: "GET http://a/ HTTP/1.1\nHost: a\nX: 1\n\tContent-Length: 4\n\nnext", want: sentGet + "X: 1 Content-Length: 4||"},
	{in: get + "Connection: content-length, HOST, x|X: 1|Content-Length: 1||.next", want: sentGet + "Content-Length: 1||."},
	{in: get + "Connection: te|TE: gzip, trailers|Upgrade: b||", want: sentGet + "TE: trailers|Connection: TE||"},
	{in: get + "Connection: te|TE: gzip||", want: sentGet + "|"},
	{in: get + "Connection: upgrade|Upgrade: b|TE: trailers||", want: sentGet + "Connection: upgrade, TE|Upgrade: b|TE: trailers||"},
	{in: "TRACE http://a/ HTTP/1.0|max-forwards: 1||", want: "TRACE / HTTP/1.1|max-forwards: 0|Host: a||"},
	{in: "OPTIONS http://a/ HTTP/1.0|Max-Forwards: 99999999999||", want: "OPTIONS / HTTP/1.1|Max-Forwards: 2147483646|Host: a||"},
	{in: "OPTIONS http://a/ HTTP/1.0|Max-Forwards: -1||", want: "OPTIONS / HTTP/1.1|Max-Forwards: -1|Host: a||"},
	{in: get + "Max-Forwards: 1||", want: sentGet + "Max-Forwards: 1||"},
	{in: get + "Connection: upgrade, proxy-authorization|Upgrade: b|Proxy-Authorization: c||", want: sentGet + "Connection: upgrade, proxy-authorization|Upgrade: b||"},
	{in: get + "Content-Length: 9|" + chunked + "|1;a|.|0|Host: b|Content-Length: 4|x: 1||next", want: sentGet + chunked + "|1|.|0|x: 1||"},

	{in: get + "Content-Length: 1|Content-Length: 2||..", err: ErrMalformed},
	{in: get + "Content-Length: +1||.", err: ErrMalformed},
	{in: get + "Content-Length : 1||.", err: ErrMalformed},
	{in: get + "X: 1\rContent-Length: 1||.", err: ErrMalformed},
	{in: get + "Host: b||", err: ErrMalformed},
	{in: get10 + "Host: a b||", err: ErrMalformed},
	{in: "GET http://a/ HTTP/1.1||", err: ErrMalformed},
	{in: get + "Transfer-Encoding: gzip, chunked||0||", err: ErrEncoding},
	{in: get + chunked + chunked + "|0||", err: ErrEncoding},
	{in: get10 + chunked + "|0||", err: errChunked10},
	{in: "PRI * HTTP/2.0||", err: ErrVersion},
	{in: get + "X", err: io.ErrUnexpectedEOF},
	{in: get + "X: " + strings.Repeat("x", maxRequestHead) + "||", err: ErrTooLarge},

	{in: get + chunked + "|1\n.|0||", want: sentGet + chunked + "|", err: ErrMalformed},
	{in: get + chunked + "|1|..|0||", want: sentGet + chunked + "|1|.|", err: ErrMalformed},
	{in: get + chunked + "|0|\n" + get + "|", want: sentGet + chunked + "|", err: ErrMalformed},
	{in: get + chunked + "|0|" + get + "|", want: sentGet + chunked + "|", err: ErrMalformed},
	{in: get + chunked + "|0|X: " + strings.Repeat("x", maxRequestHead) + "||", want: sentGet + chunked + "|", err: ErrTooLarge},
}

var responses = []struct {
	request, in, want string
	err               error
}{
	{request: get, in: "HTTP/1.0 200\nX : 1\nA B: 2\n\n.", want: "HTTP/1.1 200 |X: 1|" + chunked + "|1|.|0||"},
	{request: get, in: ok + "Connection: close, content-length|Content-Length: 1||.extra", want: ok + "Content-Length: 1||."},
	{request: get, in: "HTTP/1.1 204 X|Content-Length: 5||extra", want: "HTTP/1.1 204 X||"},
	{request: get, in: "HTTP/1.1 304 X|" + chunked + "|0||", want: "HTTP/1.1 304 X||"},
	{request: get, in: "HTTP/1.1 426 X|Upgrade: b|Content-Length: 0||", want: "HTTP/1.1 426 X|Content-Length: 0|Upgrade: b|Connection: Upgrade||"},
	{request: get10 + "Connection: keep-alive|", in: ok + chunked + "|1|.|0||", want: "HTTP/1.0 200 OK|Connection: close||."},
	{request: get10 + "Connection: keep-alive|", in: "HTTP/1.1 204 X||", want: "HTTP/1.0 204 X|Connection: keep-alive||"},

	// These requests are still being sent.
	{request: get + chunked, in: "HTTP/1.1 204 X||", want: "HTTP/1.1 204 X||"},
	{request: get + chunked, in: "HTTP/1.1 204 X|Connection: close||", want: "HTTP/1.1 204 X|Connection: close||"},
	{request: get + chunked + "Expect: 100-continue|", in: "HTTP/1.1 204 X||", want: "HTTP/1.1 204 X|Connection: close||"},
	{request: get + chunked + "Content-Length: 1|", in: "HTTP/1.1 204 X||", want: "HTTP/1.1 204 X|Connection: close||"},

	{request: get, in: "HTTP/1.1 101 X|Connection: upgrade|Upgrade: b||", err: errSwitched},
	{request: get, in: "HTTP/1.0 200 OK|" + chunked + "|0||", err: errChunked10},
	{request: get, in: ok + "Transfer-Encoding : chunked||0||", err: ErrMalformed},
	{request: get, in: "HTTP/1.1 200 OK\rContent-Length: 1||", err: ErrMalformed},
	{request: get, in: "HTTP/1.1 099 X||", err: ErrMalformed},
	{request: get, in: ok + "X: " + strings.Repeat("x", maxResponseHead) + "||", err: ErrTooLarge},
}

// drain reads a message through a small buffer.
func drain(m io.Reader) (string, error) {
	var out strings.Builder
	_, err := io.CopyBuffer(&out, m, make([]byte, 64))
	return out.String(), err
}

func forwardResponse(r *Reader, request *Request, claim Claim) (string, error) {
	response, err := r.ReadResponse(request, claim, func() bool { return false })
	if err != nil {
		return "", err
	}
	return drain(response)
}

func TestRequests(t *testing.T) {
	for _, c := range requests {
		var got string
		request, err := NewReader(strings.NewReader(wire(c.in))).ReadRequest(ampleClaim())
		if err == nil {
			got, err = drain(request)
		}
		if got != wire(c.want) || !errors.Is(err, c.err) {
			t.Errorf("%.200q: got %.200q, %v; want %q, %v", c.in, got, err, c.want, c.err)
		}
	}
}

func TestResponses(t *testing.T) {
	for _, c := range responses {
		request, err := NewReader(strings.NewReader(wire(c.request + "|"))).ReadRequest(ampleClaim())
		if err != nil {
			t.Fatal(err)
		}
		got, err := forwardResponse(NewReader(strings.NewReader(wire(c.in))), request, ampleClaim())
		if got != wire(c.want) || !errors.Is(err, c.err) {
			t.Errorf("%.200q: got %.200q, %v; want %q, %v", c.in, got, err, c.want, c.err)
		}
	}
}

// A reading is what net/http makes of a text that starts with a message.
type reading struct {
	body, rest string
	valid      bool
}

// readWithNetHTTP reads a response to the given request, or a request if that is nil.
func readWithNetHTTP(text string, request *http.Request) reading {
	in := bufio.NewReaderSize(strings.NewReader(text), len(text)+1) // trailers must fit into the buffer
	var body io.Reader
	if request == nil {
		if parsed, err := http.ReadRequest(in); err == nil {
			body = parsed.Body
		}
	} else if parsed, err := http.ReadResponse(in, request); err == nil { //nolint:bodyclose // it holds no resource
		body = parsed.Body
	}
	if body == nil {
		return reading{}
	}

	data, err := io.ReadAll(body)
	rest, _ := io.ReadAll(in)
	return reading{body: string(data), rest: string(rest), valid: err == nil}
}

// FuzzExchange checks that a message passes only if net/http accepts it, that both agree on where it ends, and that the
// recipient gets exactly one message with the same body. A message that fails must not look complete.
func FuzzExchange(f *testing.F) {
	for _, c := range requests {
		f.Add(wire(c.in[:min(len(c.in), 500)]), wire(ok+chunked+"|1|.|0|X: 1||"))
	}
	for _, c := range responses {
		f.Add(wire(c.request+"|"), wire(c.in[:min(len(c.in), 500)]))
	}

	f.Fuzz(func(t *testing.T, requestText, responseText string) {
		open := func(text string) *Reader {
			if len(text)%2 == 0 {
				return NewReader(iotest.OneByteReader(strings.NewReader(text)))
			}
			return NewReader(strings.NewReader(text))
		}
		check := func(r *Reader, in, out string, err error, answered *http.Request) {
			rest, _ := io.ReadAll(r)
			sent, received := readWithNetHTTP(in, answered), readWithNetHTTP(out, answered)
			_, invalid := errors.AsType[InvalidError](err)
			needsReset := strings.HasPrefix(out, "HTTP/1.0")
			switch {
			case err != nil && !invalid && !errors.Is(err, io.ErrUnexpectedEOF):
				t.Errorf("%q: got the error %v, want one that cannot quote the input", in, err)
			case err != nil && received.valid && !needsReset:
				t.Errorf("%q fails with %v, but %q looks complete", in, err, out)
			case err == nil && (!sent.valid || sent.rest != string(rest)):
				t.Errorf("%q passes and leaves %q, but net/http reads %+v", in, rest, sent)
			case err == nil && out != "" && received != reading{body: sent.body, valid: true}:
				t.Errorf("%q becomes %q: got %+v, want only the body %q", in, out, received, sent.body)
			}
		}

		client := open(requestText)
		request, err := client.ReadRequest(ampleClaim())
		if err != nil || request.URL.Scheme != "http" || request.URL.Host == "" {
			return
		}
		out, err := drain(request)
		check(client, requestText, out, err, nil)

		server := open(responseText)
		out, err = forwardResponse(server, request, ampleClaim())
		check(server, responseText, out, err, &http.Request{Method: request.Method})
	})
}
