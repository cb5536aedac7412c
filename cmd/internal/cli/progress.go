package cli

import (
	"fmt"
	"sync"
	"time"

	"github.com/g2g-net/g2g/proto/health"
)

// progressDelay is how long an operation runs before its progress is shown.
const progressDelay = 2 * time.Second

// Progress shows the progress of a long operation. On a terminal, it rewrites one line every
// second; otherwise it prints one line per step.
type Progress struct {
	t       *Terminal
	started time.Time

	mu      sync.Mutex
	step    string
	written string // the last step written
	shown   bool   // a progress line is on the terminal
	ended   bool

	stop chan struct{}
	done chan struct{} // closed when run has returned
}

// Progress starts showing progress. The caller must call End.
func (t *Terminal) Progress(step string) *Progress {
	p := &Progress{t: t, started: time.Now(), step: step, stop: make(chan struct{}), done: make(chan struct{})}
	go p.run()
	return p
}

// Step sets the description of the current step.
func (p *Progress) Step(format string, args ...any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.step = fmt.Sprintf(format, args...)
	if time.Since(p.started) >= progressDelay {
		p.show()
	}
}

// End clears the progress line and waits for the goroutine that updates it. It can be called again.
func (p *Progress) End() {
	p.mu.Lock()
	alreadyEnded := p.ended
	p.ended = true
	if !alreadyEnded && p.shown {
		fmt.Fprint(p.t.Err, clearLine)
	}
	p.mu.Unlock()
	if !alreadyEnded {
		close(p.stop)
	}
	<-p.done
}

// run shows the current step after progressDelay and then every second, until End is called.
func (p *Progress) run() {
	defer close(p.done)
	next := time.NewTimer(progressDelay)
	defer next.Stop()
	for {
		select {
		case <-p.stop:
			return
		case <-next.C:
			p.mu.Lock()
			p.show()
			p.mu.Unlock()
			next.Reset(time.Second)
		}
	}
}

// show writes the current step, unless progress is turned off or has ended. The caller must hold p.mu.
func (p *Progress) show() {
	switch {
	case p.t.Quiet || p.ended:
	case p.t.Live:
		p.shown = true
		fmt.Fprint(p.t.Err, clearLine+progressLine(Printable(p.step), health.Span(time.Since(p.started)), terminalWidth(p.t.Err)))
	case p.step != p.written:
		p.written = p.step
		p.t.printLine(fmt.Sprintf("g2g: %s (%s)", Printable(p.step), health.Span(time.Since(p.started))))
	}
}

// progressLine formats a step for a terminal of the given width, which is 0 if it is unknown. It cuts a step that is
// too long, because clearLine erases only the last row of a line that has wrapped.
func progressLine(step, elapsed string, width int) string {
	const prefix, ellipsis = "g2g: ", "..."
	suffix := " (" + elapsed + ")"
	available := width - 1 - len(prefix) - len(suffix) // some terminals wrap as soon as the last column is written
	if runes := []rune(step); width > 0 && len(runes) > available {
		step = string(runes[:available-len(ellipsis)]) + ellipsis
	}
	return prefix + step + suffix
}
