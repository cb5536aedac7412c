package proxy

import (
	"bufio"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"runtime"
	"strconv"
	"strings"
	"sync"
)

// A seenMessage is what one end has read of a message. Its parser shares no code with the proxy or with net/http.
type seenMessage struct {
	start            string // empty if no whole head has arrived
	fields, trailers []string
	body             string
	complete         bool
	after            string // the bytes after status 101
}

func (m *seenMessage) String() string {
	return fmt.Sprintf("%q %.60q, %d+%d bytes with CRC %x, trailers %q, complete: %t",
		m.start, m.fields, len(m.body), len(m.after), crc32.ChecksumIEEE([]byte(m.body+m.after)), m.trailers, m.complete)
}

func keyOf(field string) string {
	name, _, _ := strings.Cut(field, ":")
	return strings.ToLower(name)
}

// value returns the value of the first field with a key, or "".
func (m *seenMessage) value(key string) string {
	for _, field := range m.fields {
		if keyOf(field) == key {
			return strings.TrimSpace(field[len(key)+1:])
		}
	}
	return ""
}

// status returns the status of a response, or 0.
func (m *seenMessage) status() (code int) {
	_, _ = fmt.Sscan(m.start, new(string), &code)
	return code
}

// An httpEnd is the client's or the backend's end of a connection.
type httpEnd struct {
	conn   *net.TCPConn
	in     *bufio.Reader
	random *rand.Rand // for writes
}

// A slowReader takes little at a time, so that the buffers in front of it fill.
type slowReader struct{ io.Reader }

func (r slowReader) Read(b []byte) (int, error) {
	runtime.Gosched()
	return r.Reader.Read(b[:min(len(b), 200)])
}

func newHTTPEnd(conn *net.TCPConn, seed uint64) httpEnd {
	e := httpEnd{conn: conn, in: bufio.NewReader(conn), random: rand.New(rand.NewPCG(seed, 1))}
	if e.random.IntN(4) == 0 {
		e.in.Reset(slowReader{conn})
	}
	return e
}

// write sends text in random pieces. The other end shows any failure.
func (e httpEnd) write(text string) {
	for text != "" {
		size := min(len(text), 1+e.random.IntN(2*len(text)))
		_, _ = io.WriteString(e.conn, text[:size])
		text = text[size:]
	}
}

// end ends this end's direction after m.
func (e httpEnd) end(m wireMessage) {
	if m.reset {
		newSocket(e.conn).close()
	} else {
		_ = e.conn.CloseWrite()
	}
}

// readSection returns the lines up to an empty one, and whether that has arrived.
func (e httpEnd) readSection() (lines []string, ok bool) {
	for {
		line, _ := e.in.ReadString('\n')
		line, whole := strings.CutSuffix(line, "\r\n")
		switch {
		case !whole:
			return nil, false
		case line == "":
			return lines, true
		case line[0] == ' ' && len(lines) > 0:
			lines[len(lines)-1] += "\r\n" + line
		default:
			lines = append(lines, line)
		}
	}
}

func (e httpEnd) readHead() seenMessage {
	if lines, _ := e.readSection(); len(lines) > 0 {
		return seenMessage{start: lines[0], fields: lines[1:], complete: true}
	}
	return seenMessage{}
}

// readBody reads the body of m. Without a header about its framing, it has the given one.
func (e httpEnd) readBody(m *seenMessage, otherwise framing) {
	var body strings.Builder
	var err error
	switch {
	case m.value("transfer-encoding") != "":
		m.trailers, err = e.readChunks(&body)
	case m.value("content-length") != "":
		length, _ := strconv.ParseInt(m.value("content-length"), 10, 64)
		_, err = io.CopyN(&body, e.in, length)
	case otherwise == byClose:
		_, err = io.Copy(&body, e.in)
	}
	m.body = body.String()
	m.complete = err == nil
}

func (e httpEnd) readChunks(body io.Writer) (trailers []string, err error) {
	for {
		line, readErr := e.in.ReadString('\n')
		digits, _, _ := strings.Cut(strings.TrimSpace(line), ";")
		size, parseErr := strconv.ParseInt(digits, 16, 64)
		if err := errors.Join(readErr, parseErr); err != nil {
			return nil, err
		}

		_, err := io.CopyN(body, e.in, size)
		lines, ok := e.readSection()
		switch {
		case err != nil || !ok || (size > 0 && len(lines) > 0):
			return nil, io.ErrUnexpectedEOF
		case size == 0:
			return lines, nil
		}
	}
}

// readRest returns all further bytes, followed by any error.
func (e httpEnd) readRest() string {
	rest, err := io.ReadAll(e.in)
	if err != nil {
		return string(rest) + err.Error()
	}
	return string(rest)
}

// An outcome is what both ends have seen of one exchange.
type outcome struct {
	request, response seenMessage
	interim           []seenMessage
}

// A replay is one plan in progress.
type replay struct {
	*plan
	outcome outcome

	requestBegun, responseBegun, responseEnded chan struct{}
	invited                                    chan bool // whether the client is to send the body that it has announced
}

// replayPlans runs plans on one connection to u.address, and returns what has happened. If proxied is set, the backend
// expects a connection of its own for each request.
func (u *tunnel) replayPlans(plans []*plan, seed uint64, proxied bool) (outcomes []outcome) {
	var replays []*replay
	for _, p := range plans {
		replays = append(replays, &replay{
			plan: p, invited: make(chan bool, 2),
			requestBegun: make(chan struct{}), responseBegun: make(chan struct{}), responseEnded: make(chan struct{}),
		})
	}

	var ends sync.WaitGroup
	client := newHTTPEnd(u.send(""), seed)
	ends.Go(func() { client.runClient(replays) })

	serve := func(replays ...*replay) {
		backend := newHTTPEnd(u.accept(), ^seed)
		ends.Go(func() {
			defer backend.conn.Close()
			for _, r := range replays {
				backend.serve(r)
			}
			if rest, _ := io.ReadAll(backend.in); len(rest) > 0 {
				u.Errorf("seed %d: the backend got %.100q after its request, want nothing", seed, rest)
			}
		})
	}
	for _, r := range replays {
		if proxied && !r.request.cutInHead() {
			serve(r)
		}
	}
	if !proxied {
		serve(replays...)
	}

	ends.Wait()
	for _, r := range replays {
		outcomes = append(outcomes, r.outcome)
	}
	return outcomes
}

func (e httpEnd) runClient(replays []*replay) {
	defer e.conn.Close()
	var reader sync.WaitGroup
	defer reader.Wait()
	reader.Go(func() {
		for _, r := range replays {
			e.readResponses(r)
		}
	})

	for i, r := range replays {
		if i > 0 && !r.pipelined {
			<-replays[i-1].responseEnded
		}
		e.sendRequest(r)
	}
}

func (e httpEnd) sendRequest(r *replay) {
	unsent := r.request.head
	if r.expects && r.request.body != "" {
		e.write(unsent)
		unsent = ""
		if !<-r.invited {
			return
		}
	}
	e.write(unsent + r.request.body + r.up)

	if r.request.reset {
		<-r.requestBegun
	}
	if r.request.cut || r.halfCloses || r.status == http.StatusSwitchingProtocols {
		e.end(r.request)
	}
}

func (e httpEnd) readResponses(r *replay) {
	defer close(r.responseEnded)

	m := e.readHead()
	for ; m.status()/100 == 1 && m.status() != http.StatusSwitchingProtocols; m = e.readHead() {
		r.outcome.interim = append(r.outcome.interim, m)
		if m.status() == http.StatusContinue && len(r.invited) == 0 {
			r.invited <- true
		}
	}
	r.invited <- m.status() < http.StatusMultipleChoices
	close(r.responseBegun)

	switch code := m.status(); {
	case code == http.StatusSwitchingProtocols:
		m.after = e.readRest()
	case code == 0 || code == http.StatusNoContent || code == http.StatusNotModified || r.method == http.MethodHead:
	default:
		e.readBody(&m, byClose)
	}
	r.outcome.response = m
}

// serve plays the backend's part in one exchange.
func (e httpEnd) serve(r *replay) {
	m := &r.outcome.request
	*m = e.readHead()
	close(r.requestBegun)
	if m.start == "" {
		return
	}

	e.write(r.interim)
	if !r.early {
		e.readBody(m, noBody)
	}

	e.write(r.response.head + r.response.body + r.down)
	if r.response.cut && !r.response.cutInHead() {
		<-r.responseBegun
	}
	switches := r.status == http.StatusSwitchingProtocols
	if r.response.cut || r.response.framing == byClose || switches {
		e.end(r.response)
	}

	if r.early {
		e.readBody(m, noBody)
	}
	if switches {
		m.after = e.readRest()
	}
}
