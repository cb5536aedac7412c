package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode/utf8"

	"github.com/g2g-net/g2g/node/text"
	"github.com/g2g-net/g2g/pki"
)

// tokenBegin is what every token begins with, and every ID.
const tokenBegin = "g2g"

// IsToken tells a token from its ID, also a damaged one.
func IsToken(text string) bool {
	return strings.HasPrefix(text, "g2gs") || strings.HasPrefix(text, "g2gc")
}

// maxTokenText bounds what is read as a token, in bytes, white space round it included.
const maxTokenText = pki.MaxToken

// TokenText finds the token that a command was given: as "-" on stdin, as @FILE, as itself, or in G2G_TOKEN, which may be @FILE too.
func (a *App) TokenText(ctx context.Context, given string) (string, error) {
	text, from, err := a.readToken(ctx, given)
	if err != nil {
		return "", err
	}
	text = pasted(text)
	switch {
	case text == "":
		return "", WrongUsage("no token found in "+from, "run g2g nominate on an existing member to issue a token")
	case len(text) > maxTokenText:
		return "", BadToken(fmt.Errorf("parse token: %s exceeds the maximum token size of %d bytes", from, maxTokenText))
	case !utf8.ValidString(text):
		return "", BadToken(fmt.Errorf("parse token: %s is not valid UTF-8 text", from))
	case strings.ContainsAny(text, " \t\r\n"):
		return "", BadToken(fmt.Errorf("parse token: %s contains more than one word; expected only the token", from))
	}
	return text, nil
}

// pasted undoes what mail, documents and shells do to a token: a byte order mark, line breaks within, quotes round it, a full stop behind
// it, capitals.
func pasted(given string) string {
	given = string(text.Plain([]byte(given)))
	if !utf8.ValidString(given) {
		return given
	}
	var words []string
	for _, line := range strings.Split(given, "\n") {
		line = strings.ToLower(strings.Trim(line, " \t\u00a0\"'`“”„‘’«»<>.,;"))
		if n := len(words); n == 0 || strings.HasPrefix(line, tokenBegin) || !strings.HasPrefix(words[n-1], tokenBegin) {
			words = append(words, line)
			continue
		}
		words[len(words)-1] += line
	}
	return strings.TrimSpace(strings.Join(words, " "))
}

// BadToken returns the failure for a token that cannot be parsed.
func BadToken(why error) error {
	return &Failure{Why: why, Hint: "run g2g nominate on an existing member to issue a new token", Code: ExitRefused}
}

// readToken returns the text and where it is from.
func (a *App) readToken(ctx context.Context, given string) (text, from string, err error) {
	variable := a.Getenv("G2G_TOKEN")
	if given == "" && strings.HasPrefix(variable, "@") {
		given = variable
	}
	switch {
	case given == "-":
		text, err = ReadAll(ctx, a.In, "token", maxTokenText)
		return text, "standard input", err
	case strings.HasPrefix(given, "@"):
		path, err := ExpandHome(given[1:]) // no shell does that behind an @
		if err != nil {
			return "", "", err
		}
		file, err := os.Open(path)
		if err != nil {
			return "", "", fmt.Errorf("read token: %w", err)
		}
		defer file.Close()
		text, err = ReadAll(ctx, file, "token", maxTokenText)
		return text, given[1:], err
	case given != "":
		a.Hint("a token on the command line is visible in the process list; " +
			"use - (standard input), @FILE or G2G_TOKEN instead")
		return given, "the argument", nil
	case variable != "":
		return variable, "G2G_TOKEN", nil
	}
	return "", "", WrongUsage("a token is required",
		"run g2g nominate on a member, then pass the token with - (standard input), @FILE or G2G_TOKEN")
}

// ReadAll reads one byte more than what is read may have, so that the caller sees that it is too long. A person may interrupt it.
func ReadAll(ctx context.Context, r io.Reader, what string, most int64) (string, error) {
	type result struct {
		data []byte
		err  error
	}
	done := make(chan result, 1)
	go func() {
		// Where nobody writes this stays behind until the process ends.
		data, err := io.ReadAll(io.LimitReader(r, most+1))
		done <- result{data, err}
	}()
	select {
	case <-ctx.Done():
		return "", context.Cause(ctx)
	case read := <-done:
		if errors.Is(read.err, os.ErrClosed) {
			return "", fmt.Errorf("read %s: standard input is closed", what)
		}
		if read.err != nil {
			return "", fmt.Errorf("read %s: %w", what, read.err)
		}
		return string(read.data), nil
	}
}
