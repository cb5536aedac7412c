package engine

import (
	"strings"

	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/pki"
)

// handlerFor returns the handler, if any, and its key in e.handlers for a query name in wire form.
// The key is "" if the name is invalid, which is possible inside a query with tags.
func (e *Engine) handlerFor(wireName string) (h Handler, key string) {
	if pki.CheckName(wireName) != nil {
		return nil, ""
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.handlers[wireName] == nil && e.handlers[fanout.AnyName] != nil && !strings.HasPrefix(pki.DecodeMessageName(wireName), "g2g.") {
		return e.handlers[fanout.AnyName], fanout.AnyName
	}
	return e.handlers[wireName], wireName
}
