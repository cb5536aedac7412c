package cli

import (
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/proto/health"
)

// A duration is a flag value. It extends Go's syntax with a leading number of 24-hour days, as in
// 90d or 1d12h.
type duration time.Duration

// DurationFlag adds a flag that takes a duration.
func DurationFlag(c *cobra.Command, to *time.Duration, name string, value time.Duration, usage string) {
	*to = value
	c.Flags().Var((*duration)(to), name, usage)
}

func (d *duration) Type() string { return "duration" }

// Set parses a duration. The part after the days must not have a sign, and is limited so that the sum cannot overflow.
func (d *duration) Set(text string) error {
	days, rest, hasDays := strings.Cut(text, "d")
	if !hasDays {
		days, rest = "0", text
	} else if rest == "" {
		rest = "0"
	}
	n, errDays := strconv.ParseUint(days, 10, 16) // a larger number could overflow
	remainder, err := time.ParseDuration(rest)
	invalidAfterDays := hasDays && (strings.ContainsAny(rest, "+-") || remainder > 1000*health.Day)
	if errDays != nil || err != nil || invalidAfterDays {
		return errors.New(`expected a duration such as "500ms", "1h30m" or "90d"`)
	}
	*d = duration(time.Duration(n)*health.Day + remainder)
	return nil
}

// String returns a value that Set accepts. For "0", the help shows no default.
func (d *duration) String() string {
	if *d == 0 {
		return "0"
	}
	return health.InDays(time.Duration(*d))
}
