package naming

// maxGap limits the work for a long, untrusted word.
const maxGap = 64

// EditDistance returns the number of edits between two words. An edit inserts, deletes or replaces a
// byte, or swaps it with its neighbor. If the lengths differ by more than 64, EditDistance returns that
// difference without comparing the words.
func EditDistance(a, b string) int {
	if gap := max(len(a)-len(b), len(b)-len(a)); gap > maxGap {
		return gap
	}

	// Entry j of row i is the distance between a[:i] and b[:j]. Only the last three rows are needed.
	twoRowsBack, previousRow := make([]int, len(b)+1), make([]int, len(b)+1)
	for j := range previousRow {
		previousRow[j] = j
	}

	for i := 1; i <= len(a); i++ {
		row := make([]int, len(b)+1)
		row[0] = i
		for j := 1; j <= len(b); j++ {
			cost := 1
			if a[i-1] == b[j-1] {
				cost = 0
			}
			row[j] = min(previousRow[j]+1, row[j-1]+1, previousRow[j-1]+cost) // delete, insert or replace
			if i > 1 && j > 1 && a[i-1] == b[j-2] && a[i-2] == b[j-1] {
				row[j] = min(row[j], twoRowsBack[j-2]+1) // swap
			}
		}
		twoRowsBack, previousRow = previousRow, row
	}
	return previousRow[len(b)]
}
