package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
)

// runVerbose is like run, but also returns stderr. The arguments start with the command and its subcommand.
func (s *site) runVerbose(args ...string) (stdout, stderr string) {
	s.t.Helper()
	c := s.command("g2g", append(args, "--dir", s.dir)...)
	var messages strings.Builder
	c.Stderr = &messages
	out, err := c.Output()
	if err != nil {
		s.t.Fatalf("%s: g2g %q: %v: %s", s.name, args, err, &messages)
	}
	return strings.TrimSpace(string(out)), messages.String()
}

// startWithNewToken starts a node with a standing token of its own, and returns the token's ID.
func (s *site) startWithNewToken(issuer *site) string {
	s.t.Helper()
	token := issuer.run("nominate", "-q", "--standing")
	s.run("join", append([]string{token, "-q", "--name", s.name}, s.flags...)...)
	s.start()
	id, _ := issuer.runVerbose("token", "inspect", token, "-o", "name")
	return id
}

// tokenEvictions returns the status of each listed eviction of a token by its signer's name, and the warnings.
func (s *site) tokenEvictions(token string) (statuses map[string]string, warnings string) {
	s.t.Helper()
	out, warnings := s.runVerbose("peers", "--evicted", "-o", "json")
	var records []api.RevocationView
	if err := json.Unmarshal([]byte(out), &records); err != nil {
		s.t.Fatalf("%s: g2g peers --evicted: %v: %s", s.name, err, out)
	}
	statuses = map[string]string{}
	for _, r := range records {
		if r.TokenID == token {
			statuses[r.ByName] = r.Status
		}
	}
	return statuses, warnings
}

// awaitEviction waits until the node holds a record by the named signer that evicts or revokes the token.
func (s *site) awaitEviction(token, signer string) {
	s.t.Helper()
	s.ask(func(ctx context.Context, c *api.Client) error {
		for tick := time.Tick(50 * time.Millisecond); ; <-tick {
			list, err := c.VerifiedRevocations(ctx)
			if err != nil {
				return fmt.Errorf("wait for the eviction of %s by %s: %w", token, signer, err)
			}
			if slices.ContainsFunc(list.Records, func(r api.RevocationView) bool { return r.Out && r.TokenID == token && r.ByName == signer }) {
				return nil
			}
		}
	})
}

// Version 0.5 lets every keep override lower signers. Its records keep that meaning after an upgrade. It relays records
// with confined keeps, and commands warn where it decides differently.
func TestBeforeConfinedKeeps(t *testing.T) {
	parallel(t)
	old := oldSite(t)
	first, issuer := newSite(t, "first"), newSite(t, "issuer")
	vouched, pod := newSite(t, "vouched"), newSite(t, "pod")
	all := []*site{first, issuer, old, vouched, pod}
	for _, s := range all {
		s.env = []string{"G2G_GOSSIP_INTERVAL=250ms"}
	}
	first.binary = old.binary
	network(t, all[:3])
	earlierToken := vouched.startWithNewToken(issuer)
	token := pod.startWithNewToken(issuer)
	await(t, all, "alive==4")

	// Version 0.5 vouches for a member of an evicted token, and is then upgraded.
	issuer.run("evict", "--token", earlierToken, "--yes")
	await(t, []*site{first}, "peer:vouched=evicted")
	vouched.stop()
	first.run("vouch", "vouched")
	first.stop()
	first.binary = ""
	first.start()
	vouched.start()
	await(t, all, "alive==4")
	statuses, warnings := first.tokenEvictions(earlierToken)
	if statuses["issuer"] == "enforced" {
		t.Errorf("got the statuses %v, want the issuer's overridden eviction not to be enforced", statuses)
	}
	clitest.WantContains(t, warnings, "an older version of g2g kept them or vouched for them: vouched")

	// The issuer evicts the pod's token. The first node has not seen that when it revokes the token and keeps the pod.
	for _, s := range []*site{pod, vouched, first, old} {
		s.stop()
	}
	issuer.run("evict", "--token", token, "--yes")
	issuer.stop()
	first.start()
	old.start()
	await(t, []*site{first}, "peer:old=alive")
	_, warnings = first.runVerbose("token", "revoke", token)
	clitest.WantContains(t, warnings, "can let this record undo a lower signer's eviction of a kept member", "reports: old")

	// Only the old node can pass the revocation on to the issuer. With both records, it still accepts the pod.
	old.awaitEviction(token, "first")
	first.stop()
	issuer.start()
	issuer.awaitEviction(token, "first")
	old.awaitEviction(token, "issuer")
	pod.start()
	await(t, []*site{old}, "peer:pod=alive")
	await(t, []*site{issuer}, "peer:old=alive")
	statuses, warnings = issuer.tokenEvictions(token)
	if statuses["issuer"] != "enforced" {
		t.Errorf("got the statuses %v, want the issuer's eviction enforced", statuses)
	}
	clitest.WantContains(t, warnings, "(old) let a higher signer's keep undo an eviction, so they accept pod (evicted by issuer)")

	// The remedy that the warning names makes the old node refuse the pod too.
	first.start()
	await(t, []*site{first}, "peer:issuer=alive")
	first.runVerbose("token", "revoke", token)
	await(t, []*site{old}, "peer:pod=evicted")
	if _, warnings = first.tokenEvictions(token); strings.Contains(warnings, "so they accept") {
		t.Errorf("after the second revocation: got the warnings %q, want none about the old node", warnings)
	}
}
