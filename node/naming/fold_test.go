package naming

import "testing"

func TestFoldName(t *testing.T) {
	for text, want := range map[string]string{
		"":               "",
		"office-pc":      "office-pc",
		"Office-PC.LAN":  "office-pc.lan",
		"Office-[A-C]*":  "office-[a-c]*",
		"g2gn1_ABCDEFGH": "g2gn1_ABCDEFGH",
		"G2GN1_abcdefgh": "G2GN1_abcdefgh",
		"role:DB":        "role:DB",
		"\u212Aiosk":     "\u212Aiosk", // the Kelvin sign, whose lower case is k
		"PC\xff":         "pc\xff",
	} {
		if got := FoldName(text); got != want {
			t.Errorf("FoldName(%q) = %q, want %q", text, got, want)
		}
	}
}
