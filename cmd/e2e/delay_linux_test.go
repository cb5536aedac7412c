package e2e

import (
	"cmp"
	"container/heap"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"os"
	"runtime"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// A delayer adds latency between the hosts of a lab. The router sends every packet to a TUN device, from which the delayer reads
// it and to which it writes it back after the delay. Packets without a delay take the same path, so the latency within a region
// is this machine's overhead. Packets from one host to another stay in order.
type delayer struct {
	device *os.File
	wake   chan struct{}

	mu     sync.Mutex
	random *rand.Rand
	region map[netip.Addr]int
	last   map[[2]netip.Addr]time.Time // delivery time of the latest packet, by source and destination
	queue  packets
	passed int           // packets so far, which numbers them
	fixed  time.Duration // if set, the RTT between any two hosts, without jitter
}

// regionBands are the RTTs of the lab. The RTT between regions a and b is regionBands[a xor b], so with four regions every host
// sees all of them.
var regionBands = [4]time.Duration{0, 15 * time.Millisecond, 80 * time.Millisecond, 200 * time.Millisecond}

// delayJitter is the standard deviation of a one-way delay, as a fraction of that delay.
const delayJitter = .10

// delay puts a delayer between the hosts until the test ends. Host i is in region(i).
func (l *lab) delay(region func(i int) int) *delayer {
	l.t.Helper()
	d := &delayer{
		device: newDevice(l.t, l.router, "delay"), wake: make(chan struct{}, 1), random: rand.New(rand.NewPCG(1, 1)),
		region: map[netip.Addr]int{}, last: map[[2]netip.Addr]time.Time{},
	}
	l.router.sh(`
		ip link set delay up
		ip route add default dev delay table 7`)
	for i, h := range l.hosts {
		d.move(h, region(i))
		l.router.sh(fmt.Sprintf("ip rule add pref 7 iif v%d lookup 7", i+1))
	}
	var both sync.WaitGroup
	closed := make(chan struct{})
	both.Go(func() { d.read(l.t) })
	both.Go(func() { d.write(l.t, closed) })
	l.t.Cleanup(func() {
		close(closed)
		_ = d.device.Close()
		both.Wait()
	})
	return d
}

// delayAll sets the same RTT between any two of the lab's current hosts.
func (l *lab) delayAll(rtt time.Duration) {
	l.t.Helper()
	d := l.delay(func(int) int { return 0 })
	l.router.sh("ip link set delay txqueuelen 5000") // a late read must not lose packets
	d.mu.Lock()
	defer d.mu.Unlock()
	d.fixed = rtt
}

// newDevice creates a TUN device on a host, and returns the file through which this process reads and writes its packets.
func newDevice(t testing.TB, h *host, name string) *os.File {
	t.Helper()
	// The thread enters another namespace. It must return and be unlocked: if it exited, the processes that it
	// has started would be killed.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	home, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		t.Fatal(err)
	}
	defer home.Close()
	target, err := os.Open(h.at)
	if err != nil {
		t.Fatal(err)
	}
	defer target.Close()
	if err := unix.Setns(int(target.Fd()), unix.CLONE_NEWNET); err != nil {
		t.Fatalf("enter %s: %v", h.at, err)
	}
	device, err := openDevice(name)
	if err := unix.Setns(int(home.Fd()), unix.CLONE_NEWNET); err != nil {
		t.Fatalf("return from %s: %v", h.at, err)
	}
	if err != nil {
		testenv.Missing(t, "cannot create a network device: %v", err)
	}
	return device
}

// openDevice creates a TUN device in the current thread's network namespace.
func openDevice(name string) (*os.File, error) {
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, fmt.Errorf("open /dev/net/tun: %w", err)
	}
	request, err := unix.NewIfreq(name)
	if err == nil {
		request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
		err = unix.IoctlIfreq(fd, unix.TUNSETIFF, request)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("make the device %s: %w", name, err), unix.Close(fd))
	}
	return os.NewFile(uintptr(fd), name), nil
}

// move puts a host into a region.
func (d *delayer) move(h *host, region int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.region[netip.MustParseAddr(h.ip)] = region
}

// band returns the RTT between two hosts.
func (d *delayer) band(a, b *host) time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.between(netip.MustParseAddr(a.ip), netip.MustParseAddr(b.ip))
}

// between returns the RTT between the regions of two addresses. The caller must hold d.mu.
func (d *delayer) between(a, b netip.Addr) time.Duration { return regionBands[d.region[a]^d.region[b]] }

// maxPacket is the size of the largest IP packet.
const maxPacket = 1 << 16

// read enqueues each packet from the device until the device is closed.
func (d *delayer) read(t testing.TB) {
	buffer := make([]byte, maxPacket)
	for {
		n, err := d.device.Read(buffer)
		if err != nil {
			if !errors.Is(err, os.ErrClosed) {
				t.Errorf("read the delayer's device: %v", err)
			}
			return
		}
		d.enqueue(time.Now(), append([]byte{}, buffer[:n]...))
	}
}

// enqueue schedules the delivery of a packet. It drops packets other than IPv4.
func (d *delayer) enqueue(now time.Time, packet []byte) {
	const sourceOffset, headerSize = 12, 20
	if len(packet) < headerSize || packet[0]>>4 != 4 {
		return
	}
	from, to := netip.AddrFrom4([4]byte(packet[sourceOffset:])), netip.AddrFrom4([4]byte(packet[sourceOffset+4:]))
	d.mu.Lock()
	defer d.mu.Unlock()
	oneWay := float64(d.between(from, to)) / 2 * max(.5, 1+delayJitter*d.random.NormFloat64())
	due := now.Add(cmp.Or(d.fixed/2, time.Duration(oneWay)))
	// Jitter must not let a packet overtake an earlier one between the same hosts.
	if last := d.last[[2]netip.Addr{from, to}]; last.After(due) {
		due = last
	}
	d.last[[2]netip.Addr{from, to}] = due
	d.passed++
	heap.Push(&d.queue, delayed{due, d.passed, packet})
	select {
	case d.wake <- struct{}{}:
	default:
	}
}

// write returns each packet to the device when it is due, until closed is closed.
func (d *delayer) write(t testing.TB, closed <-chan struct{}) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
		case <-d.wake:
		case <-closed:
			return
		}
		for {
			packet, next := d.due(time.Now())
			if packet == nil {
				timer.Reset(next)
				break
			}
			if _, err := d.device.Write(packet); err != nil && !errors.Is(err, os.ErrClosed) {
				t.Errorf("write to the delayer's device: %v", err)
				return
			}
		}
	}
}

// due removes and returns the next packet if it is due. Otherwise, it returns how long to wait.
func (d *delayer) due(now time.Time) (packet []byte, next time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.queue) == 0 {
		return nil, time.Hour
	}
	if next = d.queue[0].due.Sub(now); next > 0 {
		return nil, next
	}
	return heap.Pop(&d.queue).(delayed).packet, 0
}

// delayed is a packet in transit. Its number keeps packets with the same due time in order.
type delayed struct {
	due    time.Time
	number int
	packet []byte
}

// packets is a heap with the packet that is due first at the top.
type packets []delayed

func (q packets) Len() int { return len(q) }
func (q packets) Less(i, j int) bool {
	return q[i].due.Before(q[j].due) || q[i].due.Equal(q[j].due) && q[i].number < q[j].number
}
func (q packets) Swap(i, j int) { q[i], q[j] = q[j], q[i] }
func (q *packets) Push(x any)   { *q = append(*q, x.(delayed)) }
func (q *packets) Pop() any {
	last := (*q)[len(*q)-1]
	*q = (*q)[:len(*q)-1]
	return last
}
