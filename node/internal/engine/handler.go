package engine

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"strings"
	"time"

	"github.com/g2g-net/g2g/node/fanout"
)

// A Handler receives a query's payload and returns this node's answer. Handlers are called
// concurrently.
//
// A handler must return promptly once ctx is done, which happens when the query's budget expires. A
// late result is discarded, and the query counts toward [MaxRunning] until the handler returns.
//
// A handler that is overloaded can return [fanout.ErrBusy]. Its node then counts as missed.
type Handler func(ctx context.Context, question []byte) ([]byte, error)

// panicText is all that other nodes learn about a handler that panicked.
const panicText = "internal error"

// handled is the result of the local handler.
type handled struct {
	fanout.Answer
	busy    bool // the handler returned ErrBusy
	expired bool // it failed after the query had ended, and probably because of that
}

// answer starts the local handler and returns a channel that receives its answer.
func (w *work) answer() <-chan handled {
	carrier := w.engine.cfg.Carrier
	answered := make(chan handled, 1)
	a := handled{Answer: fanout.Answer{ID: w.engine.cfg.ID, Name: carrier.Name(), Hops: w.req.Hops, Unknown: w.handler == nil}}
	if w.req.Links && w.refusal == nil {
		a.Links = carrier.Links()
		a.Links = a.Links[:min(len(a.Links), MaxLinks)]
	}

	if w.handler == nil {
		answered <- a
		return answered
	}

	a.Error = panicText // remains if the handler calls runtime.Goexit

	w.parts.Add(1)
	go func() {
		defer func() {
			a.Elapsed = min(time.Since(w.began), fanout.MaxBudget)
			w.end()
			answered <- a
		}()
		a.Body, a.Error, a.busy = w.handle()
		a.expired = a.Error != "" && w.ctx.Err() != nil
	}()
	return answered
}

// handle runs the handler and returns its answer, or the text of its error.
// It copies the payload, which is also sent to peers, and the answer, which the handler may reuse.
func (w *work) handle() (body []byte, errText string, busy bool) {
	var panicked error
	defer func() {
		if panicked != nil {
			body, errText = nil, panicText
		}
	}()
	defer w.engine.panics.Catch("query "+w.name, &panicked)
	answer, err := w.handler(w.ctx, bytes.Clone(w.question))
	switch {
	case err != nil:
		text := err.Error()
		text = strings.ToValidUTF8(text[:min(len(text), fanout.MaxError)], "")
		return nil, cmp.Or(text, "handler returned an empty error"), errors.Is(err, fanout.ErrBusy)
	case len(answer) > fanout.MaxAnswer:
		return nil, "answer exceeds the size limit", false
	}
	return bytes.Clone(answer), "", false
}
