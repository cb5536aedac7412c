package audit

import (
	"bytes"
	"log/slog"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

// However many repeats there are, the first entry for each key is written, and suppressed entries are counted.
func TestRateLimitSuppressesOnlyRepeats(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		const members = 40
		var out bytes.Buffer
		trail := New(slog.New(slog.NewTextHandler(&out, nil)))
		written := 0
		for i := range byte(members) {
			for range 2 * MaxPerKey {
				if trail.Admit(Key{"use", pki.ID{i}, "pg"}) {
					written++
				}
			}
		}
		// The repeats are used up, but a new service and a new member still get their first entry.
		if written != members+MaxRepeats || !trail.Admit(Key{"use", pki.ID{1}, "ssh"}) || !trail.Admit(Key{"use", pki.ID{members}, "pg"}) {
			t.Errorf("wrote %d entries, want %d and no first use suppressed", written, members+MaxRepeats)
		}

		// The end of the window reports the suppressed entries. Of its 200 entries, an early member loses the 100
		// beyond MaxPerKey, and a member that came after MaxRepeats was reached loses all but the first.
		synctest.Sleep(Window + batchDelay)
		if got := out.String(); strings.Count(got, "\n") != members || !strings.Contains(got, "count=100 ") || !strings.Contains(got, "count=199 ") {
			t.Errorf("want one line per member, with counts of 100 and 199, got:\n%s", got)
		}

		// With more keys than the trail tracks, first entries are still admitted, and its maps stay bounded.
		for i := range 2 * maxKeys {
			id := pki.ID{byte(i), byte(i >> 8)}
			trail.SetName(id, "pod")
			if !trail.Admit(Key{"use", id, "pg"}) || max(len(trail.tallies), len(trail.names)) > maxKeys {
				t.Fatalf("the first entry of member %d was suppressed, or the trail exceeds maxKeys", i)
			}
		}
	})
}

// A name, service or attribute with line breaks, quotes or escape codes stays inside its quoted value, in both log
// formats.
func TestValuesCannotForgeEntries(t *testing.T) {
	quoted := regexp.MustCompile(`"(\\.|[^"\\])*"`)
	for _, text := range []string{"a\nmsg=forged", "a\rforged", `a" forged="`, `a\" forged=`, "a forged=1", `","x":forged}`, "\x1b[2Kforged", "\u2028forged"} {
		var out bytes.Buffer
		for _, format := range []slog.Handler{slog.NewTextHandler(&out, nil), slog.NewJSONHandler(&out, nil)} {
			out.Reset()
			trail := New(slog.New(format))
			trail.SetName(pki.ID{1}, text)
			trail.Write(Key{"use", pki.ID{1}, text}, slog.String("reason", text))
			trail.Close()
			line := strings.TrimSuffix(out.String(), "\n")
			// The text was passed three times. The word "forged" must appear each time, but never outside quotes.
			if strings.Count(line, "forged") != 3 || strings.ContainsAny(line, "\n\r\x1b\u2028") || strings.Contains(quoted.ReplaceAllString(line, ""), "forged") {
				t.Errorf("%q is not escaped: %s", text, line)
			}
		}
	}
}
