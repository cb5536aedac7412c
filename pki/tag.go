package pki

import (
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Limits on a node's tags.
const (
	// MaxTags is the maximum number of tags that a node can have.
	MaxTags = 64

	// MaxTagBytes is the maximum combined size of a node's tags in key=value form, in bytes.
	MaxTagBytes = 1024

	// MaxTagKey is the maximum length of a tag's key, in bytes.
	MaxTagKey = 63

	// MaxTagValue is the maximum length of a tag's value, in bytes.
	MaxTagValue = 255
)

// A tag is a key=value label that a node sets on itself. It is only a claim, so it must never be
// used to grant access.

// CheckTags validates the tag list of a member record. Each tag must pass [CheckTag], the keys must
// be unique and sorted, and the list must not exceed [MaxTags] or [MaxTagBytes].
func CheckTags(tags []string) error {
	if len(tags) > MaxTags {
		return fmt.Errorf("too many tags: %d (maximum %d)", len(tags), MaxTags)
	}
	previousKey := ""
	size := 0
	for _, tag := range tags {
		if err := CheckTag(tag); err != nil {
			return err
		}
		key, _, _ := strings.Cut(tag, "=")
		if strings.Compare(key, previousKey) <= 0 {
			return fmt.Errorf("tag %q: keys must be unique and sorted", tag)
		}
		previousKey = key
		size += len(tag)
		if size > MaxTagBytes {
			return fmt.Errorf("total size of tags exceeds %d bytes", MaxTagBytes)
		}
	}
	return nil
}

// invisible lists the control characters, spaces and marks that a tag cannot contain. The list is
// explicit because unicode.IsPrint varies between Go versions: a node built with an older one would
// reject a member record, and the whole message, for a newer character.
var invisible = &unicode.RangeTable{
	R16: []unicode.Range16{
		{0x0000, 0x001f, 1}, {0x007f, 0x00a0, 1}, {0x00ad, 0x00ad, 1}, {0x2000, 0x200f, 1}, {0x2028, 0x202f, 1}, {0x205f, 0x206f, 1}, {0x3000, 0x3000, 1},
		{0xfeff, 0xfeff, 1}, {0xfff0, 0xffff, 1},
	},
	R32:         []unicode.Range32{{0xe0000, unicode.MaxRune, 1}},
	LatinOffset: 3,
}

// CompareTags compares two key=value tags by key and returns -1, 0 or +1.
func CompareTags(a, b string) int {
	keyA, _, _ := strings.Cut(a, "=")
	keyB, _, _ := strings.Cut(b, "=")
	return strings.Compare(keyA, keyB)
}

// CheckTag returns an error unless tag is a valid key=value pair. A key consists of 1 to
// [MaxTagKey] lowercase ASCII letters, digits, hyphens, underscores and dots, and must start and
// end with a letter or digit. The key "pick" is reserved. A value is at most [MaxTagValue] bytes of
// printable UTF-8 without commas.
func CheckTag(tag string) error {
	key, value, ok := strings.Cut(tag, "=")
	if !ok {
		return fmt.Errorf("tag %.80q: expected key=value", tag)
	}
	isAlphanumeric := func(c byte) bool { return (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') }
	validLength := key != "" && len(key) <= MaxTagKey
	validCharacters := strings.Trim(key, "abcdefghijklmnopqrstuvwxyz0123456789-_.") == ""
	if !validLength || !validCharacters || !isAlphanumeric(key[0]) || !isAlphanumeric(key[len(key)-1]) {
		return fmt.Errorf("tag %.80q: key must be 1 to %d characters (a-z, 0-9, '-', '_', '.') "+
			"and start and end with a letter or digit", tag, MaxTagKey)
	}
	if key == "pick" {
		return errors.New("the tag key pick is reserved for peer selection, as in g2g:///pkg.Service?pick=order")
	}
	isForbidden := func(c rune) bool { return c == ',' || unicode.Is(invisible, c) }
	if len(value) > MaxTagValue || !utf8.ValidString(value) || strings.ContainsFunc(value, isForbidden) {
		return fmt.Errorf("tag %.80q: value must be at most %d bytes of printable text without commas", tag, MaxTagValue)
	}
	return nil
}

// TagList converts tags to the form used in a member record: key=value strings sorted by key.
func TagList(tags map[string]string) []string {
	list := make([]string, 0, len(tags))
	for _, key := range slices.Sorted(maps.Keys(tags)) {
		list = append(list, key+"="+tags[key])
	}
	return list
}

// TagMap converts a list of key=value strings to a map. It returns nil if the list is empty.
func TagMap(list []string) map[string]string {
	if len(list) == 0 {
		return nil
	}
	tags := make(map[string]string, len(list))
	for _, tag := range list {
		key, value, _ := strings.Cut(tag, "=")
		tags[key] = value
	}
	return tags
}

// A Selector selects the nodes that provide a service and have a given set of tags. Its text
// form looks like "pkg.Search?zone=eu&tier=web".
type Selector struct {
	Service string
	Tags    map[string]string // a node must have all of these tags; nil matches any node
}

// ParseSelector parses the text form of a [Selector]. Tags use URL query escaping. The service name
// follows the rules of [CheckServiceName], except that it can contain hyphens, as the name of a TCP
// service can. A name with hyphens has at most 60 characters, and none of its parts starts or ends
// with one.
func ParseSelector(text string) (Selector, error) {
	service, query, _ := strings.Cut(text, "?")
	if err := checkService(service, true); err != nil {
		return Selector{}, err
	}
	tags, err := ParseTags(query)
	if err != nil {
		return Selector{}, fmt.Errorf("service %.80q: %w", text, err)
	}
	return Selector{Service: service, Tags: tags}, nil
}

// ParseTags parses the part of a selector after the question mark, such as "zone=eu&tier=web". It
// returns a nil map if there are no tags.
func ParseTags(query string) (map[string]string, error) {
	values, err := url.ParseQuery(query)
	if err != nil {
		return nil, err
	}
	var tags map[string]string
	for key, list := range values { // the order decides only which error is reported
		if len(list) != 1 {
			return nil, fmt.Errorf("duplicate tag %.80q", key)
		}
		if err := CheckTag(key + "=" + list[0]); err != nil {
			return nil, err
		}
		if tags == nil {
			tags = map[string]string{}
		}
		tags[key] = list[0]
	}
	return tags, nil
}

// String returns the selector in the format that [ParseSelector] accepts. Equal selectors produce
// the same string.
func (s Selector) String() string {
	if len(s.Tags) == 0 {
		return s.Service
	}
	return s.Service + "?" + FormatTags(s.Tags)
}

// FormatTags encodes tags in the format that [ParseTags] accepts. Keys are sorted, so equal maps
// produce the same string.
func FormatTags(tags map[string]string) string {
	values := url.Values{}
	for key, value := range tags {
		values.Set(key, value)
	}
	return values.Encode()
}

// HasTags reports whether tags contains every key-value pair in wanted.
func HasTags(tags, wanted map[string]string) bool {
	for key, value := range wanted {
		if have, ok := tags[key]; !ok || have != value {
			return false
		}
	}
	return true
}
