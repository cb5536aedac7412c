package naming

import (
	"strings"
	"testing"
)

func TestDistance(t *testing.T) {
	for _, c := range []struct {
		a, b string
		want int
	}{
		{"", "", 0},
		{"a", "", 1},
		{"", "ab", 2},
		{"peers", "peers", 0},
		{"peer", "peers", 1},
		{"shwo", "show", 1},
		{"abc", "xyz", 3},
		{"kitten", "sitting", 3},
		{strings.Repeat("x", 1<<20), "name", 1<<20 - 4}, // beyond maxGap, the difference of the lengths
	} {
		if got := EditDistance(c.a, c.b); got != c.want {
			t.Errorf("Distance(%.9q, %q) = %d, want %d", c.a, c.b, got, c.want)
		}
	}
}

// Distance agrees with the recursive definition on all pairs of words of up to four letters a, b and c.
func TestDistanceMatchesItsDefinition(t *testing.T) {
	words := []string{""}
	for i := 0; len(words) < 121; i++ { // 1 + 3 + 9 + 27 + 81 words
		words = append(words, words[i]+"a", words[i]+"b", words[i]+"c")
	}
	for _, a := range words {
		for _, b := range words {
			if got, want := EditDistance(a, b), slowDistance(a, b); got != want {
				t.Fatalf("Distance(%q, %q) = %d, want %d", a, b, got, want)
			}
		}
	}
}

// slowDistance is the recursive definition of EditDistance: it tries every edit at the start of the words.
func slowDistance(a, b string) int {
	if a == "" || b == "" {
		return len(a) + len(b)
	}
	change := 1
	if a[0] == b[0] {
		change = 0
	}
	least := min(slowDistance(a[1:], b)+1, slowDistance(a, b[1:])+1, slowDistance(a[1:], b[1:])+change)
	if len(a) > 1 && len(b) > 1 && a[0] == b[1] && a[1] == b[0] {
		least = min(least, slowDistance(a[2:], b[2:])+1)
	}
	return least
}
