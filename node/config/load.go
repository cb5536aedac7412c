package config

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/node/internal/lists"
)

// A Layer holds the settings from one source, such as a file or the environment, along with the
// origin of each value. When several layers set the same key, the layer applied last wins.
//
// Values in a Layer have the correct type but have not been validated. The zero Layer is empty.
type Layer struct {
	values   Config            // only the fields that settings names have a meaning
	settings map[string]source // by Key.id
}

// A source records where the value of a setting came from.
type source struct {
	name   string // the path that the source used
	origin string
	places map[place]string // in a file, the origins of the parts of a list
}

// A place is an entry of a list or, if key is set, a key of the table that is that entry.
type place struct {
	entry int
	key   string
}

// originOf returns the most precise origin of a violation.
func (s source) originOf(v violation) string {
	return cmp.Or(s.places[place{v.entry, v.key}], s.places[place{entry: v.entry}], s.origin)
}

// set parses and stores a value for k. If it fails, the layer is unchanged.
func (l *Layer) set(k Key, texts []string, from source) error {
	if other, ok := l.settings[k.id()]; ok && other.name != k.Path {
		return fmt.Errorf("%s and %s are the same setting, which is already set by %s; keep only one of them",
			k.Path, other.name, other.origin)
	}
	if err := k.assign(&l.values, texts); err != nil {
		return err
	}
	l.record(k, from)
	return nil
}

// record notes that l sets k.
func (l *Layer) record(k Key, from source) {
	if l.settings == nil {
		l.settings = make(map[string]source)
	}
	from.name = k.Path
	l.settings[k.id()] = from
}

// Apply returns a copy of c overridden with the settings in l. It does not validate the result.
func (l Layer) Apply(c Config) Config {
	for _, k := range table {
		if _, ok := l.settings[k.Path]; ok {
			k.copy(&c, l.values)
		}
	}
	return c
}

// Values maps setting names, such as "gossip.listen", to flag values. A list setting has one string
// per item. Every other setting has exactly one string.
type Values map[string][]string

// layer returns a Layer of the given flags, and omits those with an error.
func (v Values) layer() (l Layer, errs []error) {
	for _, path := range slices.Sorted(maps.Keys(v)) {
		k, ok := lookUp(path)
		origin := "flag --" + k.Flag
		if !ok || k.Flag == "" {
			errs = append(errs, fmt.Errorf("flags: no flag sets key %q", path))
		} else if err := l.set(k, k.foldNames(v[path]), source{origin: origin}); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", origin, err))
		}
	}
	return l, errs
}

// Loaded holds a validated Config and records where each value came from.
type Loaded struct {
	Config   Config
	settings map[string]source // by Key.id; a key that is absent has its default
	file     Layer             // the settings in the file, including overridden ones
}

// An Entry is a setting formatted for display. Value uses environment variable syntax: lists are
// comma-separated, and durations include a unit. The credentials of a proxy are replaced by xxxxx.
type Entry struct {
	Key    string
	Value  string
	Origin string
}

// Load reads and validates the configuration of the node whose data directory is dir. Flags
// override environment variables, which override g2g.toml, which overrides the defaults. A missing
// file is not an error, but a symbolic link without a target is, whether it is the file or one of its
// directories. The returned error lists the problems from all sources, one per line, each with its
// origin. In flags and variables, but not in the file, the names of members are folded to lower case.
func Load(dir string, getenv func(string) string, flags Values) (Loaded, error) {
	file, errs, err := parseFile(filepath.Join(dir, FileName))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		errs = append(errs, err)
	}
	environment, environmentErrs := environmentLayer(getenv)
	flagged, flagErrs := flags.layer()
	return applyLayers(slices.Concat(errs, environmentErrs, flagErrs), file, environment, flagged)
}

// LoadFile applies the file at path to the defaults and validates the result. It ignores
// environment variables and flags.
func LoadFile(path string) (Loaded, error) {
	file, errs, err := parseFile(path)
	if err != nil {
		return Loaded{}, err
	}
	return applyLayers(errs, file)
}

// parseFile returns a file's valid settings, the errors in its contents and any I/O error.
func parseFile(path string) (Layer, []error, error) {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		err = cmp.Or(danglingLink(path), err)
	}
	if err != nil {
		return Layer{}, nil, fmt.Errorf("read configuration: %w", err)
	}
	defer f.Close() // read-only, so the error does not matter
	data, err := io.ReadAll(io.LimitReader(f, MaxFileSize+1))
	if err != nil {
		return Layer{}, nil, fmt.Errorf("read configuration: %w", err)
	}
	layer, errs := parse(data, path)
	return layer, errs, nil
}

// danglingLink returns an error if path is missing because of a symbolic link without a target. The
// error does not match fs.ErrNotExist, because the settings exist somewhere and the defaults may be unsafe.
func danglingLink(path string) error {
	for last := ""; path != last; path, last = filepath.Dir(path), path {
		if _, err := os.Stat(path); err == nil {
			break
		}
		if target, err := os.Readlink(path); err == nil {
			return fmt.Errorf("%s is a symbolic link to %s, which does not exist; mount or restore the target, or correct the link", path, target)
		}
	}
	return nil
}

// applyLayers applies the layers to the defaults in order, and validates the result. errs holds the
// errors from reading the layers.
func applyLayers(errs []error, file Layer, overrides ...Layer) (Loaded, error) {
	l := Loaded{Config: Default(), settings: make(map[string]source), file: file}
	for _, layer := range append([]Layer{file}, overrides...) {
		l.Config = layer.Apply(l.Config)
		maps.Copy(l.settings, layer.settings)
	}
	// Conflicts between settings are checked only if every layer was read without errors.
	for _, v := range l.Config.violations(len(errs) == 0) {
		origin, text := "default", v.text
		// Report the setting under the name that its source used.
		if s, ok := l.settings[v.path]; ok {
			origin, text = s.originOf(v), s.name+strings.TrimPrefix(v.text, v.path)
		}
		// The prefix "file" would keep editors from recognizing the position.
		err := fmt.Errorf("%s: %s", strings.TrimPrefix(origin, "file "), text)
		if v.brief != "" {
			err = entryError{err, v.brief}
		}
		errs = append(errs, err)
	}
	if len(errs) > 0 {
		return Loaded{}, errors.Join(truncateErrors(errs)...)
	}
	return l, nil
}

// Origin returns the source of a setting's value, such as "flag --listen", "environment
// G2G_GOSSIP_LISTEN", "file /path/g2g.toml:7" or "default".
func (l Loaded) Origin(path string) string {
	if s, ok := l.settings[idOf(path)]; ok {
		return s.origin
	}
	return "default"
}

// Overridden returns the value that the file gives a setting, if a flag or environment variable
// replaces it with a different one.
func (l Loaded) Overridden(path string) (value string, ok bool) {
	k, known := lookUp(path)
	if _, inFile := l.file.settings[k.id()]; !known || !inFile {
		return "", false
	}
	texts := k.texts(l.file.Apply(l.Config))
	if slices.Equal(texts, k.texts(l.Config)) {
		return "", false
	}
	return k.show(texts...), true
}

// Entries returns every setting with its value and origin, in the same order as [Keys].
func (l Loaded) Entries() []Entry {
	return lists.Map(table, func(k Key) Entry { return Entry{k.Path, k.show(k.texts(l.Config)...), l.Origin(k.Path)} })
}

// firstHandler matches the first handler in the value of an [Entry]. A comma alone does not end it,
// because the JSON form and paths can contain commas.
var firstHandler = regexp.MustCompile(`(?s)^(\{(?:"(?:[^"\\]|\\.)*"|[^"}])*\}|.+?)(?:,\{"event":|,[\w.:*-]+=|$)`)

// SetTables sets the routes, forwards or handlers of c from the key and value of their [Entry]. It
// checks only the syntax.
func (c *Config) SetTables(key, value string) error {
	k, _ := lookUp(key)
	if !k.isTables() {
		return errors.New(quoted(key) + " is not a list of tables")
	}
	var texts []string
	for value != "" {
		text, _, _ := strings.Cut(value, ",")
		if k.Type == Handlers {
			text = firstHandler.FindStringSubmatch(value)[1]
		}
		texts, value = append(texts, text), strings.TrimPrefix(value[len(text):], ",")
	}
	return k.assign(c, texts)
}
