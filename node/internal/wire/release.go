package wire

import "strings"

// maxRelease limits the length of a release in a member record.
const maxRelease = 32

// validRelease returns text if it has the form of a release, such as v0.8.0-dev, and otherwise "". The release is only
// displayed, so an invalid one is no reason to reject a member record.
func validRelease(text string) string {
	const digits = "0123456789"
	const allowed = digits + "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ.-"

	number, hasPrefix := strings.CutPrefix(text, "v")
	startsWithDigit := strings.IndexAny(number, digits) == 0
	if !hasPrefix || !startsWithDigit || len(text) > maxRelease || strings.Trim(number, allowed) != "" {
		return ""
	}
	return text
}
