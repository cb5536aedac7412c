package pki

import "testing"

// All nodes must accept the same tags, whichever Unicode version their Go release has. An unassigned character is therefore
// no reason to refuse a member record.
func TestCharactersOfTags(t *testing.T) {
	for value, valid := range map[string]bool{
		"": true, "eu west": true, "Zürich": true, "東京": true, "\U0001fae9": true, "\U0001fbfa": true,
		// Commas, control characters, invisible characters and invalid UTF-8 are refused.
		"a,b": false, "a\nb": false, "a\x7f": false, "\u0085": false, "\u00a0": false, "\u202eab": false, "\u2028": false, "\ufeff": false, "\ufffd": false, "\xff": false,
		"\U000e0041": false,
	} {
		if err := CheckTag("key=" + value); (err == nil) != valid {
			t.Errorf("CheckTag with value %q = %v, want valid = %t", value, err, valid)
		}
	}
}
