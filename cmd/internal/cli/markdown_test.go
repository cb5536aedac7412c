package cli

import "testing"

// Markdown turns a paragraph with aligned text into a code block, and escapes the special characters of any other.
func TestMarkdown(t *testing.T) {
	for text, want := range map[string]string{
		"One line\nand more.":        "One line\nand more.",
		"A <b> and *c* in G2G_DIR":   `A \<b\> and \*c\* in G2G\_DIR`,
		"Text.\n\n  columns  kept":   "Text.\n\n```\n  columns  kept\n```",
		"Head:\n  a  b\n\nTail [x].": "```\nHead:\n  a  b\n```\n\nTail \\[x\\].",
	} {
		if got := Markdown(text); got != want {
			t.Errorf("Markdown(%q) = %q, want %q", text, got, want)
		}
	}
}
