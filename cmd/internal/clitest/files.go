package clitest

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// WriteFile creates or replaces a file in dir.
func WriteFile(dir, name, text string) error {
	return os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600)
}

// SetModTime sets a file's modification time to now plus offset.
func SetModTime(dir, name string, offset time.Duration) error {
	return os.Chtimes(filepath.Join(dir, name), time.Time{}, time.Now().Add(offset))
}

// OtherUser is a user ID other than root's.
const OtherUser = 4242

// NeedOtherUser ends the test unless it can give files to OtherUser. Root in a user namespace or
// without CAP_CHOWN cannot.
func NeedOtherUser(t *testing.T) {
	t.Helper()
	testenv.NeedRoot(t, "act as another user")
	if err := os.Chown(t.TempDir(), OtherUser, OtherUser); err != nil {
		testenv.Missing(t, "cannot give files to another user: %v", err)
	}
}
