// Package memberlist runs hashicorp/memberlist and Serf between the members of a g2g network.
// This package is not meant for programs to import.
//
// memberlist insists on IP addresses, so the transport packs the first 120 bits of a node's ID into a
// private IPv6 address. That address never reaches a socket.
package memberlist

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/g2g-net/g2g/node"
)

const (
	streamService = "memberlist"
	packetService = "memberlist_packets" // one connection for each peer; a 16-bit length precedes each packet
	port          = 7946                 // memberlist needs one, so every node has the same
	privatePrefix = 0xfd                 // the first byte of a unique local IPv6 address
	maxQueued     = 64                   // packets for one peer
	maxQueues     = 4096                 // peers can make memberlist write to any address
	sendTimeout   = 5 * time.Second
)

// A Transport implements [memberlist.Transport]. A node can have one at a time.
type Transport struct {
	node    *node.Node
	ctx     context.Context // ends at Shutdown
	cancel  context.CancelFunc
	packets chan *memberlist.Packet
	streams chan net.Conn
	running sync.WaitGroup

	mu     sync.Mutex
	queues map[string]chan []byte // outgoing packets by address; nil after Shutdown
}

// NewTransport returns a transport that accepts the members in allow, which must include n itself
// for Serf to receive its own answers. Shutting memberlist down also shuts the transport down.
func NewTransport(n *node.Node, allow node.AllowList) (*Transport, error) {
	t := &Transport{node: n, packets: make(chan *memberlist.Packet), streams: make(chan net.Conn), queues: map[string]chan []byte{}}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	for service, handle := range map[string]func(net.Conn){streamService: t.deliver, packetService: t.receive} {
		listener, err := n.Listen(service, allow)
		if err != nil {
			return nil, errors.Join(err, t.Shutdown())
		}
		t.running.Go(func() { <-t.ctx.Done(); _ = listener.Close() })
		t.running.Go(func() {
			for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
				t.running.Go(func() { handle(conn) }) // the node limits each member's connections
			}
		})
	}
	return t, nil
}

// Address returns the address to pass to Join in order to reach a node.
func Address(id node.ID) string { return pack(id).String() }

// pack returns the private IPv6 address that holds the first 120 bits of id.
func pack(id node.ID) netip.AddrPort {
	ip := [16]byte{privatePrefix}
	copy(ip[1:], id[:])
	return netip.AddrPortFrom(netip.AddrFrom16(ip), port)
}

// dial connects to the node whose ID starts with the 120 bits in address, which are 24 characters as text.
func (t *Transport) dial(address, service string, timeout time.Duration) (net.Conn, error) {
	parsed, err := netip.ParseAddrPort(address)
	ip, id := parsed.Addr().As16(), node.ID{}
	if err != nil || ip[0] != privatePrefix || parsed.Port() != port {
		return nil, fmt.Errorf("dial %q: not the address of a g2g node; use the function Address", address)
	}
	copy(id[:], ip[1:])
	ctx, cancel := context.WithTimeout(t.ctx, timeout)
	defer cancel()
	return t.node.DialContext(ctx, "tcp", id.String()[:len("g2gn1_")+24]+":"+service)
}

// deliver passes an incoming stream to memberlist, or closes it if the transport shuts down first.
func (t *Transport) deliver(conn net.Conn) {
	select {
	case t.streams <- conn:
	case <-t.ctx.Done():
		_ = conn.Close()
	}
}

// DialTimeout opens a stream to a peer.
func (t *Transport) DialTimeout(address string, timeout time.Duration) (net.Conn, error) {
	return t.dial(address, streamService, timeout)
}

// FinalAdvertiseAddr returns this node's address, regardless of the configured one.
func (t *Transport) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	return pack(t.node.ID()).Addr().AsSlice(), port, nil
}

// PacketCh returns the incoming packets. Their From addresses are authenticated.
func (t *Transport) PacketCh() <-chan *memberlist.Packet { return t.packets }

// StreamCh returns the incoming streams.
func (t *Transport) StreamCh() <-chan net.Conn { return t.streams }

// Shutdown closes the listeners, drops queued packets and waits for the transport's goroutines.
func (t *Transport) Shutdown() error {
	t.mu.Lock()
	t.queues = nil
	t.mu.Unlock()
	t.cancel()
	t.running.Wait()
	return nil
}

// WriteTo queues a packet without blocking. Like UDP, it drops the packet if the peer's queue is full
// or the peer cannot be reached.
func (t *Transport) WriteTo(packet []byte, address string) (time.Time, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	queue := t.queues[address]
	switch {
	case len(packet) > math.MaxUint16:
		return time.Time{}, fmt.Errorf("send packet: %d bytes exceed the limit of %d", len(packet), math.MaxUint16)
	case t.queues == nil:
		return time.Time{}, net.ErrClosed
	case queue == nil && len(t.queues) == maxQueues:
		return time.Time{}, fmt.Errorf("send packet: already sending to the limit of %d peers", maxQueues)
	case queue == nil:
		queue = make(chan []byte, maxQueued)
		t.queues[address] = queue
		t.running.Go(func() { t.send(address, queue) })
	}
	select {
	case queue <- append(binary.BigEndian.AppendUint16(nil, uint16(len(packet))), packet...): //nolint:gosec // checked above
	default:
	}
	return time.Now(), nil
}

// send writes a peer's packets until the connection fails or is idle, and then discards the queue.
func (t *Transport) send(address string, queue <-chan []byte) {
	defer func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		delete(t.queues, address)
	}()
	conn, err := t.dial(address, packetService, sendTimeout)
	if err != nil {
		return
	}
	defer conn.Close()
	for err == nil {
		select {
		case frame := <-queue:
			_ = conn.SetWriteDeadline(time.Now().Add(sendTimeout)) // fails only if Write does too
			_, err = conn.Write(frame)
		case <-time.After(time.Minute):
			return
		case <-t.ctx.Done():
			return
		}
	}
}

// receive passes a connection's packets to memberlist. It holds one at a time.
func (t *Transport) receive(conn net.Conn) {
	defer conn.Close()
	defer context.AfterFunc(t.ctx, func() { _ = conn.Close() })()
	from := net.UDPAddrFromAddrPort(pack(conn.RemoteAddr().(node.Addr).ID))
	for size := uint16(0); binary.Read(conn, binary.BigEndian, &size) == nil; {
		packet := make([]byte, size)
		if _, err := io.ReadFull(conn, packet); err != nil {
			return
		}
		select {
		case t.packets <- &memberlist.Packet{Buf: packet, From: from, Timestamp: time.Now()}:
		case <-t.ctx.Done():
			return
		}
	}
}
