package cli

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
)

// Formats of -o.
const (
	AsTable = "table"
	AsWide  = "wide"
	AsJSON  = "json"
	AsLines = "jsonl"
	AsName  = "name"
)

// IsTable reports whether format f is for people: the default table or the wide one.
func IsTable(f string) bool { return f == AsTable || f == AsWide }

// Format is the value of -o. It rejects the formats that its command does not support.
type Format struct {
	Value   string
	allowed []string
}

func (f *Format) String() string { return f.Value }

// Type implements pflag.Value.
func (f *Format) Type() string { return "format" }

// Set implements pflag.Value.
func (f *Format) Set(value string) error {
	if !slices.Contains(f.allowed, value) {
		return fmt.Errorf("must be one of %s", strings.Join(f.allowed, ", "))
	}
	f.Value = value
	return nil
}

// Output adds -o to a command, with table as the default, and the shorthand --json. Every command
// that has a table also accepts wide.
func Output(c *cobra.Command, allowed ...string) *Format {
	if len(allowed) == 0 {
		allowed = []string{AsTable, AsJSON, AsLines, AsName}
	}
	allowed = slices.Insert(slices.Clone(allowed), slices.Index(allowed, AsTable)+1, AsWide)
	f := &Format{Value: AsTable, allowed: allowed}
	c.Flags().VarP(f, "output", "o", "output format: "+strings.Join(allowed, "|"))
	MustComplete(c, "output", cobra.FixedCompletions(allowed, cobra.ShellCompDirectiveNoFileComp))
	if slices.Contains(allowed, AsJSON) {
		c.Flags().BoolFunc("json", "same as -o json", func(value string) error {
			on, err := strconv.ParseBool(value)
			if on {
				return c.Flags().Set("output", AsJSON)
			}
			return err
		})
		c.Flags().Lookup("json").Hidden = true
	}
	return f
}

// Field is one line of an object's table.
type Field struct{ Label, Value string }

// WriteObject prints one object in format f: its fields, its name or its JSON encoding.
// Without fields, the table is empty.
func WriteObject(w io.Writer, f string, object any, name string, fields []Field) error {
	switch f {
	case AsJSON:
		return WriteJSON(w, object)
	case AsLines:
		return WriteLines(w, []any{object})
	case AsName:
		return Table(w, nil, [][]string{{name}})
	}
	if len(fields) == 0 {
		return nil
	}
	return Table(w, nil, Map(fields, func(field Field) []string { return []string{field.Label, field.Value} }))
}

// WriteJSON prints value as indented JSON.
func WriteJSON(w io.Writer, value any) error { return writeJSON(w, "  ", value) }

// WriteLines prints each row as one line of JSON.
func WriteLines[T any](w io.Writer, rows []T) error { return writeJSON(w, "", rows...) }

func writeJSON[T any](w io.Writer, indent string, values ...T) error {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	e.SetIndent("", indent)
	for _, value := range values {
		if err := e.Encode(value); err != nil {
			return fmt.Errorf("write json: %w", err)
		}
	}
	_, err := w.Write(b.Bytes())
	return err
}

// NonNil keeps null out of JSON arrays.
func NonNil[T any](rows []T) []T {
	if rows == nil {
		return []T{}
	}
	return rows
}

// Print writes text to standard output.
func (a *App) Print(text string) error {
	_, err := fmt.Fprint(a.Out, text)
	return err
}
