package e2e

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/cmd/internal/doctor"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// tryLine runs a command line that may fail, and returns its two outputs and its exit status.
func (s *site) tryLine(line string) (out, messages string, code int) {
	var stdout, stderr strings.Builder
	c := s.command("g2g", append(strings.Fields(line), "--dir", s.dir)...)
	c.Stdout, c.Stderr = &stdout, &stderr
	_ = c.Run() // the status tells
	return stdout.String(), stderr.String(), c.ProcessState.ExitCode()
}

// appendConfig adds text to the site's g2g.toml.
func (s *site) appendConfig(text string) {
	s.t.Helper()
	f, err := os.OpenFile(filepath.Join(s.dir, "g2g.toml"), os.O_APPEND|os.O_WRONLY, 0)
	if err == nil {
		_, err = f.WriteString(text)
		err = errors.Join(err, f.Close())
	}
	if err != nil {
		s.t.Fatal(err)
	}
}

// letInspect gives an inspector the role, and waits until it can inspect target.
func (s *site) letInspect(inspector, target *site) {
	s.t.Helper()
	s.run("roles", "set", inspector.name, api.InspectRole, "-q")
	inspector.awaitInspection(target)
}

// awaitInspection waits until the site can inspect target.
func (s *site) awaitInspection(target *site) {
	s.t.Helper()
	pollUntil(s.t, clitest.Timeout, func() error {
		if _, messages, code := s.tryLine("status --on " + target.name); code != cli.ExitDone {
			return errors.New(messages)
		}
		return nil
	})
}

// expectEveryCommand runs each command that accepts --on. peer is a server that target lists.
func (s *site) expectEveryCommand(target *site, peer string) {
	s.t.Helper()
	for line, want := range map[string]string{
		"status -o json": target.ready["id"], "peers": peer, "why " + peer: "evidence", "doctor": target.name + " is running", "events": "alive",
		"groups": "GROUP", "order": peer, "staleness": peer, "catalog": "SERVICE", "route": "BACKEND", "forward list": "LISTEN",
		"top --once": "node " + target.name + " (from " + s.name + ")",
	} {
		out, messages, code := s.tryLine(line + " --on " + target.name)
		partialCatalog := line == "catalog" && strings.Contains(messages, "knows only part of the network")
		if (code != cli.ExitDone && !partialCatalog) || !strings.Contains(out, want) || !strings.Contains(messages, target.ready["id"]) {
			s.t.Errorf("%s: g2g %s --on %s: exit %d, want %q in\n%s%s", s.name, line, target.name, code, want, out, messages)
		}
	}
}

// Each command works directly, through a relay and from a client, with a snapshot that is larger than a message between nodes.
// The refusal prints the command that grants the role.
func TestEveryCommandOnAnotherMember(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	root, edge, client := newSite(t, "root"), newUnreachableSite(t, "edge"), newSite(t, "laptop")
	network(t, []*site{root, edge})
	edge.awaitRelay(root)
	client.flags = nil
	client.run("join", root.run("nominate", "-q", "--mode", "client"), "-q", "--name", client.name)
	client.start()

	// g2g.toml cannot be that large itself, but each route's name appears several times in a snapshot.
	var allow []string
	for i := range 13 {
		allow = append(allow, fmt.Sprintf("%q", pki.ID{1, byte(i)}))
	}
	for i := range 60 {
		edge.appendConfig(fmt.Sprintf("\n[[route]]\nservice = \"a_database_with_a_name_that_takes_up_some_space_%d\"\nprotocol = \"tcp\"\nbackend = %q\nallow = [%s]\n",
			i, root.ready["register"], strings.Join(allow, ", ")))
	}
	edge.run("reload")
	edge.ask(func(ctx context.Context, c *api.Client) error {
		s, err := c.RPC.Show(ctx, &adminpb.ShowRequest{})
		if size := proto.Size(s); err == nil && size <= 64<<10 {
			t.Fatalf("the snapshot has only %d bytes", size)
		}
		return err
	})

	out, messages, code := root.tryLine("status --on edge")
	_, grant, found := strings.Cut(messages, "run on this machine: g2g ")
	if code != cli.ExitRefused || out != "" || !found {
		t.Fatalf("without the role: exit %d\n%s%s", code, out, messages)
	}
	if _, messages, code := root.tryLine(grant); code != cli.ExitDone {
		t.Fatalf("g2g %s: %s", grant, messages)
	}
	root.expectEveryCommand(edge, root.name)

	root.letInspect(client, edge)
	client.expectEveryCommand(edge, root.name)
	client.expectEveryCommand(root, edge.name)

	for _, s := range []*site{root, edge} {
		if _, messages, code := s.tryLine("status --on laptop"); code != cli.ExitFailed || !strings.Contains(messages, "client-mode member cannot be inspected") {
			t.Errorf("%s inspects a client: exit %d: %s", s.name, code, messages)
		}
	}
}

// No reply to an inspector has a token, a broadcast's payload, a part of a handler's command or the password of a proxy.
func TestInspectionServesNoSecrets(t *testing.T) {
	parallel(t)
	const secret = "opensesame"
	member, ops := newSite(t, "member"), newSite(t, "ops")
	member.found()
	program := filepath.Join(t.TempDir(), secret)
	if err := os.Symlink("/bin/false", program); err != nil {
		t.Fatal(err)
	}
	member.appendConfig(fmt.Sprintf("\n[[on]]\nevent = [\"broadcast\"]\nrun = [%q, %q]\nallow = [\"*\"]\n", program, secret))

	// The proxy refuses the member's dials, so their errors appear in its state. Others still reach it.
	_, closedPort, _ := strings.Cut(listenLoopback(t).Addr().String(), ":")
	member.start("--outbound-proxy", "http://user:"+secret+"@127.0.0.2:"+closedPort, "--seed", "seed.invalid:7401")
	ops.join(member)
	ops.start()
	token := member.run("nominate", "-q")
	member.letInspect(ops, member)
	member.run("broadcast", "deploy", secret)
	pollUntil(t, clitest.Timeout, func() error {
		if len(member.events("handler")) == 0 {
			return errors.New("the handler has not failed yet")
		}
		return nil
	})

	var replies []byte
	why, _ := proto.Marshal(&adminpb.WhyRequest{Peer: ops.ready["id"]})
	for method, request := range map[string][]byte{"Show": nil, "Events": nil, "Services": nil, "Why": why} {
		ops.ask(func(ctx context.Context, c *api.Client) error {
			stream, err := c.RPC.Inspect(ctx, &adminpb.InspectRequest{Peer: member.name, Method: method, Request: request})
			for err == nil {
				var part *adminpb.InspectResponse
				part, err = stream.Recv()
				replies = append(replies, part.GetData()...)
			}
			if errors.Is(err, io.EOF) {
				return nil
			}
			return err
		})
	}

	clitest.WantContains(t, string(replies), "deploy", "a handler failed", "seed.invalid")
	if strings.Contains(string(replies), secret) || strings.Contains(string(replies), token[len(token)-40:]) {
		t.Errorf("the replies have a secret: %q", replies)
	}
}

// g2g events --follow --on outlasts a restart of either node, and ends when the role is removed.
func TestFollowAnotherMember(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	member, ops := pair(t)
	member.letInspect(ops, member)

	var messages strings.Builder
	follow := ops.command("g2g", "events", "--follow", "--on", member.name, "--dir", ops.dir)
	follow.Stderr = &messages
	out, err := follow.StdoutPipe()
	if err == nil {
		err = follow.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	defer time.AfterFunc(2*clitest.Timeout, func() { _ = follow.Process.Kill() }).Stop()

	lines := bufio.NewScanner(out)
	expectBroadcast := func(name string) {
		t.Helper()
		member.run("broadcast", name)
		for lines.Scan() {
			if strings.Contains(lines.Text(), name) {
				return
			}
		}
		t.Fatalf("the command ended before the broadcast %s: %v: %s", name, follow.Wait(), &messages)
	}

	expectBroadcast("at-first")
	for _, s := range []*site{member, ops} {
		s.stop()
		s.start()
		expectBroadcast("after-" + s.name)
	}

	member.run("roles", "set", ops.name, "--none", "-q")
	_, _ = io.Copy(io.Discard, out)
	if err := follow.Wait(); follow.ProcessState.ExitCode() != cli.ExitRefused {
		t.Errorf("after the role was removed: got %v, want exit status %d: %s", err, cli.ExitRefused, &messages)
	}
}

// awaitSurvey polls g2g doctor --all until it lists a member under a finding that starts with what. The command must not exit
// with 0 meanwhile, unless mayPass is set.
func (s *site) awaitSurvey(member, what string, code int, mayPass bool) {
	s.t.Helper()
	pollUntil(s.t, clitest.Timeout, func() error {
		out, messages, got := s.tryLine("doctor --all -o json")
		if got == cli.ExitDone && !mayPass {
			s.t.Fatalf("exit status 0:\n%s%s", out, messages)
		}

		var rows []doctor.Finding
		matches := func(f doctor.Finding) bool {
			return strings.HasPrefix(f.What, what) && slices.Contains(f.Members, member)
		}
		if json.Unmarshal([]byte(out), &rows) != nil || got != code || !slices.ContainsFunc(rows, matches) {
			return fmt.Errorf("exit %d, want %d and %q for %s:\n%s%s", got, code, what, member, out, messages)
		}
		return nil
	})
}

// g2g doctor --all never passes while a server is suspended, and finds a full disk on any member.
func TestDoctorAllFindsFaults(t *testing.T) {
	testenv.Long(t)
	testenv.NeedRoot(t, "mount a file system")
	parallel(t)
	ops, small, sleeper := newSite(t, "ops"), newSite(t, "small"), newSite(t, "sleeper")
	disk := t.TempDir()
	if err := syscall.Mount("tmpfs", disk, "tmpfs", 0, "size=4m,mode=700"); err != nil {
		testenv.Missing(t, "cannot mount a file system: %v", err)
	}
	t.Cleanup(func() { _ = syscall.Unmount(disk, syscall.MNT_DETACH) })
	small.dir = filepath.Join(disk, "node")
	network(t, []*site{ops, small, sleeper})
	ops.letInspect(ops, small)
	ops.awaitSurvey(small.name, "no findings", cli.ExitDone, true)

	filler := filepath.Join(disk, "filler")
	if err := os.WriteFile(filler, make([]byte, 4<<20), 0o600); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("filling the disk: got %v", err)
	}
	for _, s := range []*site{ops, small} {
		s.awaitSurvey(small.name, "the node cannot write to its disk", cli.ExitUnhealthy, true)
	}
	if out, _, code := ops.tryLine("doctor --on small"); code != cli.ExitUnhealthy || !strings.Contains(out, "no space left") {
		t.Errorf("doctor --on small: exit %d\n%s", code, out)
	}
	_ = os.Remove(filler)
	ops.awaitSurvey(small.name, "no findings", cli.ExitDone, true)

	if err := sleeper.process.Process.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	pollUntil(t, clitest.Timeout, func() error { // the signal takes a moment to stop all threads
		if ops.ping(sleeper) == nil {
			return errors.New("the process still responds")
		}
		return nil
	})
	ops.awaitSurvey(sleeper.name, "dead", cli.ExitUnhealthy, false)
}
