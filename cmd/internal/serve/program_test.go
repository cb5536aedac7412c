package serve

import (
	"context"
	"errors"
	"net"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/clitest"
)

// startParent runs a handler whose child repeats what it receives. It returns a connection to that child, and the
// handler's result.
func startParent(ctx context.Context, t *testing.T, verb string) (net.Conn, <-chan error) {
	t.Helper()
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()

	p := &program{run: standIn(verb + " mirror " + l.Addr().String()), environ: standInEnviron("")}
	result := make(chan error, 1)
	go func() { result <- executeProgram(ctx, p) }()

	_ = l.SetDeadline(time.Now().Add(clitest.Timeout))
	child, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = child.Close() }) // the child then exits
	_ = child.SetDeadline(time.Now().Add(clitest.Timeout))
	return child, result
}

func TestProgramGetsItsInputAndArguments(t *testing.T) {
	t.Parallel()
	const argument = `a "b" é\`
	p := &program{run: standIn("print-input", "warn "+argument, "exit 3"), environ: standInEnviron("")}
	p.input = "one\r\ntwo\x00"
	p.answer = &headBuffer{limit: 100}

	err := executeProgram(t.Context(), p)
	if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != 3 {
		t.Errorf("got %v, want exit status 3", err)
	}
	if got := string(p.answer.data); got != p.input {
		t.Errorf("got the answer %q, want %q", got, p.input)
	}
	if got := string(p.output.data); got != argument+"\n" {
		t.Errorf("got the argument %q, want %q", got, argument)
	}
}

func TestChildrenEndWithACanceledProgram(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancelCause(t.Context())
	child, result := startParent(ctx, t, "run")

	timedOut := errors.New("timed out")
	cancel(timedOut)
	if err := <-result; !errors.Is(err, timedOut) {
		t.Errorf("got %v, want %v", err, timedOut)
	}
	if _, err := child.Read(make([]byte, 1)); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error("the child is still running")
	}
}

func TestChildrenOutliveAProgramThatExits(t *testing.T) {
	t.Parallel()
	child, result := startParent(t.Context(), t, "start")
	if err := <-result; err != nil {
		t.Fatal(err)
	}

	_, _ = child.Write([]byte{1})
	if _, err := child.Read(make([]byte, 1)); err != nil {
		t.Errorf("the child has ended: %v", err)
	}
}
