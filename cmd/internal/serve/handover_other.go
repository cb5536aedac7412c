//go:build !unix

package serve

import (
	"context"
	"errors"
)

// canExecute is false, because a process cannot replace its program on these systems.
const canExecute = false

func inherit(environ []string) (handover, []string, error) { return handover{}, environ, nil }

func execute(context.Context, *handover, string, []string) error { return errors.ErrUnsupported }
