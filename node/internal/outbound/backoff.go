package outbound

import (
	"net"
	"net/url"
	"regexp"
	"sync"
	"time"
)

// maxRejected is for how many addresses in a row a login must fail before the others wait too. Some
// proxies answer a forbidden destination as they do a wrong password.
const maxRejected = 3

const firstDelay, maxDelay = 2 * time.Second, time.Minute

// loginFailure matches text, because package proxy exports no errors.
var loginFailure = regexp.MustCompile(`: (40[17] [A-Za-z ]+|username/password authentication failed|no acceptable authentication methods)$`)

// LoginFailed reports whether an error of [Dial] means that the proxy wants other credentials.
func LoginFailed(err error) bool { return err != nil && loginFailure.MatchString(err.Error()) }

// A Backoff spaces out a node's failed logins, which can lock an account. It is safe for concurrent use.
type Backoff struct {
	mu       sync.Mutex
	proxy    string          // the URL that the other fields describe
	good     string          // the address of the last success; it waits only once it is rejected itself
	rejected map[string]bool // the addresses whose login has failed since then
	err      error           // of the last failed login
	delay    time.Duration
	next     time.Time
	retrying bool
}

// Do calls dial, which connects to address through via, or repeats the error of a recent failed login.
func (b *Backoff) Do(via *url.URL, address string, dial func() (net.Conn, error)) (net.Conn, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	retry := b.proxy == via.String() && address != b.good && (b.rejected[address] || len(b.rejected) == maxRejected)
	if retry {
		if b.retrying || time.Now().Before(b.next) {
			return nil, b.err
		}
		b.retrying = true
		defer func() { b.retrying = false }()
	}
	b.mu.Unlock()
	conn, err := dial()
	b.mu.Lock()
	if err == nil || b.proxy != via.String() {
		b.proxy, b.good, b.rejected, b.delay = via.String(), address, map[string]bool{}, firstDelay
	}
	if via.User != nil && LoginFailed(err) {
		if address == b.good {
			b.good = ""
		}
		if retry {
			b.delay = min(2*b.delay, maxDelay)
		} else if len(b.rejected) < maxRejected {
			b.rejected[address] = true
		}
		b.err, b.next = err, time.Now().Add(b.delay)
	}
	return conn, err
}
