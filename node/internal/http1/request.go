package http1

import (
	"bufio"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/net/http/httpguts"
)

// A Request is a client's request to a proxy. If its URL is absolute, Read returns the request for the server, always in
// HTTP/1.1 (RFC 9112, section 2.3).
type Request struct {
	message

	Method  string
	URL     *url.URL
	Origins []string // the values of the Origin headers
	Upgrade bool     // it asks to switch protocols
	LastHop bool     // its Max-Forwards header forbids passing it on

	http10         bool
	last           bool // no request may follow on its connection
	awaitsContinue bool // it expects status 100, and has not received that; owned by the reader of the responses
}

// ReadRequest reads the head of a request.
func (r *Reader) ReadRequest(claim Claim) (*Request, error) {
	request := &Request{message: message{from: r, claim: claim}}
	defer request.settle()

	var parsed *http.Request
	head, headers, err := request.readHead(requestHead, func(in *bufio.Reader) (err error) {
		parsed, err = http.ReadRequest(in)
		return err
	})
	if err != nil {
		return nil, err
	}
	if err := checkRequest(parsed, headers); err != nil {
		return nil, err
	}

	chunked := len(parsed.TransferEncoding) > 0
	ambiguous := chunked && headers.has(contentLength) // the client may see its end elsewhere (RFC 9112, section 6.1)
	request.Method = parsed.Method
	request.URL = parsed.URL
	request.Origins = slices.Clone(parsed.Header["Origin"]) // its array also holds the values of other headers
	request.http10 = parsed.ProtoMinor == 0
	request.Upgrade = !request.http10 && headers.has(upgrade) && headers.lists(connection, upgrade)
	request.last = parsed.Close || ambiguous
	request.awaitsContinue = !request.http10 && headers.lists("expect", "100-continue")
	request.sendChunks = chunked

	request.setOptions(head, headers)
	request.retain(head, len(parsed.Method)+3*len(parsed.RequestURI)) // a URL can also hold its path decoded, and its host
	for _, origin := range request.Origins {
		request.retain(head, len(origin)+costPerItem)
	}

	request.countHop(&headers)
	request.expectBody(parsed.ContentLength, chunked)
	request.pending = request.forwardedHeaders(headers).encode(parsed.Method + " " + originForm(parsed) + " HTTP/1.1")
	return request, nil
}

// checkRequest makes the checks that http.ReadRequest leaves to a server.
func checkRequest(parsed *http.Request, headers fields) error {
	hosts := headers.values(host)
	needsHost := parsed.ProtoMinor > 0 && parsed.Method != http.MethodConnect
	switch {
	case parsed.ProtoMajor != 1:
		return ErrVersion
	case len(hosts) == 0 && needsHost:
		return ErrMalformed
	case len(hosts) > 0 && !httpguts.ValidHostHeader(hosts[0]):
		return ErrMalformed
	case slices.ContainsFunc(headers, field.hasInvalidName):
		return ErrMalformed
	case parsed.ProtoMinor == 0 && headers.has(transferEncoding): // net/http would ignore the body
		return errChunked10
	}
	return nil
}

// countHop decrements the Max-Forwards header of OPTIONS and TRACE, or sets LastHop if it is zero (RFC 9110, section 7.6.2).
// It leaves an invalid value to the server.
func (r *Request) countHop(headers *fields) {
	limited := r.Method == http.MethodOptions || r.Method == http.MethodTrace
	if !limited || !headers.has(maxForwards) {
		return
	}

	hops, err := strconv.ParseUint(headers.values(maxForwards)[0], 10, 31) // a larger number yields the maximum
	switch {
	case errors.Is(err, strconv.ErrSyntax):
	case hops == 0:
		r.LastHop = true
	default:
		headers.set("Max-Forwards", strconv.FormatUint(hops-1, 10))
	}
}

// forwardedHeaders turns the client's headers into those for the server.
//
// They do not ask the server to close the connection. A server that responds early would then reset it, which can destroy
// the response.
func (r *Request) forwardedHeaders(headers fields) fields {
	if r.Upgrade { // the connection becomes the server's, so its options are for the server too
		headers.removeProxyFields()
	} else {
		acceptsTrailers := !r.http10 && headers.lists(te, "trailers")
		headers.removeHopByHop(r.options)
		if acceptsTrailers {
			headers.set("TE", "trailers")
		}
	}

	if headers.has(te) && !headers.lists(connection, te) { // RFC 9110, section 10.1.4
		options := append(headers.values(connection), "TE")
		headers.set("Connection", strings.Join(options, ", "))
	}

	headers.set("Host", r.URL.Host)
	headers.setFraming(r.sendChunks)
	return headers
}

// originForm returns the path and query of an absolute URL as the client wrote them. Package net/url would encode them
// again, which can change their meaning.
func originForm(parsed *http.Request) string {
	_, rest, _ := strings.Cut(parsed.RequestURI, "://")
	start := strings.IndexAny(rest, "/?")
	switch {
	case start < 0 && parsed.Method == http.MethodOptions: // RFC 9112, section 3.2.4
		return "*"
	case start < 0:
		return "/"
	case rest[start] == '?':
		return "/" + rest[start:]
	}
	return rest[start:]
}
