package memberlist_test

import (
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/g2g-net/g2g/node/sim"
)

// The course of TestTurnover, in virtual time.
const (
	meanLife     = time.Hour
	joinSpacing  = 50 * time.Millisecond // between the first members
	settleTime   = time.Minute           // between their last join and the first leave
	warmUp       = time.Minute           // turnover before the window
	window       = 4 * time.Minute       // at least one push/pull interval, up to 4,096 members
	leaveTimeout = 5 * time.Second
)

// Estimates of what the network adds to the payload. They include Ethernet headers, as the figures for g2g do.
const (
	udpHeaders      = 14 + 20 + 8
	tcpHeaders      = 14 + 20 + 32 // with timestamps
	segmentSize     = 1448
	controlSegments = 3 + 4 // to open and to close a connection
)

// TestTurnover measures memberlist's traffic while members leave gracefully and new ones join through the first. It is
// the counterpart of TestTurnoverCost in node/sim, and runs only if TURNOVER_NODES gives the number of members:
//
//	TURNOVER_NODES=250 go -C .ci/memberlist test -run TestTurnover -v -timeout 3h
func TestTurnover(t *testing.T) {
	nodes := number("TURNOVER_NODES", 0)
	if nodes < 2 {
		t.Skip("set TURNOVER_NODES to the number of members, at least 2")
	}

	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, nodes)
		defer c.shutdown()
		for range nodes {
			c.add()
			time.Sleep(joinSpacing)
		}
		time.Sleep(settleTime)
		c.turnover(warmUp)

		steady := slices.Clone(c.running)
		for _, m := range steady {
			m.payload.Store(0)
			m.headers.Store(0)
		}
		began := time.Now()
		c.turnover(window)
		steady = slices.DeleteFunc(steady, func(m *member) bool { return !slices.Contains(c.running, m) })

		elapsed := time.Since(began)
		payload := summarize(steady, elapsed, func(m *member) int64 { return m.payload.Load() })
		framed := summarize(steady, elapsed, func(m *member) int64 { return m.payload.Load() + m.headers.Load() })
		fewest := nodes
		for _, m := range steady {
			fewest = min(fewest, m.list.NumMembers())
		}
		t.Logf("\n| nodes | payload KB/s, median | busiest | with headers, median | busiest | fewest members listed |"+
			"\n| %d | %s | %s | %d |", nodes, payload, framed, fewest)
	})
}

// summarize returns the median and the highest rate of the members in KB/s, as two table cells.
func summarize(members []*member, elapsed time.Duration, bytes func(*member) int64) string {
	var rates []float64
	for _, m := range members {
		rates = append(rates, float64(bytes(m))/1000/elapsed.Seconds())
	}
	slices.Sort(rates)
	return fmt.Sprintf("%.2f | %.1f", rates[len(rates)/2], rates[len(rates)-1])
}

// A cluster is a network of memberlist's members under turnover.
type cluster struct {
	t         *testing.T
	random    *rand.Rand
	spacing   time.Duration // between two replacements
	byAddress map[string]*member
	unstarted []*member
	running   []*member // the first never leaves
	leaving   sync.WaitGroup
}

// newCluster creates the transports of all members that will ever run, because running members read the maps of
// addresses without a lock.
func newCluster(t *testing.T, nodes int) *cluster {
	c := &cluster{
		t: t, random: rand.New(rand.NewPCG(1, 3)),
		spacing: meanLife / time.Duration(nodes-1), byAddress: map[string]*member{},
	}
	h := &hub{ports: map[string]*port{}, rtt: value(sim.Parse("regions", "nodes 2"))[0].RTT}
	for i := range nodes + c.replacements(warmUp) + c.replacements(window) {
		m := &member{port: h.port(i), name: fmt.Sprintf("n%d", i), peers: c.byAddress}
		c.byAddress[m.address.String()] = m
		c.unstarted = append(c.unstarted, m)
	}
	return c
}

// replacements returns how many members are replaced in a period, rounded up.
func (c *cluster) replacements(period time.Duration) int {
	return int((period + c.spacing - 1) / c.spacing)
}

// add starts a member with the default settings for a LAN and with encryption. It joins through the first member.
func (c *cluster) add() {
	m := c.unstarted[0]
	c.unstarted = c.unstarted[1:]

	config := memberlist.DefaultLANConfig()
	config.Name = m.name
	config.Transport = m
	config.SecretKey = make([]byte, 32)
	config.Logger = log.New(io.Discard, "", 0)
	m.list = value(memberlist.Create(config))
	c.running = append(c.running, m)

	first := c.running[0]
	if m == first {
		return
	}
	if _, err := m.list.Join([]string{first.address.String()}); err != nil {
		c.t.Errorf("%s failed to join: %v", m.name, err)
	}
}

// turnover replaces random members at even intervals, for at least the given period.
func (c *cluster) turnover(period time.Duration) {
	for range c.replacements(period) {
		i := 1 + c.random.IntN(len(c.running)-1)
		m := c.running[i]
		c.running = slices.Delete(c.running, i, i+1)
		c.leaving.Go(func() {
			// Leave blocks until its announcement has gone out. A member that times out exits anyway.
			_ = m.list.Leave(leaveTimeout)
			_ = m.list.Shutdown()
		})

		c.add()
		time.Sleep(c.spacing)
	}
}

// shutdown stops all members, and waits for their timers.
func (c *cluster) shutdown() {
	c.leaving.Wait()
	for _, m := range c.running {
		_ = m.list.Shutdown()
	}
	time.Sleep(time.Minute)
}

// A member is a transport that counts its bytes in both directions, and the memberlist that uses it.
type member struct {
	*port
	name    string
	list    *memberlist.Memberlist
	peers   map[string]*member // by address
	payload atomic.Int64
	headers atomic.Int64
}

// count adds traffic to both of its ends.
func (m *member) count(peer string, payload, headers int) {
	for _, end := range []*member{m, m.peers[peer]} {
		end.payload.Add(int64(payload))
		end.headers.Add(int64(headers))
	}
}

func (m *member) WriteTo(b []byte, to string) (time.Time, error) {
	m.count(to, len(b), udpHeaders)
	return m.port.WriteTo(b, to)
}

func (m *member) DialTimeout(to string, timeout time.Duration) (net.Conn, error) {
	conn, err := m.port.DialTimeout(to, timeout)
	if err != nil {
		return nil, err
	}
	return &meteredConn{Conn: conn, dialer: m, peer: to}, nil
}

// A meteredConn is the dialer's end of a stream, such as a push/pull. It counts the stream's traffic when it is closed.
type meteredConn struct {
	net.Conn
	dialer        *member
	peer          string
	read, written int
}

func (c *meteredConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.read += n
	return n, err
}

func (c *meteredConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	c.written += n
	return n, err
}

func (c *meteredConn) Close() error {
	segments := controlSegments + segmentsFor(c.read) + segmentsFor(c.written)
	c.dialer.count(c.peer, c.read+c.written, segments*tcpHeaders)
	return c.Conn.Close()
}

// segmentsFor returns the TCP segments that carry and acknowledge some bytes. Every second one is acknowledged.
func segmentsFor(bytes int) int {
	data := (bytes + segmentSize - 1) / segmentSize
	return data + (data+1)/2
}
