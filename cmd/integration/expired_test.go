package integration

import (
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/node/store"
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
	parent := testenv.ShortTempDir(t)
	founderData := filepath.Join(parent, "first")
	dir = filepath.Join(parent, "pod")
	if got := run(t, "", nil, "init", "--dir", founderData); got.code != cli.ExitDone {
		t.Fatalf("init: got %+v, want exit %d", got, cli.ExitDone)
	}
	founder, err := store.Open(founderData)
	check(err)
	genesis, _, _, err := founder.Membership()
	key, keyErr := founder.Founder()
	check(err, keyErr, founder.Close())
	issueToken := func(at time.Time) pki.Token {
		token, _, err := pki.NewStanding(rand.Reader, key, pki.Chain{}, genesis.Network(), pki.Server, at, 3*time.Hour, "", []string{"g2g:7402"})
		check(err)
		return token
	}

	check(os.Mkdir(dir, 0o700))
	pod, err := store.Open(dir)
	check(err)
	identity, err := pod.EnsureIdentity(rand.Reader)
	check(err)
	// The memberships of a token with a life of three hours end after four hours, so this one ended an hour ago.
	joined := time.Now().Add(-5 * time.Hour)
	chain, err := issueToken(joined).Admit(genesis, identity.Key(), joined)
	check(err, pod.SaveMembership(genesis, chain), pod.Close())
	return dir, issueToken(time.Now()).Reveal()
}

// Doctor and restore report that the membership of a stopped node has expired, and join refuses to renew it.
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
