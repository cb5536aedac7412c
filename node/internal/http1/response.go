package http1

import (
	"bufio"
	"fmt"
	"net/http"
	"strings"

	"golang.org/x/net/http/httpguts"
)

// A Response is a server's response to a [Request]. Read returns the response for the client, which is empty if the client
// must not get it.
type Response struct {
	message

	Status int

	// Last means that the client's connection must end after the response.
	Last bool

	// EndsWithConnection means that the client takes a normal end of its connection for the end of the body.
	EndsWithConnection bool

	// DeclinesBody means that the server has refused a body for which the client awaited permission. Nothing that the
	// client sends after that is for the server.
	DeclinesBody bool
}

// Interim reports whether another response to the same request follows.
func (r *Response) Interim() bool { return r.Status < http.StatusOK && !r.Switches() }

// Switches reports whether the connection carries another protocol after the response.
func (r *Response) Switches() bool { return r.Status == http.StatusSwitchingProtocols }

// Refuses reports whether the client learns from the status that the server has not accepted the request.
func (r *Response) Refuses() bool { return r.Status >= http.StatusMultipleChoices }

// ReadResponse reads the head of the next response to a request, which another goroutine may still be reading. Once the
// head has arrived, it asks closing whether the proxy will take no more requests.
func (r *Reader) ReadResponse(request *Request, claim Claim, closing func() bool) (*Response, error) {
	response := &Response{message: message{from: r, claim: claim}}
	defer response.settle()

	var parsed *http.Response
	head, headers, err := response.readHead(responseHead, func(in *bufio.Reader) (err error) {
		parsed, err = http.ReadResponse(in, &http.Request{Method: request.Method}) //nolint:bodyclose // it holds no resource
		return err
	})
	if err != nil {
		return nil, err
	}
	if err := headers.repairNames(); err != nil {
		return nil, err
	}
	if err := checkResponse(parsed, headers, request); err != nil {
		return nil, err
	}

	length := parsed.ContentLength
	if parsed.Body == http.NoBody {
		length = 0
	}
	response.Status = parsed.StatusCode
	response.setOptions(head, headers)
	response.expectBody(length, len(parsed.TransferEncoding) > 0)
	// Chunks keep the client's connection open, and show a truncation even on a Unix socket, which has no reset.
	response.sendChunks = length == unknownLength && !request.http10
	response.EndsWithConnection = length == unknownLength && request.http10

	switch {
	case response.Interim() && request.http10: // RFC 9110, section 15.2
		return response, nil
	case response.Status == http.StatusContinue:
		request.awaitsContinue = false
	case response.Status >= http.StatusOK:
		response.decideReuse(request, parsed.Close, closing())
	}
	response.pending = response.forwardedHeaders(headers, request).encode(statusLine(parsed, request))
	return response, nil
}

// checkResponse makes the checks that http.ReadResponse leaves to a client.
func checkResponse(parsed *http.Response, headers fields, request *Request) error {
	ignoresEncoding := headers.has(transferEncoding) && len(parsed.TransferEncoding) == 0
	switch {
	case parsed.StatusCode < http.StatusContinue || !httpguts.ValidHeaderFieldValue(parsed.Status):
		return ErrMalformed
	case ignoresEncoding && parsed.Body != http.NoBody: // the framing would become part of the body
		return errChunked10
	case parsed.StatusCode == http.StatusSwitchingProtocols && !request.Upgrade: // the server would get all later requests
		return errSwitched
	}
	return nil
}

// decideReuse sets DeclinesBody and Last for a final response.
func (r *Response) decideReuse(request *Request, serverCloses, proxyCloses bool) {
	uploading := !request.Received()

	// A client that gets a final status instead of 100 may skip the body and send its next request, as curl does. That
	// request would reach this server as the body, unless the client knows that the connection ends.
	maySkipBody := uploading && request.awaitsContinue && !request.begun.Load()
	r.DeclinesBody = maySkipBody && r.Refuses()

	// A client stops its upload when a response announces a close (RFC 9112, section 9.5), so only the server may cause
	// that. After the upload, the server's connection no longer concerns the client.
	closes := proxyCloses
	if uploading {
		closes = serverCloses
	}
	r.Last = closes || request.last || maySkipBody || r.EndsWithConnection
}

// forwardedHeaders turns the server's headers into those for the client.
func (r *Response) forwardedHeaders(headers fields, request *Request) fields {
	// A client that trusts these headers over the status would take the next response for the body.
	forbidsBody := r.Status < http.StatusOK || r.Status == http.StatusNoContent
	if forbidsBody && !headers.lists(contentLength, "0") {
		headers.remove(contentLength)
	}
	headers.setFraming(r.sendChunks || headers.has(transferEncoding))
	describesGet := request.Method == http.MethodHead && !request.http10
	if !r.sendChunks && !describesGet {
		headers.remove(transferEncoding)
	}

	if r.Switches() {
		headers.removeProxyFields()
		return headers
	}

	protocols := headers.values(upgrade)
	headers.removeHopByHop(r.options)
	var options []string
	if r.Status == http.StatusUpgradeRequired && len(protocols) > 0 { // RFC 9110, section 15.5.22
		headers.set("Upgrade", strings.Join(protocols, ", "))
		options = append(options, "Upgrade")
	}
	if r.Last {
		options = append(options, "close")
	} else if request.http10 {
		// RFC 9112, section 9.3, forbids this for a proxy, but a direct connection would stay open too.
		options = append(options, "keep-alive")
	}
	if len(options) > 0 {
		headers.set("Connection", strings.Join(options, ", "))
	}
	return headers
}

// statusLine returns the server's status line in the client's version of HTTP.
func statusLine(parsed *http.Response, request *Request) string {
	code, reason, _ := strings.Cut(parsed.Status, " ")
	return request.version() + " " + code + " " + reason
}

func (r *Request) version() string {
	if r.http10 {
		return "HTTP/1.0"
	}
	return "HTTP/1.1"
}

// Refusal returns the proxy's own response to a request, after which the connection must end. The zero Request stands for
// one that could not be read.
func (r *Request) Refusal(status int, text string) []byte {
	var headers fields
	headers.set("Content-Type", "text/plain; charset=utf-8")
	headers.set("X-Content-Type-Options", "nosniff")
	headers.set("Content-Length", fmt.Sprint(len(text)))
	headers.set("Connection", "close")

	head := headers.encode(fmt.Sprint(r.version(), " ", status, " ", http.StatusText(status)))
	if r.Method == http.MethodHead {
		return head
	}
	return append(head, text...)
}
