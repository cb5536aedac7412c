package proxy

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// permittedDifferences turn what the ends of a direct connection see into what they must see through the proxy. Each is a row
// of the reference, which cites the RFCs.
var permittedDifferences = []struct {
	name  string
	apply func(p *plan, o *outcome)
}{
	{"Target", func(_ *plan, o *outcome) {
		o.request.start = strings.Replace(o.request.start, "http://db.g2g", "", 1)
		o.request.replace("other.g2g:81", "db.g2g")
	}},
	{"Hop-by-hop headers", func(p *plan, o *outcome) {
		for _, m := range o.messages() {
			m.remove("proxy-authorization", "proxy-connection", "keep-alive")
			upgrades := (m == &o.request && p.upgrade) || m.status() == http.StatusSwitchingProtocols
			if !upgrades {
				m.remove(append(m.connectionOptions(), "connection")...)
			}
		}
	}},
	{"Framing", func(p *plan, o *outcome) {
		for _, m := range o.messages() {
			m.replace("\r\n ", " ")
			m.keepFirst("content-length")
			if m.value("transfer-encoding") != "" {
				m.remove("content-length")
			}
		}
		if p.response.framing == byClose && o.response.start != "" {
			o.response.fields = append(o.response.fields, "Transfer-Encoding: chunked")
		}
	}},
	{"Version", func(p *plan, o *outcome) {
		o.request.start = strings.Replace(o.request.start, "HTTP/1.0", "HTTP/1.1", 1)
		o.response.start = strings.Replace(o.response.start, "HTTP/1.0", "HTTP/1.1", 1)
		if p.http10 {
			o.interim = nil
			o.response.start = strings.Replace(o.response.start, "HTTP/1.1", "HTTP/1.0", 1)
			o.response.remove("transfer-encoding")
			o.response.trailers = nil
		}
	}},
	{"Invalid messages", func(p *plan, o *outcome) {
		if p.request.cutInHead() {
			o.response = seenMessage{start: "g2g 400"}
		}
		if p.response.cutInHead() {
			o.response = seenMessage{start: "g2g 502"}
		}
	}},
}

// Generated exchanges look the same to both ends, whether they run directly or through the proxy.
func TestHTTPProxyMatchesADirectConnection(t *testing.T) {
	proxied := newHTTPProxy(t, "")
	direct := &tunnel{T: t, backend: proxied.backend, address: proxied.backend.Addr().String()}
	needed := map[string]bool{}

	for seed := range testenv.ByTier[uint64](150, 600, 5000) {
		plans := generator{rand.New(rand.NewPCG(seed, 0))}.plans()
		wants := direct.replayPlans(plans, seed, false)
		gots := proxied.replayPlans(plans, seed, true)

		for i, p := range plans {
			got, want := gots[i], wants[i]
			for _, difference := range permittedDifferences {
				before := want.String()
				difference.apply(p, &want)
				needed[difference.name] = needed[difference.name] || want.String() != before
			}
			got.ignoreProxyWording()
			got.ignoreTiming(p)
			want.ignoreTiming(p)
			if !slices.EqualFunc(got.messages(), want.messages(), sameMessage) {
				t.Fatalf("seed %d, exchange %d of %d:\ngot:%s\nwant:%s", seed, i+1, len(plans), &got, &want)
			}
		}
	}
	proxied.awaitIdle()

	reference, err := os.ReadFile("../../../docs/reference/http-proxy.md")
	if err != nil {
		t.Fatal(err)
	}
	for name, isNeeded := range needed {
		if stated := strings.Contains(string(reference), "\n| "+name+" |"); !isNeeded || !stated {
			t.Errorf("difference %q: needed is %t and stated in the reference is %t, want both", name, isNeeded, stated)
		}
	}
}

func sameMessage(a, b *seenMessage) bool {
	return a.String() == b.String() && slices.Equal(a.fields, b.fields) // String shortens long fields
}

// ignoreProxyWording drops the Connection header of the proxy's own hop, and all but the status of its own response.
func (o *outcome) ignoreProxyWording() {
	o.response.fields = slices.DeleteFunc(o.response.fields, func(field string) bool {
		return field == "Connection: close" || field == "Connection: keep-alive"
	})
	if o.response.value("x-content-type-options") != "" {
		o.response = seenMessage{start: fmt.Sprint("g2g ", o.response.status())}
	}
}

// ignoreTiming drops how much has arrived before a reset, which varies even on a direct connection.
func (o *outcome) ignoreTiming(p *plan) {
	if p.request.reset && strings.HasPrefix(p.request.payload, o.request.body) {
		o.request.body = ""
		*o = outcome{request: o.request}
	}

	// Without chunks, only a reset can show a client that a part is missing.
	proxyResets := p.response.cut && p.response.framing == byChunks && p.http10
	if (p.response.reset || proxyResets) && strings.HasPrefix(p.response.payload, o.response.body) {
		o.response.body = ""
	}
}

func (o *outcome) messages() []*seenMessage {
	all := []*seenMessage{&o.request}
	for i := range o.interim {
		all = append(all, &o.interim[i])
	}
	return append(all, &o.response)
}

func (o *outcome) String() string {
	var b strings.Builder
	for _, m := range o.messages() {
		fmt.Fprint(&b, "\n\t", m)
	}
	return b.String()
}

// remove deletes the headers and trailers with any of the keys.
func (m *seenMessage) remove(keys ...string) {
	matches := func(field string) bool { return slices.Contains(keys, keyOf(field)) }
	m.fields = slices.DeleteFunc(m.fields, matches)
	m.trailers = slices.DeleteFunc(m.trailers, matches)
}

// keepFirst deletes all but the first header with a key.
func (m *seenMessage) keepFirst(key string) {
	if i := slices.IndexFunc(m.fields, func(field string) bool { return keyOf(field) == key }); i >= 0 {
		first := m.fields[i]
		m.remove(key)
		m.fields = slices.Insert(m.fields, i, first)
	}
}

func (m *seenMessage) replace(old, with string) {
	for i, field := range m.fields {
		m.fields[i] = strings.ReplaceAll(field, old, with)
	}
}

func (m *seenMessage) connectionOptions() (keys []string) {
	for _, field := range m.fields {
		if list, ok := strings.CutPrefix(strings.ToLower(field), "connection: "); ok {
			keys = append(keys, strings.Split(list, ", ")...)
		}
	}
	return keys
}
