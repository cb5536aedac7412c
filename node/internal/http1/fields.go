package http1

import (
	"slices"
	"strings"

	"golang.org/x/net/http/httpguts"
)

// Field names, in the form of field.key.
const (
	connection       = "connection"
	contentLength    = "content-length"
	host             = "host"
	maxForwards      = "max-forwards"
	te               = "te"
	transferEncoding = "transfer-encoding"
	upgrade          = "upgrade"
)

const (
	crlf       = "\r\n"
	whitespace = " \t"
)

// A field is a header or a trailer.
type field struct {
	name  string // as it arrived
	key   string // the name in lowercase
	value string // all that follows the colon, including whitespace
}

// fields are the headers or trailers of a message, in their order.
type fields []field

// headersOf returns the fields that follow the start line of a head.
func headersOf(head string) fields {
	_, section, _ := strings.Cut(head, "\n")
	return splitFields(section)
}

// splitFields returns the fields of a section, without validating them. It joins folded lines (RFC 9112, section 5.2).
func splitFields(section string) fields {
	list := make(fields, 0, strings.Count(section, "\n"))
	for line := range strings.Lines(unfold(section)) {
		if name, value, ok := strings.Cut(strings.TrimRight(line, crlf), ":"); ok {
			list = append(list, field{name: name, key: strings.ToLower(name), value: value})
		}
	}
	return list
}

// unfold removes each line break that whitespace follows.
func unfold(section string) string {
	for _, fold := range []string{"\r\n ", "\r\n\t", "\n ", "\n\t"} {
		section = strings.ReplaceAll(section, fold, " ")
	}
	return section
}

// hasInvalidName reports whether the name has a space, which is the only invalid character that net/textproto accepts.
func (f field) hasInvalidName() bool { return !httpguts.ValidHeaderFieldName(f.name) }

func (f field) isFraming() bool { return f.key == contentLength || f.key == transferEncoding }

// values returns the values of the fields with a key, without their surrounding whitespace.
func (l fields) values(key string) (values []string) {
	for _, f := range l {
		if f.key == key {
			values = append(values, strings.Trim(f.value, whitespace))
		}
	}
	return values
}

func (l fields) has(key string) bool {
	return slices.ContainsFunc(l, func(f field) bool { return f.key == key })
}

// lists reports whether the fields with a key have a token among their comma-separated values.
func (l fields) lists(key, token string) bool {
	return httpguts.HeaderValuesContainsToken(l.values(key), token)
}

// remove deletes the fields with any of the keys.
func (l *fields) remove(keys ...string) {
	*l = slices.DeleteFunc(*l, func(f field) bool { return slices.Contains(keys, f.key) })
}

// set leaves one field with a name, and gives it a value. An existing field keeps its position and its spelling.
func (l *fields) set(name, value string) {
	f := field{name: name, key: strings.ToLower(name), value: " " + value}
	first := slices.IndexFunc(*l, func(other field) bool { return other.key == f.key })
	if first < 0 {
		*l = append(*l, f)
		return
	}

	f.name = (*l)[first].name
	l.remove(f.key)
	*l = slices.Insert(*l, first, f)
}

// connectionOptions returns the keys of the fields that Connection names.
func (l fields) connectionOptions() map[string]bool {
	options := map[string]bool{}
	for _, list := range l.values(connection) {
		for name := range strings.SplitSeq(list, ",") {
			key := strings.ToLower(strings.Trim(name, whitespace))
			options[strings.Clone(key)] = true // a substring would keep the whole head in memory
		}
	}
	return options
}

// removeProxyFields deletes the fields that are never for anyone but the proxy.
func (l *fields) removeProxyFields() {
	l.remove("keep-alive", "proxy-authenticate", "proxy-authorization", "proxy-connection")
}

// removeHopByHop deletes the fields that concern a single connection (RFC 9110, section 7.6.1). It leaves those that
// delimit or address the message even if the options name them, because its body could otherwise pass for a message.
func (l *fields) removeHopByHop(options map[string]bool) {
	l.removeProxyFields()
	l.remove(connection, te, upgrade)
	*l = slices.DeleteFunc(*l, func(f field) bool { return options[f.key] && !f.isFraming() && f.key != host })
}

// repairNames removes whitespace in front of a colon (RFC 9112, section 5.1), and the fields whose names are still
// invalid then. It fails if that reveals framing that net/http has not seen.
func (l *fields) repairNames() error {
	for i, f := range *l {
		repaired := field{name: strings.TrimRight(f.name, " "), key: strings.TrimRight(f.key, " "), value: f.value}
		if repaired.isFraming() && !f.isFraming() {
			return ErrMalformed
		}
		(*l)[i] = repaired
	}

	*l = slices.DeleteFunc(*l, field.hasInvalidName)
	return nil
}

// setFraming leaves only the one framing header that net/http has obeyed, if any.
func (l *fields) setFraming(chunked bool) {
	if chunked {
		l.remove(contentLength)
		l.set("Transfer-Encoding", "chunked")
	} else if lengths := l.values(contentLength); len(lengths) > 0 {
		l.set("Content-Length", lengths[0]) // net/http has checked that all are the same
	}
}

// encode returns a first line, the fields and an empty line.
func (l fields) encode(firstLine string) []byte {
	size := len(firstLine) + 2*len(crlf)
	for _, f := range l {
		size += len(crlf) + len(f.name) + len(":") + len(f.value)
	}

	b := append(make([]byte, 0, size), firstLine...)
	for _, f := range l {
		b = append(b, crlf...)
		b = append(b, f.name...)
		b = append(b, ':')
		b = append(b, f.value...)
	}
	return append(b, crlf+crlf...)
}
