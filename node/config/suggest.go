package config

import (
	"fmt"
	"strings"

	"github.com/g2g-net/g2g/node/naming"
)

// suggestion returns a suffix for an error that names the known word closest to word. It returns ""
// if none is close, or if several are equally close.
func suggestion(word string, known []string) string {
	best, nearest := "", 3 // more than two typos make it a different word
	for _, candidate := range known {
		d := naming.EditDistance(word, candidate)
		if strings.HasSuffix(candidate, "."+word) {
			d = 1 // the right key outside its table
		}
		switch {
		case d < nearest && d < len(candidate): // they have something in common
			best, nearest = candidate, d
		case d == nearest: // a tie
			best = ""
		}
	}
	if best == "" {
		return ""
	}
	return fmt.Sprintf(", did you mean %q?", best)
}
