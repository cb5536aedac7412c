package cli

import (
	"errors"
	"os"
	"os/user"
	"path/filepath"
	"strings"
	"testing"
)

// setHome sets the home directory in the environment and in the user's account. An empty account does not exist.
func setHome(t *testing.T, environment, account string) {
	t.Helper()
	t.Setenv("HOME", environment)
	t.Setenv("USERPROFILE", environment)

	t.Cleanup(func() { currentUser = user.Current })
	currentUser = func() (*user.User, error) {
		if account == "" {
			return nil, errors.New("unknown user")
		}
		return &user.User{HomeDir: account}, nil
	}
}

func TestHomeFallsBackOnTheAccount(t *testing.T) {
	environment := t.TempDir()
	account := t.TempDir()
	for name, c := range map[string]struct{ environment, account, want, wantErr string }{
		"both":        {environment: environment, account: account, want: filepath.Join(environment, ".g2g")},
		"no HOME":     {account: account, want: filepath.Join(account, ".g2g")},
		"no account":  {wantErr: "is not defined, and the user has no account"},
		"placeholder": {account: filepath.Join(account, "nonexistent"), wantErr: `nonexistent" is not available`},
	} {
		t.Run(name, func(t *testing.T) {
			setHome(t, c.environment, c.account)

			got, err := ExpandHome(ownDir)
			if got != c.want {
				t.Errorf("got %q (%v), want %q", got, err, c.want)
			}
			if c.wantErr != "" && (CodeOf(err) != ExitUsage || !strings.Contains(err.Error(), c.wantErr)) {
				t.Errorf("got the error %v, want a usage error with %q", err, c.wantErr)
			}
		})
	}
}

// Without HOME, root's commands have always selected the service's node, even if root has a node of its own.
func TestAccountHomeDoesNotDisplaceTheService(t *testing.T) {
	account := t.TempDir()
	if err := os.Mkdir(filepath.Join(account, ".g2g"), 0o700); err != nil {
		t.Fatal(err)
	}

	setHome(t, "", account)
	if hasOwnDir() {
		t.Error("without HOME, the account's data directory takes precedence over the service's")
	}
}
