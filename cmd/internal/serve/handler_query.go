package serve

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/fanout"
)

// maxQueryHandlers is the number of query handlers that can run at the same time.
const maxQueryHandlers = 8

// queryEntry returns the entry that answers a query, or nil.
func (h *handlers) queryEntry(name string) (found *handler) {
	for _, entry := range h.currentEntries() {
		// An entry for the exact name overrides a catch-all, whichever comes first.
		names := entry.Queries()
		isFallback := found == nil && slices.Contains(names, fanout.AnyName)
		if slices.Contains(names, name) || isFallback {
			found = entry
		}
	}
	return found
}

// authorizedEntry returns the current entry for a query, if it allows the sender.
func (h *handlers) authorizedEntry(ctx context.Context, name string) (*handler, error) {
	for entry := h.queryEntry(name); entry != nil; entry = h.queryEntry(name) {
		// The check can wait for evictions or the disk, so a reload may replace the entry meanwhile.
		// The loop then checks the new entry.
		if err := h.node.AuthorizeQuery(ctx, entry.allow); err != nil || h.queryEntry(name) == entry {
			return entry, err
		}
	}
	return nil, errEntryChanged
}

// answer runs the program for a query and returns its output. It selects the entry only once it has
// a slot, so that a reload also applies to the queries that are waiting.
func (h *handlers) answer(ctx context.Context, name string, payload []byte) ([]byte, error) {
	if !h.awaitSlot(ctx) {
		return nil, busyError{}
	}
	defer func() { <-h.querySlots }()
	if h.ctx.Err() != nil {
		h.cut.Add(1)
		return nil, errors.New("the node is shutting down")
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(h.ctx, cancel)()

	entry, err := h.authorizedEntry(ctx, name)
	if err != nil {
		return nil, fanout.Refusal(err)
	}

	p := h.newProgram(entry, "query", withNewline(payload), "G2G_EVENT_NAME="+name, "SERF_QUERY_NAME="+name,
		fmt.Sprintf("SERF_QUERY_LTIME=%d", time.Now().UnixMilli()))
	p.answer = &headBuffer{limit: fanout.MaxAnswer + 1} // the extra byte lets the node detect an answer that is too long
	p.answerStderr = h.serf != nil
	if sender, ok := node.SenderFrom(ctx); ok {
		p.environ = append(p.environ, "G2G_EVENT_FROM="+sender.ID.String(), "G2G_EVENT_ROLES="+sender.Roles.String())
	}

	err = h.runProgram(ctx, p)
	h.logResult(p, "query:"+name, err)
	if err == nil {
		return p.answer.data, nil
	}

	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		text := "the handler failed: " + exit.String()
		if entry.FailureOutput {
			text += failureOutput(p, fanout.MaxError-len(text))
		}
		return nil, errors.New(text)
	}
	if h.ctx.Err() != nil {
		return nil, errors.New("the handler was terminated because its node is stopping or restarting")
	}
	return nil, errors.New("the handler did not respond") // the cause is only for this node's operator
}

// failureOutput returns the end of a program's standard output and then its standard error, in at
// most limit bytes. Unless both are empty, the text starts with a line break.
func failureOutput(p *program, limit int) (text string) {
	for _, stream := range []tailBuffer{p.stdout, p.output} {
		if len(stream.data) > 0 {
			lines := strings.ReplaceAll(string(stream.data), "\r\n", "\n")
			text += "\n" + strings.ToValidUTF8(strings.TrimSuffix(lines, "\n"), "\uFFFD")
		}
	}
	const omitted = "\n[earlier output omitted]\n"
	if len(text) > limit {
		return omitted + strings.ToValidUTF8(text[len(text)-limit+len(omitted):], "")
	}
	return text
}

// busyError means that no slot for a query handler became free.
type busyError struct{}

func (busyError) Error() string { return "busy" }
func (busyError) Unwrap() error { return fanout.ErrBusy }

// awaitSlot takes a slot for a query handler, and reports whether it got one. It waits for at most half of the
// query's remaining time, so that the program can still run or the caller can learn that the node is busy.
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
