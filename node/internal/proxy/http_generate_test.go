package proxy

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"unicode"
)

// A framing is how a message shows where its body ends.
type framing int

const (
	noBody framing = iota
	byLength
	byChunks
	byClose
)

// A wireMessage is a generated message.
type wireMessage struct {
	head, body string // as they are sent, so after any cut
	framing    framing
	payload    string // the whole body without framing
	cut        bool   // the sender ends the connection in the middle of the message
	reset      bool   // with a reset instead of a half-close
}

func (m wireMessage) cutInHead() bool { return m.cut && !strings.HasSuffix(m.head, "\r\n\r\n") }

// A plan is what the client and the backend do in one exchange.
type plan struct {
	method            string
	http10            bool
	request, response wireMessage
	interim           string
	status            int

	pipelined  bool // the client does not wait for earlier responses
	expects    bool // the client sends the body only after status 100 or a success
	early      bool // the backend responds before it reads the body
	upgrade    bool // the client asks for one
	halfCloses bool // the client does so right after the request

	up, down string // what follows status 101
}

// A generator makes plans.
type generator struct{ *rand.Rand }

func (g generator) oneIn(n int) bool { return g.IntN(n) == 0 }

func pick[T any](g generator, choices ...T) T { return choices[g.IntN(len(choices))] }

// plans returns the exchanges of one connection.
func (g generator) plans() []*plan {
	plans := make([]*plan, 1+g.IntN(3))
	for i := range plans {
		p := &plan{method: pick(g, "GET", "HEAD", "POST", "POST", "PUT", "OPTIONS", "purge"), http10: g.oneIn(5), pipelined: g.oneIn(2)}
		isLast := i == len(plans)-1
		g.request(p, i, isLast)
		g.response(p, isLast)
		if isLast {
			g.ending(p)
		}
		plans[i] = p
	}
	return plans
}

func (g generator) request(p *plan, index int, isLast bool) {
	version := "HTTP/1.1"
	body := pick(g, noBody, byLength, byChunks)
	fields := []string{pick(g, "Host: db.g2g", "Host: other.g2g:81")}
	if p.http10 {
		version = "HTTP/1.0"
		body = min(body, byLength)
	}

	switch closes := isLast && g.oneIn(3); {
	case closes && !p.http10:
		fields = append(fields, "Connection: close")
	case !closes && p.http10:
		fields = append(fields, "Connection: keep-alive")
	}
	if !p.http10 && body != noBody && g.oneIn(3) {
		p.expects = true
		fields = append(fields, "Expect: 100-continue")
	}
	if g.oneIn(5) {
		p.upgrade = !p.http10
		fields = append(fields, "Connection: Upgrade, HTTP2-Settings", "Upgrade: h2c", "HTTP2-Settings: AAMAAABk")
	}
	if body == byChunks && isLast && g.oneIn(4) {
		fields = append(fields, "Content-Length: 3")
	}

	target := pick(g, "", "?", "a%2Fb|c", "../%7e?x=1;y=%zz", "/é", "?u=http://b/#c")
	p.request = g.message(fmt.Sprintf("%s http://db.g2g/%d/%s %s", p.method, index, target, version), fields, body)
}

func (g generator) response(p *plan, isLast bool) {
	p.status = pick(g, 200, 200, 202, 202, 204, 304, 413, 599)
	p.early = g.oneIn(3)
	for g.oneIn(4) {
		p.interim += g.message(pick(g, "HTTP/1.1 102 Processing", "HTTP/1.1 103 Early Hints"), nil, noBody).head
	}
	answersInstead := p.early && isLast && g.oneIn(2)
	if p.expects && !answersInstead {
		p.interim += "HTTP/1.1 100 Continue\r\n\r\n"
	}

	if p.upgrade && isLast && !g.oneIn(4) {
		p.status = http.StatusSwitchingProtocols
		p.response = g.message("HTTP/1.1 101 Switching Protocols", []string{"Connection: Upgrade", "Upgrade: h2c"}, noBody)
		p.up = g.payload()
		p.down = g.payload()
		return
	}

	body := pick(g, byLength, byChunks, byClose)
	switch {
	case p.status == http.StatusNoContent || p.status == http.StatusNotModified:
		body = noBody
	case !isLast && (body == byClose || p.http10):
		body = byLength
	}
	version := "HTTP/1.1"
	if isLast && body != byChunks && g.oneIn(3) {
		version = "HTTP/1.0"
	}
	var fields []string
	if body == byChunks && g.oneIn(4) {
		fields = append(fields, "Content-Length: 3")
	}

	p.response = g.message(fmt.Sprintf("%s %d %s", version, p.status, pick(g, "OK", "", "Très  bien")), fields, body)
	if p.method == http.MethodHead {
		p.response = wireMessage{head: p.response.head}
	}
}

// ending decides how the connection ends after its last exchange.
func (g generator) ending(p *plan) {
	p.halfCloses = g.oneIn(3)
	if p.early || p.status == http.StatusSwitchingProtocols || g.oneIn(2) {
		return
	}

	p.pipelined = false // a reset would destroy a varying part of the earlier responses
	m := pick(g, &p.request, &p.response)
	m.cut = true
	switch {
	case m.body == "" || g.oneIn(4):
		m.head = m.head[:1+g.IntN(len(m.head)-1)]
		m.body = ""
		return
	case g.oneIn(2): // in or near the trailers
		m.body = m.body[:len(m.body)-1-g.IntN(min(len(m.body), 30))]
	default:
		m.body = m.body[:g.IntN(len(m.body))]
	}
	m.reset = g.oneIn(2)
}

// message returns a message with the given fields and some others.
func (g generator) message(start string, fields []string, body framing) wireMessage {
	m := wireMessage{framing: body}
	if body != noBody {
		m.payload = g.payload()
		m.body = m.payload
	}

	if body == byLength {
		for range pick(g, 1, 1, 1, 2) {
			fields = append(fields, fmt.Sprint("Content-Length: ", len(m.payload)))
		}
	}
	if body == byChunks {
		fields = append(fields, "Transfer-Encoding: chunked")
		m.body = g.chunked(m.payload)
	}
	for range g.IntN(6) {
		fields = append(fields, pick(g,
			"Pragma: no-cache", "Cookie: a=1", "Cookie: b=2", "User-Agent:", "X-Space:\t a  b ", "X_Text: é", "X-Folded: a\r\n b",
			"X-Forwarded-For: client", "Trailer: Sum", "Content-Encoding: gzip", "X-Long: "+strings.Repeat("x", 9000),
			"Proxy-Authorization: secret", "Proxy-Connection: keep-alive", "Keep-Alive: timeout=5", "Connection: x-hop", "X-Hop: 1",
		))
	}

	m.head = start + "\r\n" + g.section(fields)
	return m
}

// section returns fields in a random order, with names in random case.
func (g generator) section(fields []string) string {
	var b strings.Builder
	for _, i := range g.Perm(len(fields)) {
		name, value, _ := strings.Cut(fields[i], ":")
		name = strings.Map(func(r rune) rune { return pick(g, r, r, unicode.ToUpper(r), unicode.ToLower(r)) }, name)
		b.WriteString(name + ":" + value + "\r\n")
	}
	return b.String() + "\r\n"
}

func (g generator) chunked(payload string) string {
	var b strings.Builder
	for payload != "" {
		size := 1 + g.IntN(len(payload))
		fmt.Fprintf(&b, pick(g, "%x", "%X", "00%x", "%x;name=value")+"\r\n%s\r\n", size, payload[:size])
		payload = payload[size:]
	}
	trailers := []string{"Sum: abc", "Undeclared: 1", "Sum: def", "Proxy-Authorization: secret"}
	return b.String() + "0\r\n" + g.section(trailers[:g.IntN(len(trailers)+1)])
}

// payload returns a body, which can look like framing and like another message.
func (g generator) payload() string {
	if g.oneIn(8) {
		return "0\r\n\r\nGET http://db.g2g/0/ HTTP/1.1\r\nHost: db.g2g\r\n\r\n"
	}
	return string(randomBytes(g.Rand))
}
