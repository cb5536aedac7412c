package routes

import (
	"reflect"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/config"
)

// A ruleOption is a flag of route add or forward add that sets one field of the rule.
type ruleOption struct {
	flag    string
	only    config.RuleKind // empty if both commands have the flag
	usage   string
	choices []string // for completion

	// field returns the field of p: a *string, *bool, *time.Duration, *wordList or *config.AllowList.
	field func(p *config.Rule) any
}

// A wordList is a field that holds the values of a repeated flag, separated by spaces.
type wordList string

// ruleOptions has an entry for each field of config.Rule but Service, Address and Drain. It defines the flags, and
// what --replace keeps.
var ruleOptions = []ruleOption{
	{
		flag: "protocol", only: config.Route, usage: "grpc-app, tcp, or grpc (default) for a single gRPC service",
		choices: []string{config.ProtocolGRPCApp, config.ProtocolTCP, config.ProtocolGRPC},
		field:   func(p *config.Rule) any { return &p.Protocol },
	},
	{
		flag: "protocol", only: config.Forward, usage: "grpc-app, tcp, http-proxy, or grpc (default) for a single gRPC service",
		choices: []string{config.ProtocolGRPCApp, config.ProtocolTCP, config.ProtocolHTTPProxy, config.ProtocolGRPC},
		field:   func(p *config.Rule) any { return &p.Protocol },
	},
	{
		flag: "allow", usage: allowUsage,
		field: func(p *config.Rule) any { return &p.Allow },
	},
	{
		flag: "balance", usage: "for gRPC: call (default), or connection, which is faster if both rules set it",
		choices: []string{"call", config.BalanceConnection},
		field:   func(p *config.Rule) any { return &p.Balance },
	},
	{
		flag: "proxy-protocol", only: config.Route, usage: "send a TCP backend a PROXY v2 header with the caller's ID",
		field: func(p *config.Rule) any { return &p.ProxyProtocol },
	},
	{
		flag: "member-address", only: config.Route, usage: "connect to a TCP backend from a separate loopback address for each caller",
		field: func(p *config.Rule) any { return &p.MemberAddress },
	},
	{
		flag: "hold", only: config.Route, usage: "how long new TCP sessions outlast sleep or an outage, up to 12h; 0 means 70s",
		field: func(p *config.Rule) any { return &p.Hold },
	},
	{
		flag: "no-health-check", only: config.Route, usage: "never check or test the backend, and always advertise it",
		field: func(p *config.Rule) any { return &p.NoHealthCheck },
	},
	{
		flag: "source", only: config.Forward, usage: "IP addresses or CIDR networks that may connect; can be repeated",
		field: func(p *config.Rule) any { return (*wordList)(&p.Sources) },
	},
	{
		flag: "socket-mode", only: config.Forward, usage: "permissions of a Unix socket, such as 0660 (default 0600)",
		field: func(p *config.Rule) any { return &p.SocketMode },
	},
	{
		flag: "pick", only: config.Forward, usage: "how to choose among providers: near (default) or order",
		choices: []string{config.PickNear, config.PickOrder},
		field:   func(p *config.Rule) any { return &p.Pick },
	},
	{
		flag: "wait", only: config.Forward, usage: "hold calls and connections until a provider is available",
		field: func(p *config.Rule) any { return &p.Wait },
	},
	{
		flag: "local", only: config.Forward, usage: "for tcp and grpc: also use this node's own route, and prefer it",
		field: func(p *config.Rule) any { return &p.Local },
	},
}

// optionsOf returns the options of one kind of rule.
func optionsOf(kind config.RuleKind) (options []ruleOption) {
	for _, o := range ruleOptions {
		if o.only == "" || o.only == kind {
			options = append(options, o)
		}
	}
	return options
}

// addressFlag returns the name of the flag that sets a rule's address.
func addressFlag(kind config.RuleKind) string {
	if kind == config.Route {
		return "backend"
	}
	return "listen"
}

// flagsOf returns the words with which a shell command adds the rule p.
func flagsOf(kind config.RuleKind, p config.Rule) []string {
	flags := []string{"--" + addressFlag(kind), cli.ShellWord(p.Address)}
	for _, o := range optionsOf(kind) {
		flags = append(flags, o.arguments(p)...)
	}
	return flags
}

// define adds the option's flag to c.
func (o ruleOption) define(c *cobra.Command) {
	switch o.field(new(config.Rule)).(type) {
	case *string:
		c.Flags().String(o.flag, "", o.usage)
	case *bool:
		c.Flags().Bool(o.flag, false, o.usage)
	case *time.Duration:
		c.Flags().Duration(o.flag, 0, o.usage)
	default:
		c.Flags().StringSlice(o.flag, nil, o.usage)
	}
	if o.choices != nil {
		cli.MustComplete(c, o.flag, cobra.FixedCompletions(o.choices, cobra.ShellCompDirectiveNoFileComp))
	}
}

// read sets the field of p from the flag of c. An allow list that was given becomes an empty one, because its
// entries need a lookup, and usage errors must come first.
func (o ruleOption) read(c *cobra.Command, p *config.Rule) {
	// The getters cannot fail, because define has chosen the flag's type in the same way.
	switch field := o.field(p).(type) {
	case *string:
		*field, _ = c.Flags().GetString(o.flag)
	case *bool:
		*field, _ = c.Flags().GetBool(o.flag)
	case *time.Duration:
		*field, _ = c.Flags().GetDuration(o.flag)
	case *wordList:
		words, _ := c.Flags().GetStringSlice(o.flag)
		*field = wordList(strings.Join(words, " "))
	case *config.AllowList:
		if c.Flags().Changed(o.flag) {
			*field = config.Allow()
		}
	}
}

// keep copies the option from old to p.
func (o ruleOption) keep(p *config.Rule, old config.Rule) {
	reflect.ValueOf(o.field(p)).Elem().Set(reflect.ValueOf(o.field(&old)).Elem())
}

// arguments returns the words with which a shell command sets the option as p has it, or nil if p has the default.
func (o ruleOption) arguments(p config.Rule) []string {
	var value string
	switch field := o.field(&p).(type) {
	case *string:
		value = *field
	case *bool:
		if *field {
			return []string{"--" + o.flag}
		}
	case *time.Duration:
		if *field != 0 {
			value = field.String()
		}
	case *wordList:
		value = strings.ReplaceAll(string(*field), " ", ",")
	case *config.AllowList:
		value = strings.Join(field.Entries(), ",")
		if field.IsSet() && value == "" {
			return []string{"--" + o.flag + "="}
		}
	}
	if value == "" {
		return nil
	}
	return []string{"--" + o.flag, cli.ShellWord(value)}
}
