package gossip

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

var update = flag.Bool("update", false, "rewrite the expected output in testdata")

// TestScenarios runs the scripts in testdata. Each paragraph has commands (see command_test.go), a line of dashes, and
// their expected output, which ends with the events of the watched nodes. Lines that begin with # are comments.
func TestScenarios(t *testing.T) {
	files := testutil.Must(filepath.Glob("testdata/*.txt"))
	if len(files) == 0 {
		t.Fatal("no scenario found")
	}
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			want := string(testutil.Must(os.ReadFile(file)))
			got := play(t, want)
			if *update {
				if err := os.WriteFile(file, []byte(got), 0o600); err != nil {
					t.Fatal(err)
				}
			} else if got != want {
				t.Errorf("the output differs, starting at:\n%s\nwant:\n%s",
					fromFirstDifference(got, want), fromFirstDifference(want, got))
			}
		})
	}
}

// fromFirstDifference returns up to ten lines of text, starting at the first line that differs from other.
func fromFirstDifference(text, other string) string {
	lines, others := strings.Split(text, "\n"), strings.Split(other, "\n")
	i := 0
	for i < min(len(lines), len(others)) && lines[i] == others[i] {
		i++
	}
	return strings.Join(lines[i:min(len(lines), i+10)], "\n")
}

const dashes = "----\n"

// play runs a scenario, and returns its text with the actual output in place of the expected one.
func play(t *testing.T, text string) string {
	s := &script{nw: newNetwork(t, 1), tokens: map[string]pki.Token{}, records: map[string]*view.MemberRecord{}}
	var out []string
	for part := range strings.SplitSeq(strings.TrimSpace(text), "\n\n") {
		commands, _, _ := strings.Cut(part+"\n", dashes)
		s.out = nil
		for line := range strings.SplitSeq(strings.TrimSpace(commands), "\n") {
			if fields := strings.Fields(line); !strings.HasPrefix(line, "#") {
				s.command(fields[0], fields[1:])
			}
		}
		s.printEvents()
		output := strings.Join(s.out, "")
		if output != "" {
			output = dashes + output
		}
		out = append(out, strings.TrimSpace(commands)+"\n"+output)
	}
	return strings.Join(out, "\n")
}

// A script is the state of a running scenario.
type script struct {
	nw      *testNetwork
	out     []string
	tokens  map[string]pki.Token
	records map[string]*view.MemberRecord // stored by keep and twin
	joiners []string                      // names of joiners that are not nodes of the test network
	claims  int
	watch   []string
}

// printf adds a line to the output.
func (s *script) printf(format string, args ...any) {
	s.out = append(s.out, s.replaceIDs(fmt.Sprintf(format, args...))+"\n")
}

// replaceIDs replaces the IDs of nodes and tokens in text with their names.
func (s *script) replaceIDs(text string) string {
	known := s.joiners
	for _, a := range s.nw.nodes {
		known = append(known, a.name)
	}
	for _, name := range known {
		id := testutil.Identity(name).ID()
		text = strings.ReplaceAll(strings.ReplaceAll(text, id.String(), name), id.Short(), name)
	}
	for name, token := range s.tokens {
		text = strings.ReplaceAll(text, token.ID().String(), name)
	}
	return text
}

// printEvents prints and clears the events of the watched nodes, and the clone and misbehaved events of all nodes.
func (s *script) printEvents() {
	for _, a := range s.nw.nodes {
		sortRuns(a.events)
		for _, n := range a.events {
			if n.Kind == KindOrder {
				continue // redundant with the other events; TestUnreachablePeerLeavesQueryOrder covers it
			}
			if slices.Contains(s.watch, a.name) || n.Kind == KindClone || n.Kind == KindMisbehaved {
				s.printf("%s emits: %s %s %s: %s", a.name, n.Severity, n.Kind, cmp.Or(n.Name, "-"), n.Detail)
			}
		}
		a.events = nil
	}
}

// sortRuns sorts consecutive events of one kind by peer name, because their order depends on chance.
func sortRuns(list []Event) {
	for len(list) > 0 {
		n := 1
		for n < len(list) && list[n].Kind == list[0].Kind {
			n++
		}
		slices.SortStableFunc(list[:n], func(a, b Event) int { return cmp.Compare(a.Name, b.Name) })
		list = list[n:]
	}
}

// node returns the node with the given name, or stops the test.
func (s *script) node(name string) *testNode {
	i := slices.IndexFunc(s.nw.nodes, func(tn *testNode) bool { return tn.name == name })
	if i < 0 {
		s.nw.t.Fatalf("no node %q", name)
	}
	return s.nw.nodes[i]
}

func (s *script) duration(text string) time.Duration { return testutil.Must(time.ParseDuration(text)) }

// option returns the value of the argument name=value, or fallback if there is none.
func option(args []string, name, fallback string) string {
	for _, a := range args {
		if v, ok := strings.CutPrefix(a, name+"="); ok {
			return v
		}
	}
	return fallback
}

func number(text string) int { return testutil.Must(strconv.Atoi(text)) }

// mode returns the mode that the argument mode=client selects, or pki.Server.
func mode(args []string) pki.Mode {
	if option(args, "mode", "server") == "client" {
		return pki.Client
	}
	return pki.Server
}

// claim returns the claim that the named joiner would present to the acceptor a. The arguments can corrupt it.
func (s *script) claim(a *testNode, token pki.Token, joiner string, args []string) pki.Claim {
	s.claims++
	s.joiners = append(s.joiners, joiner)
	who := testutil.Identity(joiner)
	b := pki.Binding{
		Exporter: [32]byte{byte(s.claims)}, Network: s.nw.genesis.Network(), Acceptor: a.ID(), Joiner: who.ID(), Token: token.ID(), Mode: mode(args),
	}
	if option(args, "network", "") != "" {
		b.Network[0] ^= 1
	}
	tokenSignature, identitySignature, err := token.Claim(who, b)
	if err != nil {
		s.nw.t.Fatal(err)
	}
	if option(args, "seal", "") == "broken" {
		tokenSignature[0] ^= 1
	}
	return pki.Claim{Binding: b, Nominator: token.Nominator, TokenKey: token.Key(), JoinerKey: who.Key(), TokenSignature: tokenSignature, IdentitySignature: identitySignature}
}
