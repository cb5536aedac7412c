package config

import "testing"

// ParseBytes accepts whole numbers with binary units, and refuses ambiguous units, fractions and negative sizes.
func TestSizesHaveBinaryUnits(t *testing.T) {
	for text, want := range map[string]Bytes{"0": 0, "7B": 7, "64KiB": 64 << 10, "64Ki": 64 << 10, "64Mi": 64 << 20, "2 Gi": 2 << 30} {
		if got, err := ParseBytes(text); got != want || err != nil {
			t.Errorf("%q: got %d, %v; want %d", text, got, err, want)
		}
	}
	for _, text := range []string{"64M", "64MB", "64mi", "64i", "Mi", "-1Mi", "1.5Gi", "64MiBi"} {
		if got, err := ParseBytes(text); err == nil {
			t.Errorf("%q was read as %d, want an error", text, got)
		}
	}
}
