package base

import "testing"

// A cache never exceeds its limit, and keeps the latest values of the keys that were added last.
func TestCacheIsBounded(t *testing.T) {
	const limit, keys = 16, 3*16 + 7
	c := NewCache[int, int](limit)
	for i := range keys {
		c.Put(i, -1)
		c.Put(i, i) // replaces the value without taking another entry
		if c.Len() > limit || len(c.order) != c.Len() {
			t.Fatalf("got %d values and %d ordered keys, want the same number, at most %d", c.Len(), len(c.order), limit)
		}
	}
	for i := range keys {
		v, ok := c.Get(i)
		want := i >= keys-limit
		if ok != want || (ok && v != i) {
			t.Fatalf("Get(%d) = %d, %v; want its value, and present = %t", i, v, ok, want)
		}
	}
}

func TestOnlyRenewMakesAKeyYounger(t *testing.T) {
	c := NewCache[string, int](2)
	renew := func(key string, v, wantDisplaced int) {
		t.Helper()
		if got, ok := c.Renew(key, v); got != wantDisplaced || ok != (wantDisplaced != 0) {
			t.Fatalf("Renew(%q, %d) = %d, %t; want it to displace %d", key, v, got, ok, wantDisplaced)
		}
	}
	renew("a", 1, 0)
	renew("b", 2, 0)

	c.Get("a")
	c.Put("a", 3)
	renew("c", 4, 3) // a was still the oldest

	renew("b", 5, 2)
	renew("d", 6, 4) // c had become the oldest
}
