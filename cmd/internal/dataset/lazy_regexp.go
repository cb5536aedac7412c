package dataset

import (
	"regexp"
	"sync"
)

// lazyRegexp returns a function that compiles pattern on its first call. Few commands read data, but every one would
// pay for compiling this package's many patterns at its start.
func lazyRegexp(pattern string) func() *regexp.Regexp {
	return sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(pattern) })
}
