package pki

import "testing"

// All nodes must accept the same tags, whichever Unicode version their Go release has. An unassigned character is therefore
// no reason to refuse a member record.
func TestCharactersOfTags(t *testing.T) {
	for value, good := range map[string]bool{
		"": true, "eu west": true, "Zürich": true, "東京": true, "\U0001fae9": true, "\U0001fbfa": true,
		"a,b": false, "a\nb": false, "a\x7f": false, "\u0085": false, "\u00a0": false, "\u202eab": false, "\u2028": false, "\ufeff": false, "\ufffd": false, "\xff": false,
		"\U000e0041": false,
	} {
		if err := CheckTag("key=" + value); (err == nil) != good {
			t.Errorf("CheckTag with value %q = %v, want valid = %t", value, err, good)
		}
	}
}
