package cli

import "strings"

var markdownEscaper = strings.NewReplacer(`\`, `\\`, "`", "\\`", "*", `\*`, "_", `\_`, "<", `\<`, ">", `\>`, "[", `\[`, "]", `\]`, "#", `\#`)

// EscapeMarkdown escapes the characters of text that are special in Markdown.
func EscapeMarkdown(text string) string { return markdownEscaper.Replace(text) }

// Markdown converts help text to Markdown. It turns aligned or indented paragraphs into code blocks, and escapes the others.
func Markdown(text string) string {
	paragraphs := strings.Split(text, "\n\n")
	for i, p := range paragraphs {
		if strings.Contains(p, "  ") {
			paragraphs[i] = "```\n" + p + "\n```"
		} else {
			paragraphs[i] = EscapeMarkdown(p)
		}
	}
	return strings.Join(paragraphs, "\n\n")
}
