package fanout

import (
	"context"
	"strings"

	"github.com/g2g-net/g2g/pki"
)

// AnyName registers a fallback handler, which answers the queries that have no handler of their
// own. It does not receive queries whose names start with "g2g.". Use [NameFrom] to get the name.
const AnyName = "*"

type nameKey struct{}

// NameFrom returns the name of a query, given the context of its handler.
func NameFrom(ctx context.Context) string {
	name, _ := ctx.Value(nameKey{}).(string)
	return name
}

// handlerFor returns the handler, if any, and its key in e.handlers for a query name in wire form.
// The key is "" if the name is invalid, which is possible inside a query with tags.
func (e *Engine) handlerFor(wireName string) (h Handler, key string) {
	if pki.CheckName(wireName) != nil {
		return nil, ""
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.handlers[wireName] == nil && e.handlers[AnyName] != nil && !strings.HasPrefix(pki.DecodeMessageName(wireName), "g2g.") {
		return e.handlers[AnyName], AnyName
	}
	return e.handlers[wireName], wireName
}
