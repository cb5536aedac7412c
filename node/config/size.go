package config

import (
	"fmt"
	"strconv"
	"strings"
)

// Bytes is a size in bytes. Its string form uses binary units, as in 256KiB.
type Bytes int64

var units = []struct {
	name string
	size Bytes
}{{"GiB", 1 << 30}, {"MiB", 1 << 20}, {"KiB", 1 << 10}, {"B", 1}}

// String formats b using the largest unit that divides it evenly.
func (b Bytes) String() string {
	for _, u := range units {
		if b != 0 && b%u.size == 0 && u.size > 1 {
			return fmt.Sprintf("%d%s", b/u.size, u.name)
		}
	}
	return strconv.FormatInt(int64(b), 10)
}

// ParseBytes parses a non-negative integer with an optional unit: B, KiB, MiB or GiB, or Ki, Mi or Gi
// as in Kubernetes. It rejects units such as KB and M, which could mean powers of either 1000 or 1024.
func ParseBytes(text string) (Bytes, error) {
	if strings.HasSuffix(text, "i") {
		text += "B"
	}
	number, size := text, Bytes(1)
	for _, u := range units {
		if n, ok := strings.CutSuffix(text, u.name); ok {
			number, size = strings.TrimSpace(n), u.size
			break
		}
	}
	n, err := strconv.ParseInt(number, 10, 64)
	if err != nil || n < 0 || n > int64(1<<62/size) {
		return 0, fmt.Errorf("invalid size; expected a value such as \"256KiB\", \"4MiB\" or \"0\"")
	}
	return Bytes(n) * size, nil
}
