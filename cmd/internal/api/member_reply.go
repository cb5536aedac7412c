package api

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// Limits on a reply of another member. No node comes near them.
const (
	maxListLength = 1 << 14
	maxTextLength = 4 << 10
)

// invalidValue replaces a value that does not have the form of its field. The rest of the reply is still shown, because a
// later release may allow more.
const invalidValue = "invalid"

// decodeReply decodes a reply of the member with the given ID, and makes it safe to print and to build commands from.
func decodeReply(encoded []byte, reply proto.Message, id string) error {
	if (proto.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(encoded, reply) != nil {
		return errors.New("it is malformed")
	}
	if err := cleanMessage(reply.ProtoReflect()); err != nil {
		return err
	}

	s, isSnapshot := reply.(*adminpb.Snapshot)
	if !isSnapshot {
		return nil
	}
	if s.GetSelf().GetId() != id {
		return errors.New("it describes another node")
	}
	s.Self.Pid = 0 // commands would take it for a process of this machine
	s.Self.Groups = slices.DeleteFunc(s.Self.Groups, func(g *adminpb.Group) bool { return len(g.GetMembers()) == 0 })
	return nil
}

// cleanMessage applies the rule of each string field in m and in the messages below it. It drops all bytes fields.
func cleanMessage(m protoreflect.Message) (err error) {
	m.Range(func(field protoreflect.FieldDescriptor, value protoreflect.Value) bool {
		switch {
		case field.IsMap():
			err = cleanTags(value.Map())
		case field.IsList():
			err = cleanList(field, value.List())
		case field.Kind() == protoreflect.MessageKind:
			err = cleanMessage(value.Message())
		case field.Kind() == protoreflect.BytesKind:
			m.Clear(field)
		case field.Kind() == protoreflect.StringKind:
			m.Set(field, cleanString(field, value))
		}
		return err == nil
	})
	return err
}

func cleanList(field protoreflect.FieldDescriptor, list protoreflect.List) error {
	if list.Len() > maxListLength {
		return fmt.Errorf("%s has %d items", field.Name(), list.Len())
	}
	for i := range list.Len() {
		if field.Kind() == protoreflect.StringKind {
			list.Set(i, cleanString(field, list.Get(i)))
		}
		if field.Kind() == protoreflect.MessageKind {
			if err := cleanMessage(list.Get(i).Message()); err != nil {
				return err
			}
		}
	}
	return nil
}

// cleanTags checks a peer's tags, which are the only map in a reply.
func cleanTags(tags protoreflect.Map) (err error) {
	tags.Range(func(key protoreflect.MapKey, value protoreflect.Value) bool {
		if pki.CheckTag(key.String()+"="+value.String()) != nil {
			err = errors.New("a peer has an invalid tag")
		}
		return err == nil
	})
	return err
}

// cleanString applies the rule of a field. A field without one is dropped.
func cleanString(field protoreflect.FieldDescriptor, value protoreflect.Value) protoreflect.Value {
	rule, hasRule := stringRules[fieldName(field)]
	if !hasRule || value.String() == "" {
		return protoreflect.ValueOfString("")
	}
	return protoreflect.ValueOfString(rule(value.String()))
}

// fieldName returns a field's name without the package, such as "Peer.id".
func fieldName(field protoreflect.FieldDescriptor) string {
	return strings.TrimPrefix(string(field.FullName()), string(field.ParentFile().Package())+".")
}

// A stringRule returns what to use in place of a value that is not empty.
type stringRule func(string) string

// only returns the rule that keeps the valid values.
func only(valid func(string) bool) stringRule {
	return func(value string) string {
		if !valid(value) {
			return invalidValue
		}
		return value
	}
}

var wordPattern = regexp.MustCompile(`^(\*|[\w.-][\w.:@+-]*)$`)

const maxWordLength = 256

// isWord checks the length apart from the pattern, because a counted repetition takes long to compile.
func isWord(s string) bool { return len(s) <= maxWordLength && wordPattern.MatchString(s) }

var (
	// Suggested commands contain IDs, words and services, so none of them may have a meaning to a shell. A word is a name, a
	// role, an entry of an allow list or one of a fixed set of values.
	asID      = only(func(id string) bool { return cli.CheckID(id) == nil })
	asWord    = only(isWord)
	asService = only(func(selector string) bool { // commands quote its tags
		service, tags, _ := strings.Cut(selector, "?")
		_, err := pki.ParseTags(tags)
		return isWord(service) && err == nil && cli.Printable(tags) == tags
	})

	asText  stringRule = func(text string) string { return cli.Printable(text[:min(len(text), maxTextLength)]) }
	dropped stringRule = func(string) string { return "" }
)

// stringRules has a rule for every string field of a reply.
var stringRules = func() map[string]stringRule {
	rules := map[string]stringRule{}
	add := func(rule stringRule, fields ...string) {
		for _, field := range fields {
			rules[field] = rule
		}
	}

	add(asID,
		"Self.id", "Peer.id", "Peer.nominated_by", "Series.id", "Member.id", "Place.id", "ChainLink.subject", "ChainLink.nominator",
		"Relay.id", "RelayStatus.witness", "WaitingSessions.peer", "Balancer.Provider.id", "PathCheck.provider_id",
		"ProxyRule.in_use", "ProxyRule.denied", "Event.peer", "Service.last_id",
	)
	add(asWord,
		"Self.name", "Self.network", "Self.network_name", "Self.mode", "Self.disagree", "Self.roles", "Self.may_grant", "Self.roles_state",
		"Self.release", "Self.data_hash", "Self.data_sync", "Self.member_address",
		"Peer.name", "Peer.mode", "Peer.state", "Peer.reason", "Peer.group", "Peer.roles", "Peer.data_sync", "Peer.release", "Peer.member_address",
		"Member.name", "Place.name", "Place.group", "Group.letter", "Leaf.fingerprint", "ChainLink.mode", "ChainLink.token_id", "Tag.origin",
		"Relay.name", "RelayStatus.use", "RelayStatus.witness_name", "Relaying.members", "DialFailure.reason",
		"WaitingSessions.name", "WaitingSessions.side", "Offer.protocol", "Offer.health", "ServiceStats.side", "MethodCalls.code",
		"ProxyRule.protocol", "ProxyRule.allow", "ProxyRule.health", "ProxyRule.pick", "ProxyRule.socket_mode", "ProxyRule.balance", "ProxyRule.reason",
		"Balancer.pick", "Balancer.overflow_cause", "Balancer.Provider.condition",
		"PathCheck.cause", "PathCheck.provider_name", "PathCheck.reason", "PathCheck.offered_protocol", "PathCheck.address",
		"Finding.kind", "Finding.severity", "Event.kind", "Event.severity", "Event.name", "Event.roles", "Verdict.cause",
		"Service.origin", "Service.last_name", "Service.told_by",
	)
	add(asService,
		"Peer.serves", "Offer.service", "ProxyRule.service", "ServiceStats.service", "Balancer.service", "WaitingSessions.service",
	)
	add(asText,
		"Self.version", "Self.gossip_address", "Self.register_address", "Self.advertised", "Self.observed",
		"Self.disk_error", "Self.evicted", "Peer.addresses", "Peer.services", "Peer.via_reason", "Place.address", "Tag.key", "Tag.value",
		"Relay.addresses", "Relay.register_address", "RelayStatus.error", "DialFailure.address", "DialFailure.error", "MethodCalls.method",
		"ProxyRule.address", "ProxyRule.error", "ProxyRule.sources", "ProxyRule.fallback", "PathCheck.message",
		"Finding.summary", "Finding.detail", "Finding.advice", "Finding.last_error", "Event.detail", "Event.broadcast",
		"Service.address", "Service.error",
	)
	add(dropped, "PathCheck.roles_command") // the user would run it with the right to grant roles
	add(dropped, "Self.admin_address")      // a script would look for the socket on this machine
	return rules
}()
