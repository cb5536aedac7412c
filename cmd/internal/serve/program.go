package serve

import (
	"context"
	"errors"
	"io"
	"math"
	"os/exec"
	"strings"
	"time"
)

const (
	// programGrace is how long a program has to exit after it is asked to.
	programGrace = 5 * time.Second
	// loggedOutput is how much of a program's output is logged, in bytes.
	loggedOutput = 8 << 10
)

// A program is one run of a handler.
type program struct {
	run          []string // path and arguments
	environ      []string
	input        string
	answer       *headBuffer // receives standard output; nil if that is only logged
	answerStderr bool        // whether answer also receives standard error
	output       tailBuffer  // for the log: both streams, or only standard error if stdout is in use
	stdout       tailBuffer  // standard output, if only that stream goes to answer
}

// executeProgram runs p until it exits. Processes that it leaves behind keep running. If ctx is
// done first, the program and its descendants are asked to exit, and killed if they do not.
func executeProgram(ctx context.Context, p *program) error {
	c := exec.CommandContext(ctx, p.run[0], p.run[1:]...) //nolint:gosec // configured by the operator
	c.Env = p.environ
	c.Stdin = strings.NewReader(p.input)

	c.Stdout = &p.output
	c.Stderr = &p.output
	switch {
	case p.answerStderr:
		both := io.MultiWriter(p.answer, &p.output)
		c.Stdout, c.Stderr = both, both
	case p.answer != nil:
		c.Stdout = io.MultiWriter(p.answer, &p.stdout)
	}

	group, err := isolate(c)
	if err != nil {
		return err
	}
	defer group.finish()

	var terminatedAt time.Time
	c.WaitDelay = programGrace
	c.Cancel = func() error {
		err := group.terminate()
		if err == nil {
			terminatedAt = time.Now()
		}
		return err
	}

	err = group.run()
	if !terminatedAt.IsZero() {
		group.kill(terminatedAt.Add(programGrace))
		return context.Cause(ctx)
	}
	if errors.Is(err, exec.ErrWaitDelay) {
		return nil // a background process still has one of its pipes
	}
	return err
}

// wasSignaled reports whether err means that a signal or Ctrl-C ended a program.
func wasSignaled(err error) bool {
	const (
		killedBySignal            = -1 // see [os.ProcessState.ExitCode]
		shellSIGINT, shellSIGTERM = 128 + 2, 128 + 15
		windowsCtrlC              = 0xC000013A // STATUS_CONTROL_C_EXIT
	)
	exit, ok := errors.AsType[*exec.ExitError](err)
	if !ok {
		return false
	}
	code := exit.ExitCode()
	return code == killedBySignal || code == shellSIGINT || code == shellSIGTERM || int64(code)&math.MaxUint32 == windowsCtrlC
}

// A headBuffer keeps the first bytes that are written to it.
type headBuffer struct {
	data  []byte
	limit int
}

func (b *headBuffer) Write(data []byte) (int, error) {
	b.data = append(b.data, data[:min(len(data), b.limit-len(b.data))]...)
	return len(data), nil
}

// A tailBuffer keeps the last loggedOutput bytes that are written to it.
type tailBuffer struct{ data []byte }

func (b *tailBuffer) Write(data []byte) (int, error) {
	b.data = append(b.data, data...)
	if over := len(b.data) - loggedOutput; over > 0 {
		b.data = append(b.data[:0], b.data[over:]...)
	}
	return len(data), nil
}
