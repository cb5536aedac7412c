package config

import (
	"fmt"
	"strings"

	"github.com/g2g-net/g2g/node/text"
)

// Help returns the text of the help topic that describes the configuration file and its settings.
func Help() string {
	var b strings.Builder
	b.WriteString(`A node reads its settings from ` + FileName + ` in its data directory. Flags override environment
variables, which override the file, which overrides the defaults. Unknown keys are errors.

A dotted name refers to a key in a TOML table: gossip.listen is the listen key under [gossip].
Unless the file has that table, you can also write the dotted name itself, above the first table.
Durations need a unit, as in 500ms, 10s, 5m or 1h. To reload the file, run "g2g reload".
To apply the settings that take effect on restart, run "g2g restart".
`)
	for _, k := range preferredKeys() {
		fmt.Fprintf(&b, "\n%s\n", k.Path)
		b.WriteString(wrap("    ", k.Doc, 100))
		b.WriteString(wrap("    ", "Valid values: "+k.Rule+".", 100))
		fmt.Fprintf(&b, "    Default: %s\n    Environment: %s\n", k.shownDefault(), k.Env)
		if k.Flag != "" {
			fmt.Fprintf(&b, "    Flag: --%s\n", k.Flag)
		}
		fmt.Fprintf(&b, "    Takes effect on: %s\n", k.takesEffectOn())
	}
	return b.String()
}

// HelpEnvironment returns the text of the help topic that lists the environment variables.
func HelpEnvironment() string {
	var b strings.Builder
	b.WriteString(`Most of the variables below override the g2g.toml setting shown next to them, and flags in turn
override the variables. An empty variable is treated as unset. If a setting is a list, separate its
items with commas. "g2g restart" keeps the node's environment, so to change a variable, stop the
node and start it again.

g2g reports an error if a variable looks like a misspelling of a name below. It ignores any other
unknown variable that starts with G2G_.

`)
	for _, v := range Variables() {
		fmt.Fprintf(&b, "%-24s%s\n", v.Name, v.Doc)
	}
	return b.String()
}

// takesEffectOn returns what a running node needs to apply a change to k: "reload" or "restart".
func (k Key) takesEffectOn() string {
	if k.Live {
		return "reload"
	}
	return "restart"
}

func (k Key) shownDefault() string {
	if k.Default == "" {
		return "none"
	}
	return k.Default
}

// wrap breaks a paragraph between words into lines of at most width characters that start with prefix.
func wrap(prefix, paragraph string, width int) string {
	return prefix + strings.Join(text.Wrap(paragraph, width-len(prefix)), "\n"+prefix) + "\n"
}
