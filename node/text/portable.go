package text

import (
	"fmt"
	"unicode"

	"golang.org/x/text/unicode/rangetable"
)

// oldestUnicode is the version of Unicode in Go 1.26, the oldest Go that a member may have been built with.
const oldestUnicode = "15.0.0"

// CheckPortable returns an error if s, a label or a reason for a new signed record, has a character that some members
// may not know. To them it would not be printable, so they would reject the record, even if it is an eviction.
// Records that exist already are not held to this, so that none is lost.
func CheckPortable(s string) error {
	known := rangetable.Assigned(oldestUnicode)
	for _, c := range s {
		if !unicode.Is(known, c) {
			return fmt.Errorf("%.80q contains %U, which members may reject because it is not in Unicode %s", s, c, oldestUnicode)
		}
	}
	return nil
}
