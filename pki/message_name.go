package pki

import (
	"fmt"
	"net/url"
	"strings"
)

// escapedPrefix starts the wire form of a message name that [CheckName] would reject.
const escapedPrefix = "g2g.x."

// EncodeMessageName validates the name of a broadcast or query and returns its wire form. A name
// consists of ASCII letters, digits, hyphens, dots, underscores and colons.
//
// Nodes reject a whole message if a name in it fails [CheckName]. Such a name is therefore sent as
// "g2g.x." followed by the name, with each dot, underscore, colon and uppercase letter replaced by
// a dot and two hexadecimal digits. The wire form is limited to [MaxName] bytes.
func EncodeMessageName(name string) (string, error) {
	// A name that passes CheckName needs no escaping, and escaping cannot repair a wrong length.
	if err := CheckName(name); err == nil || name == "" || len(name) > MaxName {
		return name, err
	}
	wire := []byte(escapedPrefix)
	for _, c := range []byte(name) {
		switch {
		case c >= 'a' && c <= 'z', c >= '0' && c <= '9', c == '-':
			wire = append(wire, c)
		case c >= 'A' && c <= 'Z', c == '.', c == '_', c == ':':
			wire = fmt.Appendf(wire, ".%02x", c)
		default:
			return "", fmt.Errorf("name %q: must contain only letters, digits, hyphens, dots, underscores and colons", name)
		}
	}
	if excess := len(wire) - MaxName; excess > 0 {
		return "", fmt.Errorf("name %q: too long by %d once uppercase letters and punctuation are escaped", name, excess)
	}
	return string(wire), nil
}

// DecodeMessageName reverses [EncodeMessageName]. It returns any other text unchanged.
func DecodeMessageName(wire string) string {
	escaped, ok := strings.CutPrefix(wire, escapedPrefix)
	if !ok {
		return wire
	}
	// The escapes are those of a URL, with a dot in place of the percent sign.
	name, err := url.PathUnescape(strings.ReplaceAll(escaped, ".", "%"))
	if err != nil {
		return wire
	}
	// Decode only what EncodeMessageName can have produced, so the result is always a valid name.
	if again, err := EncodeMessageName(name); err != nil || again != wire {
		return wire
	}
	return name
}
