package integration

import (
	"io"
	"regexp"
	"strings"
	"testing"
)

// Without a terminal, g2g init writes tokens that a terminal would hide. It says where they went and when they expire.
func TestInitSaysThatItWroteTokens(t *testing.T) {
	const expiry = `; each admits one node, expires in 30m00s \(at \d{4}-\S+\) and will not be shown again\n`
	for _, c := range []struct {
		flags    string
		onStdout bool
		stream   string // that the note names; empty if there is none
	}{
		{flags: "-o wide", onStdout: true, stream: "standard output"},
		{flags: "-o json", onStdout: true, stream: "standard output"},
		{flags: "-o wide --founder-key-out -", stream: "standard error"},
		{flags: ""},
		{flags: "--quiet"},
		{flags: "-o name"},
	} {
		args := append([]string{"init", "--advertise", "192.0.2.7:7401", "--dir", t.TempDir()}, strings.Fields(c.flags)...)
		got := run(t, "", nil, args...)
		if got.code != 0 || strings.Contains(got.out, "g2gs1_") != c.onStdout {
			t.Errorf("with %q: got exit %d and %q, want success and tokens: %t", c.flags, got.code, got.out, c.onStdout)
		}

		note := regexp.MustCompile("g2g: wrote two secret join tokens to " + c.stream + expiry)
		if c.stream != "" && !note.MatchString(got.err) {
			t.Errorf("with %q: got %q, want a match of %q", c.flags, got.err, note)
		}
		if c.stream == "" && strings.Contains(got.err, "token") {
			t.Errorf("with %q: got %q, want no note about tokens", c.flags, got.err)
		}
	}
}

// A failure to print must not suggest that nothing was created.
func TestInitSaysThatOnlyItsOutputFailed(t *testing.T) {
	reader, out := io.Pipe()
	_ = reader.Close()

	var errs strings.Builder
	code := newApp(strings.NewReader(""), out, &errs, nil).Run(t.Context(), []string{"init", "--dir", t.TempDir()})
	if want := "the network was created in "; code == 0 || !strings.Contains(errs.String(), want) {
		t.Errorf("got exit %d and %q, want a failure with %q", code, errs.String(), want)
	}
}
