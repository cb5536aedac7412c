package sim

import (
	"embed"
	"path"
	"strings"
)

//go:embed scenarios/*.txt
var scenarios embed.FS

// A Scenario is a built-in scenario. About describes it, and Text is the source to pass to [Parse].
type Scenario struct {
	Name, About, Text string
}

// Builtin returns the built-in scenarios, sorted by name.
func Builtin() []Scenario {
	entries, err := scenarios.ReadDir("scenarios")
	if err != nil {
		panic(err) // it is built in
	}
	list := make([]Scenario, 0, len(entries))
	for _, e := range entries {
		text, err := scenarios.ReadFile("scenarios/" + e.Name())
		if err != nil {
			panic(err)
		}
		list = append(list, Scenario{strings.TrimSuffix(e.Name(), path.Ext(e.Name())), about(string(text)), string(text)})
	}
	return list
}

// about returns the leading comment of a scenario as one line.
func about(text string) string {
	var words []string
	for line := range strings.SplitSeq(text, "\n") {
		comment, ok := strings.CutPrefix(line, "#")
		if !ok {
			break
		}
		words = append(words, strings.Fields(comment)...)
	}
	return strings.Join(words, " ")
}
