// Package spelling computes edit distances for "did you mean" suggestions. It must not choose or
// word a suggestion; its callers do.
// This package is not meant for programs to import.
package spelling

// maxGap limits the work for a long, untrusted word.
const maxGap = 64

// Distance returns the number of edits between two words. An edit inserts, deletes or replaces a
// byte, or swaps it with its neighbor. If the lengths differ by more than 64, Distance returns that
// difference without comparing the words.
func Distance(a, b string) int {
	if gap := max(len(a)-len(b), len(b)-len(a)); gap > maxGap {
		return gap
	}
	before, last := make([]int, len(b)+1), make([]int, len(b)+1)
	for j := range last {
		last[j] = j
	}
	for i := 1; i <= len(a); i++ {
		now := make([]int, len(b)+1)
		now[0] = i
		for j := 1; j <= len(b); j++ {
			cost := 1
			if a[i-1] == b[j-1] {
				cost = 0
			}
			now[j] = min(last[j]+1, now[j-1]+1, last[j-1]+cost)
			if i > 1 && j > 1 && a[i-1] == b[j-2] && a[i-2] == b[j-1] {
				now[j] = min(now[j], before[j-2]+1)
			}
		}
		before, last = last, now
	}
	return last[len(b)]
}
