package cli

import (
	"fmt"
	"sync"
	"time"
)

// patience is how long work may last before it has to show that it lives.
const patience = 2 * time.Second

// Progress shows work that lasts: on a terminal one line, rewritten every second; elsewhere one line a step.
type Progress struct {
	t       *Terminal
	started time.Time

	mu    sync.Mutex
	step  string
	told  string // the last step written
	shown bool   // a line stands on the terminal
	ended bool

	stop chan struct{}
	gone chan struct{}
}

// Progress starts to watch over work; End must be called.
func (t *Terminal) Progress(step string) *Progress {
	p := &Progress{t: t, started: time.Now(), step: step, stop: make(chan struct{}), gone: make(chan struct{})}
	go p.run()
	return p
}

// Step says what is being done now.
func (p *Progress) Step(format string, args ...any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.step = fmt.Sprintf(format, args...)
	if time.Since(p.started) >= patience {
		p.show()
	}
}

// End wipes the line and waits for the watcher.
func (p *Progress) End() {
	p.mu.Lock()
	ended := p.ended
	p.ended = true
	if !ended && p.shown {
		fmt.Fprint(p.t.Err, clearLine)
	}
	p.mu.Unlock()
	if !ended {
		close(p.stop)
	}
	<-p.gone
}

func (p *Progress) run() {
	defer close(p.gone)
	next := time.NewTimer(patience)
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

// show writes the step; mu is held.
func (p *Progress) show() {
	switch {
	case p.t.Quiet || p.ended:
	case p.t.Live:
		p.shown = true
		fmt.Fprintf(p.t.Err, "%sg2g: %s (%s)", clearLine, Printable(p.step), Span(time.Since(p.started)))
	case p.step != p.told:
		p.told = p.step
		fmt.Fprintf(p.t.Err, "g2g: %s (%s)\n", Printable(p.step), Span(time.Since(p.started)))
	}
}
