package e2e

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"
)

// BenchmarkQuietDevice measures the traffic of a device behind NAT with the settings of the deployment
// guide, in a network of 32. Every member then calls it, and it loses its link. Run it with -benchtime 1x.
//
// Of the 31 other members, one or all are public.
func BenchmarkQuietDevice(b *testing.B) {
	for _, public := range []int{1, 31} {
		b.Run(fmt.Sprint("public=", public), func(b *testing.B) {
			l := newLab(b, 0)
			others, router := measureDevice(b, l, 31, public, "30s")

			awaitDead := startAwait(b, others, "peer:device=dead", 2*time.Minute)
			l.cut(router.host)
			b.ReportMetric(awaitDead(time.Now()).Seconds(), "s-to-detect")
		})
	}

	// With such long intervals, little remains but the pings that keep NAT mappings open.
	b.Run("floor", func(b *testing.B) { measureDevice(b, newLab(b, 0), 4, 2, "10m") })
}

// measureDevice adds a device behind NAT to a network of count members, some of them public. After two minutes, it
// counts the device's IP bytes for ten, and then checks that every member can call it.
func measureDevice(b *testing.B, l *lab, count, public int, interval string) (others []*site, router *natRouter) {
	const settleMinutes, minutes, minutesPerMonth = 2, 10, 30 * 24 * 60
	l.public = true
	for i := range count {
		if name := fmt.Sprint("n", i); i < public {
			others = append(others, l.add().site(name))
		} else {
			others = append(others, l.addNAT(fmt.Sprint("192.168.", i)).addHost().site(name))
		}
	}
	network(b, others)

	router = l.addNAT("192.168.100")
	device := router.addHost().site("device")
	device.env = append(device.env, "G2G_GOSSIP_INTERVAL="+interval, "G2G_SIGNATURE_PERIOD="+interval)
	startMembers(others[0], device)

	minuteTicks := time.Tick(time.Minute)
	for range settleMinutes {
		<-minuteTicks
	}
	bytesAtStart := router.ipBytes()
	var perMinute []int
	for range minutes {
		before := router.ipBytes()
		<-minuteTicks
		perMinute = append(perMinute, router.ipBytes()-before)
	}
	b.Log("bytes in each minute:", perMinute)
	b.ReportMetric(float64(router.ipBytes()-bytesAtStart)*minutesPerMonth/minutes/1e6, "MB/30days")

	for _, s := range others {
		if err := s.ping(device); err != nil {
			b.Error(err)
		}
	}
	checkNeverDead(b, append(others, device)...)
	return others, router
}

// ipBytes returns the size of all IP packets between the host and the lab's router, in both directions.
func (h *host) ipBytes() (total int) {
	const ethernetHeader = 14
	data, err := os.ReadFile(fmt.Sprintf("/proc/%d/net/dev", h.id))
	if err != nil {
		h.t.Fatal(err)
	}
	_, counters, _ := strings.Cut(string(data), "wan0:")
	// Columns 0 and 1 are the received bytes and packets, and 8 and 9 the sent ones. The bytes include an Ethernet header per
	// packet.
	for column, weight := range map[int]int{0: 1, 1: -ethernetHeader, 8: 1, 9: -ethernetHeader} {
		n, err := strconv.Atoi(strings.Fields(counters)[column])
		if err != nil {
			h.t.Fatal(err)
		}
		total += n * weight
	}
	return total
}
