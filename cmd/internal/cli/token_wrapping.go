package cli

import (
	"encoding/base64"
	"fmt"
	"regexp"
	"strings"
	"unicode"
)

var (
	// tokenStart matches the beginning of a token, but not a prefix that a sentence merely mentions.
	tokenStart = regexp.MustCompile(`(?i)g2g[sc]\d_[a-z0-9]{16}`)
	// assignedToken matches a token that an environment file or a shell assigns to a variable.
	assignedToken = regexp.MustCompile(`(?i)\w[ \t]*=[ \t]*["']?g2g[sc]\d_`)
	commentLine   = regexp.MustCompile(`(?m)^\s*#`)
)

// checkWrapping returns an error that names what surrounds or encodes a token, because a new token would be saved in the
// same way. It returns nil for a bare token, and if there is none. The error never quotes the input, which is secret.
//
// saved is the text that was read from the source from, and cleaned is the result of cleanPasted for it.
func checkWrapping(saved, cleaned, from string) error {
	refuse := func(cause, hint string) error {
		return &Failure{Why: fmt.Errorf("parse token: %s %s", from, cause), Hint: hint, Code: ExitRefused}
	}
	const keepToken = "keep only the token, as g2g nominate --quiet prints it"

	tokens := len(tokenStart.FindAllString(saved, -1))
	invisible := strings.IndexFunc(cleaned, func(r rune) bool { return unicode.Is(unicode.Cf, r) })
	isBare := IsToken(cleaned) && !strings.ContainsAny(cleaned, " \t")

	switch {
	case tokens == 0 && isEncodedToken(saved):
		return refuse("contains a token that is encoded in Base64", "decode it first, for example with base64 -d")
	case invisible >= 0:
		character := []rune(cleaned[invisible:])[0]
		return refuse(fmt.Sprintf("contains the invisible character %U", character), "delete that character, or copy the token again")
	case tokens == 0, isBare:
		return nil
	case strings.HasPrefix(cleaned, `{\rtf`):
		return refuse("is rich text (RTF)", "save the token as plain text")
	case strings.HasPrefix(cleaned, "{"):
		return refuse("is a JSON object, not a token", keepToken)
	case assignedToken.MatchString(saved):
		return refuse("contains a variable assignment, as in G2G_TOKEN=TOKEN", "keep only the token, which follows the = sign")
	case tokens > 1:
		return refuse(fmt.Sprintf("contains %d tokens", tokens), "keep only one of them")
	case commentLine.MatchString(saved):
		return refuse("contains a comment besides the token", keepToken)
	}
	return refuse("contains other text besides the token", keepToken)
}

// isEncodedToken reports whether text is a token in Base64, as a Kubernetes Secret stores it.
func isEncodedToken(text string) bool {
	decoded, _ := base64.StdEncoding.DecodeString(strings.Join(strings.Fields(text), "")) // a valid start is enough
	return tokenStart.Match(decoded)
}
