package serve

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/pki"
)

// maxQueryHandlers is the number of query handlers that can run at the same time.
const maxQueryHandlers = 8

// registerQuery makes the entry answer a query, from any member or only from those in its from
// list.
func (h *handlers) registerQuery(entry *handler, name string) error {
	answer := func(ctx context.Context, payload []byte) ([]byte, error) {
		if name == fanout.AnyName {
			return h.answer(ctx, entry, fanout.NameFrom(ctx), payload)
		}
		return h.answer(ctx, entry, name, payload)
	}
	if len(entry.From) == 0 {
		return h.node.HandleQuery(name, answer)
	}
	var from []pki.ID
	for _, text := range entry.From {
		id, err := pki.ParseID(text)
		if err != nil {
			return err
		}
		from = append(from, id)
	}
	return h.node.HandleSignedQuery(name, answer, from...)
}

// answer runs the entry's program for a query and returns its output.
func (h *handlers) answer(ctx context.Context, entry *handler, name string, payload []byte) ([]byte, error) {
	if !h.awaitSlot(ctx) {
		return nil, busyError{}
	}
	defer func() { <-h.querySlots }()
	if h.ctx.Err() != nil {
		return nil, errors.New("the node is shutting down")
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(h.ctx, cancel)()
	p := h.newProgram(entry, "query", withNewline(payload), "G2G_EVENT_NAME="+name, "SERF_QUERY_NAME="+name,
		fmt.Sprintf("SERF_QUERY_LTIME=%d", time.Now().UnixMilli()))
	p.answer, p.answerStderr = &headBuffer{limit: fanout.MaxAnswer + 1}, h.serf != nil
	if sender, ok := node.SenderFrom(ctx); ok {
		p.environ = append(p.environ, "G2G_EVENT_FROM="+sender.ID.String())
	}
	if err := entry.refusal(h.node.CheckQuerySender(ctx)); err != nil {
		return nil, fanout.Refusal(err)
	}
	err := h.execute(ctx, p)
	h.logResult(p, "query:"+name, err)
	if err == nil {
		return p.answer.data, nil
	}
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return nil, fmt.Errorf("the handler failed: %s", exit.ProcessState)
	}
	return nil, errors.New("the handler did not respond") // the cause is only for this node's operator
}

// busyError means that no slot for a query handler became free.
type busyError struct{}

func (busyError) Error() string { return "busy" }
func (busyError) Unwrap() error { return fanout.ErrBusy }

// awaitSlot takes a slot for a query handler. It waits for at most half of the query's remaining
// time, so that the program can still run or the caller can learn that the node is busy.
func (h *handlers) awaitSlot(ctx context.Context) bool {
	select {
	case h.querySlots <- struct{}{}:
		return true
	default:
	}
	deadline, _ := ctx.Deadline() // a query always has one
	select {
	case h.querySlots <- struct{}{}:
		return true
	case <-time.After(time.Until(deadline) / 2):
	case <-ctx.Done():
	}
	return false
}
