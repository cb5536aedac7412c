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

// A duration is the value of a flag. Beside what Go reads it takes days of 24 hours, in front: 90d, 1d12h.
type duration time.Duration

// DurationFlag gives a command a flag that takes a duration.
func DurationFlag(c *cobra.Command, to *time.Duration, name string, value time.Duration, usage string) {
	*to = value
	c.Flags().Var((*duration)(to), name, usage)
}

func (d *duration) Type() string { return "duration" }

func (d *duration) Set(text string) error {
	days, rest, found := strings.Cut(text, "d")
	if !found {
		days, rest = "0", text
	} else if rest == "" {
		rest = "0"
	}
	n, errDays := strconv.ParseUint(days, 10, 16) // more would run over
	more, err := time.ParseDuration(rest)
	if errDays != nil || err != nil || found && (strings.ContainsAny(rest, "+-") || more > 1000*Day) {
		return errors.New(`expected a duration such as "500ms", "1h30m" or "90d"`)
	}
	*d = duration(time.Duration(n)*Day + more)
	return nil
}

// String is what Set takes. Help shows no default for "0".
func (d *duration) String() string {
	if *d == 0 {
		return "0"
	}
	return InDays(time.Duration(*d))
}

// InDays writes a duration as a flag takes it, without the parts that are zero: 90d, 1d12h, 30m.
func InDays(d time.Duration) string {
	if d < time.Minute {
		return d.String()
	}
	text := ""
	for _, unit := range []struct {
		long time.Duration
		name string
	}{{Day, "d"}, {time.Hour, "h"}, {time.Minute, "m"}} {
		if n := d / unit.long; n > 0 {
			text += strconv.Itoa(int(n)) + unit.name
		}
		d %= unit.long
	}
	if d > 0 {
		text += d.String()
	}
	return text
}
