package cmd

import (
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/node/testenv"
	"github.com/g2g-net/g2g/pki"
)

// expiredMember returns the data directory of a stopped node whose membership expired an hour ago,
// and a valid token for its network.
func expiredMember(t *testing.T) (dir, token string) {
	t.Helper()
	check := func(errs ...error) {
		t.Helper()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
	top := testenv.ShortTempDir(t)
	first, dir := filepath.Join(top, "first"), filepath.Join(top, "pod")
	if got := run(t, "", nil, "init", "--dir", first); got.code != cli.ExitDone {
		t.Fatalf("init: got %+v, want exit %d", got, cli.ExitDone)
	}
	founder, err := store.Open(first)
	check(err)
	genesis, _, _, err := founder.Membership()
	key, keyErr := founder.Founder()
	check(err, keyErr, founder.Close())
	issue := func(at time.Time) pki.Token {
		token, _, err := pki.NewStanding(rand.Reader, key, pki.Chain{}, genesis.Network(), pki.Server, at, 3*time.Hour, "", []string{"g2g:7402"})
		check(err)
		return token
	}

	check(os.Mkdir(dir, 0o700))
	pod, err := store.Open(dir)
	check(err)
	identity, err := pod.EnsureIdentity(rand.Reader)
	check(err)
	joined := time.Now().Add(-5 * time.Hour)
	chain, err := issue(joined).Admit(genesis, identity.Key(), joined)
	check(err, pod.SaveMembership(genesis, chain), pod.Close())
	return dir, issue(time.Now()).Reveal()
}

func TestStoppedNodeWithExpiredMembership(t *testing.T) {
	dir, token := expiredMember(t)
	const message = "no longer a member of"
	got := run(t, "", nil, "doctor", "--dir", dir)
	clitest.WantContains(t, got.out, message, "newer standing token")
	if got.code != cli.ExitUnhealthy {
		t.Errorf("doctor: got %+v, want exit %d", got, cli.ExitUnhealthy)
	}
	if got := run(t, "", nil, "join", token, "--dir", dir); got.code != cli.ExitRefused {
		t.Errorf("join: got %+v, want exit %d", got, cli.ExitRefused)
	}
	archive := run(t, "", nil, "backup", "-", "--dir", dir).out
	clitest.WantContains(t, run(t, archive, nil, "restore", "-", "--dir", dir+"-copy").err, "restored node", message)
}
