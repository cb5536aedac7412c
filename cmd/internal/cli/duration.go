package cli

import (
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
)

// Day is the unit d in duration flags.
const Day = 24 * time.Hour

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
	invalidAfterDays := hasDays && (strings.ContainsAny(rest, "+-") || remainder > 1000*Day)
	if errDays != nil || err != nil || invalidAfterDays {
		return errors.New(`expected a duration such as "500ms", "1h30m" or "90d"`)
	}
	*d = duration(time.Duration(n)*Day + remainder)
	return nil
}

// String returns a value that Set accepts. For "0", the help shows no default.
func (d *duration) String() string {
	if *d == 0 {
		return "0"
	}
	return InDays(time.Duration(*d))
}

// InDays formats a duration in flag syntax, omitting zero units: 90d, 1d12h, 30m.
func InDays(d time.Duration) string {
	if d < time.Minute {
		return d.String()
	}
	text := ""
	for _, unit := range []struct {
		length time.Duration
		name   string
	}{{Day, "d"}, {time.Hour, "h"}, {time.Minute, "m"}} {
		if n := d / unit.length; n > 0 {
			text += strconv.Itoa(int(n)) + unit.name
		}
		d %= unit.length
	}
	if d > 0 {
		text += d.String()
	}
	return text
}
