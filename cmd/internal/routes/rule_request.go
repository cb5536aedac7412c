package routes

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/config"
)

// A ruleRequest holds the flags of route add or forward add.
type ruleRequest struct {
	kind    config.RuleKind
	given   config.Rule
	isGiven func(flag string) bool
	replace bool

	existing    []config.Rule // the rules of the kind in the file; nil until it has been read
	globalFlags []string      // for a command that an error suggests
}

// replaces reports whether p takes the place of old, or conflicts with it without --replace.
func (r ruleRequest) replaces(p, old config.Rule) bool {
	if p.Name() != old.Name() {
		return false
	}
	// Each forward on port 0 gets its own port, so one with other tags is no conflict. --replace changes its tags only if no
	// forward has the given ones.
	if r.kind == config.Forward && picksPort(p) && p.Service != old.Service {
		sameTags := slices.ContainsFunc(r.existing, func(e config.Rule) bool {
			return e.Service == p.Service && e.Address == p.Address
		})
		return r.replace && !sameTags && p.Address == old.Address
	}
	// Some changes of an existing forward leave those at other addresses alone. One is any change to or beside an HTTP proxy's
	// rule, because removing that rule to change it would let the rule for all services take over in the meantime. The other is
	// --local, which g2g why suggests for one forward at a time.
	named, exists := forwardAt(r.existing, p)
	involvesProxy := named.Protocol == config.ProtocolHTTPProxy || old.Protocol == config.ProtocolHTTPProxy
	inPlace := exists && (involvesProxy || r.isGiven("local"))
	replacesService := r.replace && p.Service == old.Service && !inPlace
	return r.kind == config.Route || p.Address == old.Address || replacesService
}

// picksPort reports whether the system chooses the port of a forward.
func picksPort(p config.Rule) bool { return p.Socket() == "" && strings.HasSuffix(p.Address, ":0") }

// cleanAddress returns a minimal rule with an address in canonical form. It has sources only if the
// address requires them.
func cleanAddress(kind config.RuleKind, address string) (config.Rule, error) {
	p := config.Rule{Service: "any", Address: address, Protocol: config.ProtocolTCP, Allow: config.Allow("role:any")} // as members:PORT needs
	if path, err := filepath.Abs(p.Socket()); err == nil && p.Socket() != "" {
		p.Address = "unix:" + path
	}
	if clean, err := kind.Check(p); err == nil || p.Socket() != "" {
		return clean, err
	}
	// An address other than loopback is valid only with sources, so try again with a placeholder.
	p.Sources = "::1"
	return kind.Check(p)
}

// rules returns a valid rule for each service, merged with the existing rule that it replaces.
func (r ruleRequest) rules(existing []config.Rule, services []string) (rules []config.Rule, err error) {
	// An invalid address is reported below with the whole rule. A socket is the exception, because only its
	// absolute path may be invalid.
	at, err := cleanAddress(r.kind, r.given.Address)
	if err != nil && r.given.Socket() != "" {
		return nil, cli.WrongUsage(fmt.Sprintf("invalid address %.80q: %v", r.given.Address, err), "")
	}
	r.given.Address = cmp.Or(at.Address, r.given.Address)

	for _, r.given.Service = range services {
		replaced := cli.Matching(existing, func(old config.Rule) bool { return r.replaces(r.given, old) })
		sameAddress := cli.Matching(replaced, func(old config.Rule) bool { return old.Address == r.given.Address })
		if len(sameAddress) > 0 {
			replaced = sameAddress
		}

		rule := r.given
		// Several forwards can be replaced at once only if all of them lead to the same new rule.
		for i, old := range replaced {
			if i > 0 && r.merge(old) != rule {
				return nil, cli.WrongUsage(fmt.Sprintf("%s has several forwards with different settings", rule.Name()),
					"pass the --listen address of the one to keep, or remove the others first")
			}
			rule = r.merge(old)
		}

		if rule.Address == "" {
			return nil, cli.WrongUsage("missing --"+addressFlag(r.kind), "")
		}
		// A rule cannot record --local=false, so its validation would not reject that.
		if r.isGiven("local") && alwaysLocal(rule.Protocol) {
			return nil, cli.WrongUsage(fmt.Sprintf("--local does not apply to %s, whose forwards always include this node's own route",
				rule.Protocol), "omit --local; to keep calls away from this node, leave it out of --allow")
		}

		checked, err := r.check(rule)
		if err != nil {
			return nil, err
		}
		rules = append(rules, checked)
	}
	return rules, nil
}

// check returns a rule in canonical form, or a usage error if it is invalid or has no allow list.
func (r ruleRequest) check(rule config.Rule) (config.Rule, error) {
	hasList := rule.Allow.IsSet()
	if !hasList {
		rule.Allow = config.Allow() // so that every protocol reports a missing list in the same way
	}

	checked, err := r.kind.Check(rule)
	switch {
	case err != nil:
		return checked, cli.WrongUsage(fmt.Sprintf("invalid %s for %.80q at %.80q: %v", r.kind, rule.Service, rule.Address, err),
			"see g2g "+string(r.kind)+" add --help")
	case hasList:
		return checked, nil
	case r.kind == config.Route:
		return checked, missingAllow("use the service")
	}
	return checked, missingAllow("provide the service")
}

// merge returns the rule that takes the place of old. With --replace, it has the options of old that
// were not given.
func (r ruleRequest) merge(old config.Rule) config.Rule {
	p := r.given
	p.Address = cmp.Or(p.Address, old.Address)
	p.Drain = old.Drain // only route drain changes it
	p.Allow = replaceList(old.Allow, p.Allow)
	// Drop the old options that do not fit the new address or protocol. The caller validates the result.
	from, _ := cleanAddress(r.kind, old.Address)
	to, _ := cleanAddress(r.kind, p.Address)
	movesToLoopback := from.Sources != "" && to.Sources == ""
	if p.Socket() != "" || movesToLoopback {
		old.Sources = "" // the networks of other hosts would lock out the clients of a loopback port
	}
	if p.MemberPort() != "" {
		old.Sources = ""
		old.Pick = ""
	}
	if p.Socket() == "" {
		old.SocketMode = ""
	}
	if r.isGiven("protocol") {
		old = withoutUnfitOptions(old, p.Protocol)
	}
	for _, o := range optionsOf(r.kind) {
		if r.replace && !r.isGiven(o.flag) {
			o.keep(&p, old)
		}
	}
	return p
}

// withoutUnfitOptions returns p without the options that a protocol rejects.
func withoutUnfitOptions(p config.Rule, protocol string) config.Rule {
	if protocol == config.ProtocolTCP || protocol == config.ProtocolHTTPProxy {
		p.Balance = ""
	} else {
		p.ProxyProtocol = false
		p.MemberAddress = false
		p.Hold = 0
	}
	if alwaysLocal(protocol) {
		p.Local = false
	}
	return p
}

// alwaysLocal reports whether every forward with a protocol includes this node's own route.
func alwaysLocal(protocol string) bool {
	return protocol == config.ProtocolGRPCApp || protocol == config.ProtocolHTTPProxy
}

// addition returns the edit that adds rules, and with --replace removes the existing rules that they replace. An
// identical rule is no conflict, so scripts can repeat the command.
func (r ruleRequest) addition(existing, added []config.Rule) (config.Edit, error) {
	conflicts := func(old config.Rule) bool {
		return !slices.Contains(added, old) && slices.ContainsFunc(added, func(p config.Rule) bool { return r.replaces(p, old) })
	}
	if i := slices.IndexFunc(existing, conflicts); i >= 0 && !r.replace {
		hint := fmt.Sprintf("pass --replace to change it, or add a member with g2g %s allow", r.kind)
		if picksPort(existing[i]) {
			hint += "; for a second forward with the same tags, pass a fixed port or a socket, by which commands can tell them apart"
		}
		return config.Edit{}, &cli.Failure{
			Why:  fmt.Errorf("%s already has a %s with other settings, at %s", existing[i].Name(), r.kind, existing[i].Address),
			Hint: hint, Code: cli.ExitFailed,
		}
	}
	missing := slices.DeleteFunc(slices.Clone(added), func(p config.Rule) bool { return slices.Contains(existing, p) })
	return config.EditRules(r.kind, conflicts, missing...)
}
