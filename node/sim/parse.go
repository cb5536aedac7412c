package sim

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/view"
)

// MaxScenario is the maximum size of a scenario file in bytes.
const MaxScenario = 64 << 10

// maxRuns bounds how many runs one scenario has.
const maxRuns = 32

// maxErrors bounds how many invalid lines are reported together.
const maxErrors = 10

// Language documents the scenario file format that Parse accepts.
const Language = `A scenario file has one setting or action per line, and # starts a comment. Settings come first, in
any order:

  nodes 1000          number of nodes (1 to 100000)
  length 5m           simulated duration
  start 30s           period over which the nodes start; each joins through its nominator
  joined              skip joining: nodes start within 1 s, with random views and active links
  token [issuer]      all nodes join with one standing token, each through a random member; with
                      "issuer", through the first node, or the oldest running one if that is down
  interval 1s         value of gossip.interval
  period 1s           value of signature.period
  strict              enable stale.strict (failure threshold of mean + 2 standard deviations)
  view 256            value of view.size, the number of peers that a node tracks
  region a 0.5        define a region and its share of the nodes; replaces the default a, b and c
                      (a region with a share of 0 is empty until nodes join it)
  rtt a b 30ms        round-trip time between two regions (required), or within one (default 1ms)
  jitter 10%          mean extra latency, exponentially distributed
  loss 0.1%           percentage of messages to drop
  each P 10% 50% 90%  run the scenario once per value, substituting the value for $P

Actions follow in chronological order. Times are relative to the start of the simulation:

  at 1m kill WHO           kill the nodes; calls to them are refused
  at 1m stop WHO           suspend the nodes, like SIGSTOP; incoming messages are queued
  at 1m block WHO          hold the nodes' incoming and outgoing messages; their timers keep running
  at 1m close WHO          drop calls to the nodes; their outgoing calls still work
  at 1m reject WHO         like close, but refuse the calls, as a rejecting firewall does
  at 1m stall WHO          stop the nodes' heartbeats; they still respond to calls
  at 2m continue WHO       resume stopped, blocked or stalled nodes and cancel any repetition
  at 2m restart WHO        restart nodes that were killed or left, using their saved state
  at 2m leave WHO          shut the nodes down gracefully
  at 1m join 10            add 10 new nodes; a percentage is relative to the "nodes" setting
  at 1m turnover 1h        from now on, replace random nodes other than the first at even intervals,
                           for a mean life of 1h (1m to 48h); each leaves permanently, and a new
                           node joins; a later turnover action changes the mean life
  at 1m split WHO          partition the nodes, as a group, from the rest of the network
  at 1m cut WHO            isolate each of the nodes from every other node
  at 2m heal               undo all split, cut, close, reject and loss actions
  at 1m loss 30% [WHO]     drop 30% of all messages, or of the messages to and from the nodes
  at 0s skew WHO 90s [1%]  set the nodes' clocks 90 s ahead (-90s for behind) and optionally run
                           them 1% fast; takes effect when each node next starts
  at 1m broadcast WHO      send a broadcast from each of the nodes
  at 1m measure            add rows to the OVERLAY and QUERY ORDERS tables

WHO is a node selector: a percentage (10%), a count (5), "all" or "region NAME". The simulator uses
the seed to choose among the nodes to which the action can apply. With "oldest" before a percentage
or a count, it chooses those that joined first. An action that selects no node is an error.

To simulate a power loss, use stop: connections stay open and calls time out.

The join action accepts a region and a period over which the nodes start:

  at 1m join 25% region c over 40s

The stop, block, close and reject actions accept a duration and a repeat interval. For example, this
line suspends five nodes for 3 out of every 4 seconds:

  at 1m stop 5 for 3s every 4s`

// Parse parses a scenario and returns its plan, or one plan per value if the scenario has an "each"
// line. The file name is used only in error messages, which have the form "file:line:column:
// message". Up to ten invalid lines are reported together.
func Parse(file, text string) ([]Plan, error) {
	if len(text) > MaxScenario {
		return nil, fmt.Errorf("%s: the scenario exceeds %d bytes", file, MaxScenario)
	}
	lines := split(text)
	if len(lines) == 0 {
		return nil, fmt.Errorf("%s: the scenario is empty", file)
	}
	name, values, err := variants(file, lines)
	if err != nil {
		return nil, err
	}
	plans := make([]Plan, 0, len(values))
	for _, v := range values {
		p := parser{file: file, plan: quietPlan(), name: name, value: v, seen: map[string]bool{}}
		if err := p.read(lines); err != nil {
			return nil, err
		}
		if name != "" {
			p.plan.Label = name + "=" + v
		}
		plans = append(plans, p.plan)
	}
	return plans, nil
}

// A word is a token with its line and column, both counted from 1.
type word struct {
	text         string
	line, column int
}

var wordPattern = regexp.MustCompile(`[^ \t\r]+`)

// split splits a text into lines of words, dropping comments and empty lines.
func split(text string) (lines [][]word) {
	for i, line := range strings.Split(text, "\n") {
		line, _, _ = strings.Cut(line, "#")
		var words []word
		for _, at := range wordPattern.FindAllStringIndex(line, -1) {
			words = append(words, word{line[at[0]:at[1]], i + 1, at[0] + 1})
		}
		if words != nil {
			lines = append(lines, words)
		}
	}
	return lines
}

// variants parses the "each" line. Without one, it returns a single unnamed value.
func variants(file string, lines [][]word) (name string, values []string, err error) {
	for _, words := range lines {
		if words[0].text != "each" {
			continue
		}
		switch {
		case name != "":
			return "", nil, syntaxError(file, words[0], "only one \"each\" line is allowed")
		case len(words) < 3 || len(words) > 2+maxRuns:
			return "", nil, syntaxError(file, words[0], "\"each\" requires a name and 1 to %d values", maxRuns)
		}
		name = words[1].text
		values = lists.Map(words[2:], func(w word) string { return w.text })
	}
	if name == "" {
		values = []string{""}
	}
	return name, values, nil
}

func syntaxError(file string, at word, format string, args ...any) error {
	return fmt.Errorf("%s:%d:%d: %s", file, at.line, at.column, fmt.Sprintf(format, args...))
}

// A parser reads one plan. It consumes the current line from the front.
type parser struct {
	file        string
	plan        Plan
	name, value string // the variable of the "each" line
	seen        map[string]bool
	line        []word
	last        word // the word most recently consumed
	regions     bool // the file defines its own regions
}

// broken is the panic value that aborts a line with a syntax error.
type broken struct{ err error }

// read parses the lines into p.plan, and returns the errors of up to ten invalid lines. It checks the
// plan as a whole only if every line is valid.
func (p *parser) read(lines [][]word) error {
	var errs []error
	for _, line := range lines {
		if err := p.readLine(line); err != nil && len(errs) < maxErrors {
			errs = append(errs, err)
		}
	}
	if errs == nil {
		errs = p.check()
	}
	return errors.Join(errs...)
}

// readLine parses one line, after substituting the variable of the "each" line. It converts the panic
// of p.fail into an error.
func (p *parser) readLine(line []word) (err error) {
	defer func() {
		if b, ok := recover().(broken); ok {
			err = b.err
		}
	}()
	p.line = slices.Clone(line)
	for i, w := range p.line {
		if w.text == "$"+p.name && p.name != "" {
			p.line[i].text = p.value
		}
	}
	p.statement()
	if len(p.line) > 0 {
		p.fail(p.line[0], "unexpected argument %q", p.line[0].text)
	}
	return nil
}

// fail aborts the current line with a syntax error at the given word. It does not return.
func (p *parser) fail(at word, format string, args ...any) {
	panic(broken{syntaxError(p.file, at, format, args...)})
}

// take consumes the next word. If the line has ended, it fails with "expected" followed by what.
func (p *parser) take(what string) word {
	if len(p.line) == 0 {
		end := p.last
		end.column += len(end.text) + 1
		p.fail(end, "expected %s", what)
	}
	p.last = p.line[0]
	p.line = p.line[1:]
	return p.last
}

// has consumes the next word if it matches.
func (p *parser) has(text string) bool {
	if len(p.line) == 0 || p.line[0].text != text {
		return false
	}
	p.take(text)
	return true
}

// statement parses the current line as a setting or an action.
func (p *parser) statement() {
	w := p.take("a keyword")
	if w.text != "at" && len(p.plan.Actions) > 0 {
		p.fail(w, "settings must come before actions")
	}

	if set := p.settings()[w.text]; set != nil {
		if p.seen[w.text] {
			p.fail(w, "duplicate setting %q", w.text)
		}
		p.seen[w.text] = true
		set()
		return
	}

	switch w.text {
	case "each":
		p.line = nil // already parsed
	case "region":
		p.region()
	case "rtt":
		p.rtt()
	case "at":
		p.action()
	default:
		p.fail(w, "unknown setting %q", w.text)
	}
}

// settings maps each setting that may appear at most once to its parser.
func (p *parser) settings() map[string]func() {
	s := &p.plan
	return map[string]func(){
		"nodes":    func() { s.Nodes = p.number(1, MaxNodes) },
		"length":   func() { s.Length = p.duration(time.Second, MaxLength) },
		"start":    func() { s.Join = p.duration(0, MaxLength) },
		"interval": func() { s.Interval = p.duration(10*time.Millisecond, time.Hour) },
		"period":   func() { s.Period = p.duration(10*time.Millisecond, time.Hour) },
		"strict":   func() { s.Strict = true },
		"view":     func() { s.View = p.number(view.MaxServers, view.MostServers) },
		"joined":   p.joined,
		"token":    p.token,
		"jitter":   func() { s.Jitter = p.share() },
		"loss":     func() { s.Loss = p.share() },
	}
}

// joined applies the "joined" setting. It shortens the start period to 1 s, unless the scenario sets
// one.
func (p *parser) joined() {
	p.plan.Joined = true
	if !p.seen["start"] {
		p.plan.Join = time.Second
	}
}

// token parses the "token" setting.
func (p *parser) token() {
	p.plan.Token = true
	p.plan.Issuer = p.has("issuer")
}

// number consumes an integer between least and most, inclusive.
func (p *parser) number(least, most int) int {
	w := p.take("a number")
	n, err := strconv.Atoi(w.text)
	if err != nil || n < least || n > most {
		p.fail(w, "%q is not an integer between %d and %d", w.text, least, most)
	}
	return n
}

// duration consumes a duration between least and most, inclusive.
func (p *parser) duration(least, most time.Duration) time.Duration {
	w := p.take("a duration")
	d, err := time.ParseDuration(w.text)
	if err != nil || d < least || d > most {
		p.fail(w, "%q is not a duration between %s and %s", w.text, least, most)
	}
	return d
}

// percent converts a percentage such as "10%" to a fraction. It reports false unless the text is a
// percentage from 0% to 100%.
func percent(text string) (float64, bool) {
	digits, ok := strings.CutSuffix(text, "%")
	f, err := strconv.ParseFloat(digits, 64)
	return f / 100, ok && err == nil && f >= 0 && f <= 100
}

// share consumes a percentage, and returns it as a fraction.
func (p *parser) share() float64 {
	w := p.take("a percentage")
	f, ok := percent(w.text)
	if !ok {
		p.fail(w, "%q is not a percentage between 0%% and 100%%", w.text)
	}
	return f
}

// region parses the name and weight of a "region" line, and adds the region to the plan.
func (p *parser) region() {
	if !p.regions {
		// The first region of a scenario replaces the default ones.
		p.regions = true
		p.plan.Regions = nil
		p.plan.RTT = nil
	}

	plan := &p.plan
	name := p.take("a name")
	if plan.regionNamed(name.text) >= 0 {
		p.fail(name, "duplicate region %q", name.text)
	}
	if len(plan.Regions) == maxRegions {
		p.fail(name, "cannot add region %q: the limit is %d regions", name.text, maxRegions)
	}

	weightWord := p.take("a weight")
	weight, err := strconv.ParseFloat(weightWord.text, 64)
	if err != nil || !(weight >= 0 && weight <= 1e6) {
		p.fail(weightWord, "invalid weight %q: must be between 0 and 1000000", weightWord.text)
	}
	plan.Regions = append(plan.Regions, Region{name.text, weight})

	// Add a column and a row to the RTT matrix. The zeros in them mark RTTs that are not set yet.
	for i := range plan.RTT {
		plan.RTT[i] = append(plan.RTT[i], 0)
	}
	plan.RTT = append(plan.RTT, make([]time.Duration, len(plan.Regions)))
	plan.RTT[len(plan.RTT)-1][len(plan.RTT)-1] = time.Millisecond
}

// regionIndex consumes the name of a region, and returns its index in the plan.
func (p *parser) regionIndex() int {
	w := p.take("a region")
	i := p.plan.regionNamed(w.text)
	if i < 0 {
		p.fail(w, "unknown region %q", w.text)
	}
	return i
}

// rtt parses the two regions and the duration of an "rtt" line.
func (p *parser) rtt() {
	a, b := p.regionIndex(), p.regionIndex()
	d := p.duration(time.Microsecond, time.Minute)
	p.plan.RTT[a][b], p.plan.RTT[b][a] = d, d
}

// check reports the errors that involve more than one line.
func (p *parser) check() (errs []error) {
	for i, row := range p.plan.RTT {
		for j, d := range row {
			if d == 0 && j > i {
				errs = append(errs,
					fmt.Errorf("%s: missing rtt between regions %s and %s",
						p.file, p.plan.Regions[i].Name, p.plan.Regions[j].Name))
			}
		}
	}
	if !slices.ContainsFunc(p.plan.Regions, func(r Region) bool { return r.Weight > 0 }) {
		errs = append(errs, fmt.Errorf("%s: at least one region must have a weight greater than 0", p.file))
	}
	for i := range p.plan.Actions {
		if err := p.plan.checkSelection(i); err != nil && len(errs) < maxErrors {
			errs = append(errs, fmt.Errorf("%s: %w", p.file, err))
		}
	}
	if err := p.plan.Check(); err != nil {
		errs = append(errs, fmt.Errorf("%s: %w", p.file, err))
	}
	return errs
}

// Check returns an error if the simulation would end before its last scheduled event. Call it after
// modifying a plan returned by [Parse].
func (p *Plan) Check() error {
	last := p.Join
	if len(p.Actions) > 0 {
		last = 0 // a scenario with actions may end while its nodes are still starting
	}
	for _, a := range p.Actions {
		last = max(last, a.At+a.Over)
	}
	if last >= p.Length {
		return fmt.Errorf("the simulation length (%s) must extend past the last scheduled event (at %s)", p.Length, last)
	}
	return nil
}
