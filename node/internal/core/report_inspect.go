package core

import (
	"context"

	"github.com/g2g-net/g2g/pki"
)

// An Answerer runs a read-only method of the admin API, and passes each encoded reply to send. It returns when the method
// has ended, send has failed or ctx is done. Its error is a gRPC status.
type Answerer = func(ctx context.Context, method string, request []byte, send func(reply []byte) error) error

// An InspectionTarget is a member that this node can ask to be inspected.
type InspectionTarget struct {
	ID           pki.ID
	Name         string
	RolesCommand string // gives this node the role that it lacks; empty if it lacks none
}
