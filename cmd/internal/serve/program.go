package serve

import (
	"context"
	"errors"
	"os/exec"
	"strings"
	"time"
)

const (
	// programGrace is how long a program that has to end may take for it, and its output may stay open after it.
	programGrace = 5 * time.Second
	// loggedOutput bounds what is logged of a program's output, in bytes.
	loggedOutput = 8 << 10
)

// A program is one run of one.
type program struct {
	run     []string // path and arguments
	environ []string
	in      string
	answer  *beginning // of what it prints; nil where that is only logged
	output  ending     // of all that is logged
}

// execute runs the program to its end. When ctx ends it and all that it started are asked to end, and killed where they do not.
func (p *program) execute(ctx context.Context) error {
	c := exec.CommandContext(ctx, p.run[0], p.run[1:]...) //nolint:gosec // the operator's own
	c.Env, c.Stdin, c.Stdout, c.Stderr = p.environ, strings.NewReader(p.in), &p.output, &p.output
	if p.answer != nil {
		c.Stdout = p.answer
	}
	var asked time.Time
	c.WaitDelay = programGrace
	c.Cancel = func() error {
		err := endGroup(c.Process)
		if err == nil {
			asked = time.Now()
		}
		return err
	}
	inGroup(c)
	err := c.Run()
	if !asked.IsZero() {
		killGroup(c.Process, asked.Add(programGrace))
		return context.Cause(ctx)
	}
	if errors.Is(err, exec.ErrWaitDelay) {
		return nil // it left something running that holds its output
	}
	return err
}

// A beginning keeps the first bytes of what is written to it.
type beginning struct {
	text []byte
	most int
}

func (b *beginning) Write(text []byte) (int, error) {
	b.text = append(b.text, text[:min(len(text), b.most-len(b.text))]...)
	return len(text), nil
}

// An ending keeps the last bytes.
type ending struct{ last []byte }

func (e *ending) Write(text []byte) (int, error) {
	e.last = append(e.last, text...)
	if over := len(e.last) - loggedOutput; over > 0 {
		e.last = append(e.last[:0], e.last[over:]...)
	}
	return len(text), nil
}
