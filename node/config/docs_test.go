package config

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "rewrite docs/reference/config.md from the table of keys")

const docsPath = "../../docs/reference/config.md"

// docs/reference/config.md matches the page generated from the table of settings. With -update, the test rewrites it.
func TestDocs(t *testing.T) {
	want := document()
	if *update {
		if err := os.WriteFile(docsPath, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	got, err := os.ReadFile(docsPath)
	if err != nil {
		t.Fatal(err)
	}
	if strings.ReplaceAll(string(got), "\r\n", "\n") != want {
		t.Errorf("docs/reference/config.md is out of date: run go test ./node/config -run TestDocs -update")
	}
}

// docsHead is the start of the page. It uses ~ in place of backticks, which a raw string cannot hold.
const docsHead = `# Configuration

<!-- Generated from node/config/key.go. To update, run: go test ./node/config -run TestDocs -update -->

A node reads its settings from ~g2g.toml~ in its data directory. ~g2g init~ and ~g2g join~ create this file with
the settings that you gave them. They do not save a ~gossip.advertise~ from the environment if it includes an IP address
of one of the host's network interfaces, or if it is that of a running node, because a pod's address changes at every
start.

Flags override environment variables, which override the file, which overrides the defaults. Each setting has an
[environment variable](cli.md#g2g-help-environment), such as ~G2G_GOSSIP_LISTEN~ for ~gossip.listen~.

## Changing a running node

[~g2g config set~](cli.md#g2g-config-set) replaces the file atomically, and fails if it cannot keep the file's owner.
Like ~g2g reload~, it reports whether each change is in effect or [needs a restart](#settings).
SIGHUP reloads the file too, but reports the result only in the node's log. ~g2g config view~ and ~g2g doctor~ point
out the settings that are not in effect.

## Syntax and validation

- A dotted name refers to a key in a TOML table: ~gossip.listen~ is the ~listen~ key under ~[gossip]~.
  You can also write the dotted name itself, above the first table, unless the file has a ~[gossip]~ table.
- Sizes are in bytes, or have a binary unit, as in ~256KiB~, ~64MiB~ or ~64Mi~. ~KB~ and ~M~ are rejected as ambiguous.
- Durations need a unit (ms, s, m or h), as in ~500ms~ or ~1h30m~. In the file, write them in quotes.
- The host in an address is an IP address or a DNS name, and the port is between 1 and 65535. Put IPv6 addresses in
  brackets. In ~gossip.listen~, ~register.listen~ and ~monitor.listen~, an empty host means all interfaces, and port 0
  picks a free port.
- Write a list as ~["a:1", "b:2"]~ in the file and as ~a:1,b:2~ in an environment variable. On the command line, repeat
  the flag.
- The maximum file size is %d bytes.

Unknown keys and values of the wrong type are errors, which ~g2g config check FILE~ lists.

An empty environment variable is treated as unset. g2g reports an error if a variable looks like a misspelling of a
known name. It ignores other variables that start with ~G2G_~, because Kubernetes sets such variables for a
Service named g2g. To log the ignored names, set ~log.level~ to ~debug~.

### Linked and mounted files

~g2g.toml~ can be a symbolic link. If the file, the data directory or one of its parents is a link without a target, or
if the file cannot be read, the node refuses to start and ~g2g backup~ fails. The defaults never take its place.

Commands change the file by replacing it, which is impossible if it is mounted as a single file or is on a read-only
volume, such as a ConfigMap. Change the file at its source instead. Then run ~g2g reload~. If the file is mounted by
itself, stop and start the node or its container instead, because such a mount can keep showing the old contents.
~g2g init --force~ and a restore that would change a file that is mounted by itself fail before they change anything.

If you mount the file in a data directory that does not exist yet, the container runtime creates that directory as root.
A node that runs as another user then adds ~.mounts~ to the directory's name, creates its own, and links ~g2g.toml~ to
the mounted file. Keep both directories.

### Whether a node can start

~g2g config check~, ~g2g doctor~, ~g2g init~, ~g2g join~ and the commands that edit the file also check that the node
can start with its settings.

- No two listeners may need the same port, unless ~register.listen~ equals ~gossip.listen~. On Linux, a wildcard
  address takes its port on every address. A client-mode node opens only ~monitor.listen~ and the ports of its forwards.
- The node's member record must fit in 6 KiB. It holds the name, tags, advertised addresses, seed addresses (including
  those from ~g2g seeds add~) and the service names of routes. It also holds the admission chain, which takes 181 bytes
  per link. The check keeps about 10 bytes free, which the node needs to revoke its certificates and to leave. If no
  room remains for the addresses of relays, the node starts and reports a ~relay~ error event.
- A node cannot route both a TCP service with a hyphen and the
  [escaped form](../internals/protocol.md#member-records) of its name.

The commands read the mode, chain and added seeds from the node in the data directory. If that node has no network or
cannot be asked, or if you check another file without ~--dir~, they assume a network's first node, and warn if a node
with a longer chain could not start. If a file already keeps the node from starting, an edit succeeds with a warning,
so that you can repair the file in steps.

Only ~g2g doctor~ also checks the machine: it finds ports that are in use, listen addresses that the host does not have,
and handler programs that are missing.

## Settings

| Setting | Type | Default | Flag | Takes effect on |
| --- | --- | --- | --- | --- |
`

const docsReference = `
## Setting reference

For examples, see [the guide to services](../services.md) (~route~ and ~forward~) and
[Event handlers](handlers.md) (~on~).
`

// typeNames holds the display names of types whose values do not read well in a table.
var typeNames = map[Type]string{Text: "string", Amount: "size", Switch: "boolean", Handlers: string(Rules)}

// codeSpans matches the commands, examples and patterns that the page formats as code.
var codeSpans = regexp.MustCompile(`g2g (peers( -f [\w:=]+)?|data load|serve)|pkg\.[\w.:=?]*\w|\[\[route]]|` +
	`(postgres|query:load)=\S*\w|[\w.]+\*|G2G_[A-Z]+\*?|\w+=[\w/]+|pick = "order"|/(metrics|healthz|readyz)|signature\.period`)

func markdown(text string) string { return codeSpans.ReplaceAllString(text, "`$0`") }

// document returns the contents of the configuration reference.
func document() string {
	var b strings.Builder
	b.WriteString(strings.ReplaceAll(fmt.Sprintf(docsHead, MaxFileSize), "~", "`"))
	for _, k := range preferredKeys() {
		fmt.Fprintf(&b, "| [`%s`](#%s) | %s | %s | %s | %s |\n", k.Path, strings.ReplaceAll(k.Path, ".", ""),
			cmp.Or(typeNames[k.Type], string(k.Type)), shown(k), shownFlag(k), k.takesEffectOn())
	}
	b.WriteString(strings.ReplaceAll(docsReference, "~", "`"))
	for _, k := range preferredKeys() {
		fmt.Fprintf(&b, "\n### `%s`\n\n%s", k.Path, wrap("", markdown(k.Doc), 120))
		if k.Type != Switch {
			b.WriteString("\n" + wrap("", "Valid values: "+markdown(ownRule(k))+".", 120))
		}
	}
	return b.String()
}

// ownRule returns the valid values of k without the rules that the page states elsewhere.
func ownRule(k Key) string {
	rule := strings.NewReplacer(". "+addressRule, "", ". "+listenRule, "").Replace(k.Rule)
	if k.Path == "forward" {
		return strings.Replace(rule, ruleHelp, `up to 64 tables, with "service", "protocol", "allow" and "balance" as in a route. `, 1)
	}
	return rule
}

// shown returns the default of k for the table, formatted as code unless it is described in words.
func shown(k Key) string {
	if k.Path == "name" || k.Default == "" {
		return k.shownDefault()
	}
	return "`" + k.Default + "`"
}

func shownFlag(k Key) string {
	if k.Flag == "" {
		return ""
	}
	return "`--" + k.Flag + "`"
}

// The help topics mention every setting, flag and variable, and their lines fit in 120 columns.
func TestHelp(t *testing.T) {
	config, environment := Help(), HelpEnvironment()
	for _, k := range preferredKeys() {
		if !strings.Contains(config, "\n"+k.Path+"\n") || !strings.Contains(config, "Environment: "+k.Env+"\n") {
			t.Errorf("help config lacks %s", k.Path)
		}
		if k.Flag != "" && !strings.Contains(config, "Flag: --"+k.Flag+"\n") {
			t.Errorf("help config lacks --%s", k.Flag)
		}
		if !strings.Contains(environment, k.Env+" ") {
			t.Errorf("help environment lacks %s", k.Env)
		}
	}
	for _, name := range []string{"G2G_DIR ", "G2G_TOKEN "} {
		if !strings.Contains(environment, name) {
			t.Errorf("help environment lacks %s", name)
		}
	}
	for line := range strings.Lines(config + environment) {
		if len(line) > 121 { // includes the newline
			t.Errorf("line of %d bytes: %s", len(line), line)
		}
	}
}
