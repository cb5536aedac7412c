package base

import (
	"slices"
	"sync"
)

// A Cache is a map with a limited number of keys, in which a new key displaces the oldest. Reading a key does not make
// it younger. A Cache is safe for concurrent use.
type Cache[K comparable, V any] struct {
	limit int

	mu     sync.Mutex
	values map[K]V
	order  []K // exactly the keys of values, oldest first
}

// NewCache returns an empty cache. The limit must be positive.
func NewCache[K comparable, V any](limit int) *Cache[K, V] {
	return &Cache[K, V]{limit: limit, values: map[K]V{}}
}

// Len returns the number of keys.
func (c *Cache[K, V]) Len() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.values)
}

// Get returns the value of key, and whether the cache has one.
func (c *Cache[K, V]) Get(key K) (V, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	v, ok := c.values[key]
	return v, ok
}

// Put stores v under key. A key that is already present keeps its age.
func (c *Cache[K, V]) Put(key K, v V) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, known := c.values[key]; !known {
		c.add(key)
	}
	c.values[key] = v
}

// Renew is like Put, but makes key the youngest, in linear time. It returns the value that v displaces, if there is
// one: that of key, or else that of the oldest key in a full cache.
func (c *Cache[K, V]) Renew(key K, v V) (displaced V, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	displaced, ok = c.values[key]
	if ok {
		i := slices.Index(c.order, key)
		c.order = append(slices.Delete(c.order, i, i+1), key)
	} else {
		displaced, ok = c.add(key)
	}
	c.values[key] = v
	return displaced, ok
}

// add appends a new key to c.order. If that exceeds the limit, it removes the oldest key and returns its value.
func (c *Cache[K, V]) add(key K) (evicted V, ok bool) {
	c.order = append(c.order, key)
	if len(c.order) > c.limit {
		evicted, ok = c.values[c.order[0]]
		delete(c.values, c.order[0])
		c.order = c.order[1:]
	}
	return evicted, ok
}
