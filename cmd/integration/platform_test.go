package integration

import (
	"crypto/rand"
	"errors"
	"io"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/cmd/internal/local"
	"github.com/g2g-net/g2g/pki"
)

func TestMousetrapIsOff(t *testing.T) {
	if cobra.MousetrapHelpText != "" {
		t.Error("Cobra would stop g2g when Explorer starts it")
	}
}

// Windows tools save text with CRLF line ends, and with a byte order mark or as UTF-16. A founder key saved that way can
// be read from a file and from standard input.
func TestFounderKeySavedOnWindows(t *testing.T) {
	key, err := pki.NewIdentity(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	pem, err := key.MarshalPEM()
	crlf := strings.ReplaceAll(string(pem), "\n", "\r\n")
	dir := t.TempDir()
	for name, saved := range map[string]string{
		"byte order mark": "\ufeff" + crlf,
		"UTF-16":          "\xff\xfe" + strings.Join(strings.Split(crlf, ""), "\x00") + "\x00",
	} {
		if err := errors.Join(err, clitest.WriteFile(dir, name, saved)); err != nil {
			t.Fatal(err)
		}
		for _, file := range []string{"-", filepath.Join(dir, name)} {
			got, err := local.FounderKey(t.Context(), cli.NewApp(strings.NewReader(saved), io.Discard, io.Discard, nil), file)
			if err != nil || got.ID() != key.ID() {
				t.Errorf("%s from %s: %v", name, file, err)
			}
		}
	}
}
