package health

import (
	"regexp"
	"strings"
)

var (
	command = regexp.MustCompile(`\bg2g [a-z]`)
	place   = regexp.MustCompile(`(^|\s)(on|--on|there|where)\s`)
)

// MentionsCommand reports whether a text may suggest a g2g command.
func MentionsCommand(text string) bool { return command.MatchString(text) }

// AdviceOf rewrites the advice about a member for a reader on another machine. It attributes the advice to that member, who
// may have made it up. Advice omits where to run a command if that is the node itself, so it also adds the member's name
// there. It leaves its own result unchanged.
func AdviceOf(member, advice string) string {
	if advice == "" {
		return ""
	}

	label := member + " says: "
	advice = strings.ReplaceAll(strings.TrimPrefix(advice, label), "on this node", "on "+member)
	clauses := strings.Split(advice, "; ")
	for i, clause := range clauses {
		if MentionsCommand(clause) && !place.MatchString(clause) {
			clauses[i] = "on " + member + ", " + clause
		}
	}
	return label + strings.Join(clauses, "; ")
}
