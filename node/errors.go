package node

import (
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/store"
)

// Errors returned by this package, usually wrapped. Test for them with [errors.Is]. Unless
// documented otherwise, an operation that fails with one of these errors has changed nothing.
var (
	// ErrFolderBusy means that another process has locked the data directory.
	ErrFolderBusy = store.ErrBusy

	// ErrNoNetwork means that the node has not joined a network.
	ErrNoNetwork = core.ErrNoNetwork

	// ErrHasNetwork means that the node already belongs to a network.
	ErrHasNetwork = core.ErrHasNetwork

	// ErrRefused means that a request was rejected, such as one to join, to issue a token or to evict
	// a member. It also means that an allow list refused a connection, or that this node is no longer
	// a member.
	ErrRefused = core.ErrRefused

	// ErrUnreachable means that the node could not reach another node or a service, for example in
	// [Start], [Node.DialContext], [Node.Ping] or [Node.Evict].
	ErrUnreachable = core.ErrUnreachable

	// ErrInvalid means that the caller passed an invalid argument.
	ErrInvalid = core.ErrInvalid

	// ErrNoToken means that the ID passed to [Node.Revoke] does not match exactly one of the tokens
	// that this node issued.
	ErrNoToken = records.ErrNoToken

	// ErrBusy means that the node is overloaded or has reached a rate limit. Retry the operation
	// later.
	ErrBusy = core.ErrBusy

	// ErrStopped means that the method needs a running node, and the node has stopped.
	ErrStopped = core.ErrStopped
)
