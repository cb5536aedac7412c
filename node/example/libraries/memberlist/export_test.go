package memberlist

const (
	MaxQueued = maxQueued
	MaxQueues = maxQueues
)

// Queued returns the number of packets that wait for an address, and the number of queues.
func (t *Transport) Queued(address string) (packets, queues int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.queues[address]), len(t.queues)
}

// Occupy adds a queue that nothing empties.
func (t *Transport) Occupy(address string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.queues[address] = make(chan []byte, maxQueued)
}
