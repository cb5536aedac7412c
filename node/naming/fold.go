package naming

import "strings"

// FoldName returns a member's name, or a pattern for names, in the lower case that all names have. A name comes from a
// host name, so users type it with that one's capitals. Call FoldName wherever a user's text is looked up or saved as a name.
//
// An ID, an ID prefix and role:NAME are exact, and are returned unchanged. So are letters outside ASCII, some of which
// Unicode folds to ASCII ones.
func FoldName(text string) string {
	isIDOrRole := strings.ContainsAny(text, "_:") // no name has either character
	if isIDOrRole {
		return text
	}

	folded := []byte(text)
	for i, c := range folded {
		if c >= 'A' && c <= 'Z' {
			folded[i] = c - 'A' + 'a'
		}
	}
	return string(folded)
}
