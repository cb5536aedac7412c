package liveness

import "time"

// commonSamples is the number of samples over which the common interval is the median.
const commonSamples = 64

// A common tracks the typical heartbeat interval across all peers. It is used as the interval of
// a peer with too few samples. In a network that barely fits in a view, it is several times the
// declared interval. The zero value is ready to use.
//
//   - ages[:count] is a ring of the latest samples from all peers.
//   - pace is their upper median unless changed is set. It is 0 until the ring is half full.
type common struct {
	ages    [commonSamples]time.Duration
	count   int
	next    int
	pace    time.Duration
	changed bool
}

// addSample records a sample, replacing the oldest if the ring is full.
func (c *common) addSample(age time.Duration) {
	c.ages[c.next] = age
	c.next = (c.next + 1) % commonSamples
	c.count = min(c.count+1, commonSamples)
	c.changed = true
}

// median returns the common interval. It is computed on demand, because most peers have their own.
func (c *common) median() time.Duration {
	if c.changed && c.count >= commonSamples/2 {
		ages := c.ages // a copy, because nth reorders it
		c.pace = nth(ages[:c.count], c.count/2)
	}
	c.changed = false
	return c.pace
}
