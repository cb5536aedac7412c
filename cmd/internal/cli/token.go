package cli

import (
	"context"
	"encoding/base64"
	"fmt"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/g2g-net/g2g/node/text"
	"github.com/g2g-net/g2g/pki"
)

// tokenPrefix is the prefix of every token and ID.
const tokenPrefix = "g2g"

// IsToken reports whether text is a token, possibly a damaged one, rather than a token ID.
func IsToken(text string) bool {
	return strings.HasPrefix(text, "g2gs") || strings.HasPrefix(text, "g2gc")
}

// maxTokenText is the size limit of a token in bytes, including surrounding whitespace.
const maxTokenText = pki.MaxToken

// TokenText returns the token that given specifies: "-" for standard input, @FILE, or the token
// itself. If given is empty, it uses G2G_TOKEN, which can also be @FILE.
func (a *App) TokenText(ctx context.Context, given string) (string, error) {
	saved, from, err := a.readToken(ctx, given)
	if err != nil {
		return "", err
	}

	text := cleanPasted(saved)
	switch {
	case text == "":
		return "", WrongUsage("no token found in "+from, "run g2g nominate on an existing member to issue a token")
	case len(text) > maxTokenText:
		return "", BadToken(fmt.Errorf("parse token: %s exceeds the maximum token size of %d bytes", from, maxTokenText))
	case !utf8.ValidString(text):
		return "", BadToken(fmt.Errorf("parse token: %s is not valid UTF-8 text", from))
	}

	if err := checkWrapping(saved, text, from); err != nil {
		return "", err
	}
	if strings.ContainsAny(text, " \t\r\n") {
		return "", BadToken(fmt.Errorf("parse token: %s contains more than one word; expected only the token", from))
	}
	return text, nil
}

// cleanPasted undoes what email, documents and shells do to a token: a byte order mark, line
// breaks, quotation marks, a trailing period and capital letters.
func cleanPasted(given string) string {
	given = string(text.Plain([]byte(given)))
	if !utf8.ValidString(given) {
		return given
	}
	var words []string
	for line := range strings.SplitSeq(given, "\n") {
		line = strings.ToLower(strings.Trim(line, " \t\u00a0\"'`“”„‘’«»<>.,;"))
		if n := len(words); n == 0 || strings.HasPrefix(line, tokenPrefix) || !strings.HasPrefix(words[n-1], tokenPrefix) {
			words = append(words, line)
			continue
		}
		// This line continues a token that was folded.
		words[len(words)-1] += line
	}
	return strings.TrimSpace(strings.Join(words, " "))
}

// BadToken returns the failure for a token that cannot be parsed.
func BadToken(why error) error {
	return &Failure{Why: why, Hint: "copy the whole token again, or run g2g nominate on an existing member to issue a new token", Code: ExitRefused}
}

// readToken returns the text and a description of its source.
func (a *App) readToken(ctx context.Context, given string) (token, from string, err error) {
	fromEnv := a.Getenv("G2G_TOKEN")
	if given == "" && strings.HasPrefix(fromEnv, "@") {
		given = fromEnv
	}

	switch {
	case given == "-":
		token, err = ReadAll(ctx, text.NewReader(a.In), "token", maxTokenText)
		return token, "standard input", err
	case strings.HasPrefix(given, "@"):
		path, err := ExpandHome(given[1:]) // shells do not expand ~ after @
		if err != nil {
			return "", "", err
		}

		file, err := Open(ctx, path)
		if err != nil {
			return "", "", fmt.Errorf("read token: %w", err)
		}
		defer file.Close()

		token, err = ReadAll(ctx, text.NewReader(file), "token", maxTokenText)
		return token, given[1:], err
	case given != "":
		a.Hint("a token on the command line is visible in the process list; " +
			"use - (standard input), @FILE or G2G_TOKEN instead")
		return given, "the argument", nil
	case fromEnv != "":
		return fromEnv, "G2G_TOKEN", nil
	}

	return "", "", WrongUsage("a token is required",
		"run g2g nominate on a member, then pass the token with - (standard input), @FILE or G2G_TOKEN")
}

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
