package store

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/pki"
)

// tagsFormat describes TagsFile. Each record is a tag, a newline, the configured tag that it overrides, and a CRC-32.
var tagsFormat = recordFormat{name: TagsFile, header: "g2g tags 1\n", maxRecords: pki.MaxTags, maxBytes: 1 << 16}

// A Tag is a tag that an operator has set on the running node.
type Tag struct {
	Value string

	// Overrides is the configured tag that had the same key when this one was set, as key=value. It is empty if there was none.
	Overrides string
}

// SaveTags replaces the stored tags. The file stays when it is empty, so that a restore can tell removed tags from lost ones.
func (d *Dir) SaveTags(tags map[string]Tag) error {
	var records [][]byte
	for _, key := range slices.Sorted(maps.Keys(tags)) {
		records = append(records, withChecksum(fmt.Appendf(nil, "%s=%s\n%s", key, tags[key].Value, tags[key].Overrides)))
	}
	return d.saveRecords(tagsFormat, records)
}

// Tags returns the stored tags by key. After an error, it returns those that precede the damage. The result is never nil.
func (d *Dir) Tags() (map[string]Tag, error) {
	tags := map[string]Tag{}
	err := d.readRecords(tagsFormat, func(record []byte) error {
		content, ok := cutChecksum(record)
		if !ok {
			return errors.New("invalid checksum")
		}
		tag, overrides, _ := strings.Cut(string(content), "\n")
		if err := pki.CheckTag(tag); err != nil {
			return err
		}
		key, value, _ := strings.Cut(tag, "=")
		tags[key] = Tag{Value: value, Overrides: overrides}
		return nil
	})
	if err != nil {
		return tags, fmt.Errorf("%s is damaged: %w", TagsFile, err)
	}
	return tags, nil
}
