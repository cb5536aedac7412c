package services

import (
	"fmt"
	"math"

	"github.com/KimMachineGun/automemlimit/memlimit"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/gossip"
)

// minMemory is the least memory for calls, whatever the container's limit. It allows for a node's own heap.
const minMemory = 24 << 20

// containerMemory returns the lowest memory limit of the process's cgroup and its parents, in version 1 or 2.
// It returns a huge value if there is none, or if it cannot be read.
func containerMemory() int64 {
	limit, err := memlimit.FromCgroup()
	if err != nil {
		return math.MaxInt64
	}
	return int64(min(limit, math.MaxInt64))
}

// memoryFor returns the memory for calls, in bytes. If proxy.memory has its default value, the result is at most
// half of the container's limit, or a quarter if a program shares the process, but at least minMemory.
func memoryFor(p config.Proxy, standalone bool, containerLimit int64) int64 {
	memory := p.WithDefaults().Memory
	share := containerLimit / 4
	if standalone {
		share = containerLimit / 2
	}
	if memory != (config.Proxy{}).WithDefaults().Memory {
		return int64(memory)
	}
	return min(int64(memory), max(minMemory, share&^(1<<20-1))) // rounded down to whole MiB, which reads better in logs
}

// SetMemory applies proxy.memory, and reads the container's limit again.
func (s *Services) SetMemory(p config.Proxy) {
	container := containerMemory()
	memory := memoryFor(p, s.Standalone, container)
	s.Calls.SetMemory(memory)
	switch {
	case s.memory.Swap(memory) == memory: // unchanged, so there is nothing new to log
	case memory != int64(p.WithDefaults().Memory):
		s.Log.Info("lowered proxy.memory to fit the cgroup's memory limit", "memory", config.Bytes(memory).String())
	case memory > container/2:
		s.Log.Warn("proxy.memory exceeds half of the cgroup's memory limit; unset it, or the process may be killed",
			"memory", config.Bytes(memory).String(), "limit", config.Bytes(container).String())
	}
}

func (s *Services) reportOverload(calls, conns int) {
	s.Events.Emit(gossip.Event{Kind: gossip.KindOverloaded, Severity: gossip.Warning, Detail: fmt.Sprintf(
		"ended %d calls and %d connections to stay within proxy.memory (%s)", calls, conns, config.Bytes(s.memory.Load()))})
}
