package health

import (
	"regexp"
	"strings"
)

var (
	command    = regexp.MustCompile(`\bg2g [a-z]`)
	place      = regexp.MustCompile(`(^|[\s(])(on|--on|there|where)\s`)
	runCommand = regexp.MustCompile(`\brun g2g `)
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
	named := strings.NewReplacer("on this node", "on "+member, "this machine", member)
	clauses := strings.Split(named.Replace(strings.TrimPrefix(advice, label)), "; ")
	for i, clause := range clauses {
		switch {
		case !MentionsCommand(clause), place.MatchString(clause):
		case runCommand.MatchString(clause): // anything after the command would be copied with it
			clauses[i] = runCommand.ReplaceAllLiteralString(clause, "run on "+member+": g2g ")
		default:
			clauses[i] = clause + " (on " + member + ")"
		}
	}
	return label + strings.Join(clauses, "; ")
}
