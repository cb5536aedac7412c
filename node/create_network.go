package node

import (
	"errors"
	"fmt"
	"time"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/subsystem/dialer"
	"github.com/g2g-net/g2g/node/internal/subsystem/enroll"
	"github.com/g2g-net/g2g/node/store"
)

// FirstTokenLife is the lifetime of the tokens that [Found] issues when it creates a network: 30
// minutes. It is also the default lifetime of a token issued by [Node.Nominate].
const FirstTokenLife = enroll.TokenLife

// Founded describes a network created by [Found]. ServerToken and ClientToken are empty if they were not requested,
// or if the node's registration address will not be known until the node runs, for example because the
// configured port is 0.
type Founded struct {
	ID          string        // the first node's ID
	Network     string        // the network ID
	Name        string        // the first node's name
	Files       []string      // paths of the key, configuration and state files
	ServerToken string        // single-use token for a server-mode node
	ClientToken string        // single-use token for a client-mode node
	TokenLife   time.Duration // lifetime of both tokens
}

// Found serves the g2g command ("g2g init"); programs set Options.Found. It creates a network and
// writes the files of its first node to dir. An empty network name defaults to the node's name. Found issues
// a token for each of tokenModes.
//
// Found returns [ErrHasNetwork] if dir already belongs to a network. If an earlier attempt was
// interrupted, Found completes it with the existing keys.
func Found(dir string, cfg config.Config, network string, tokenModes ...Mode) (Founded, error) {
	if err := cfg.Validate(); err != nil {
		return Founded{}, fmt.Errorf("create network: %w", err)
	}
	if err := store.Create(dir); err != nil {
		return Founded{}, fmt.Errorf("create network: %w", err)
	}
	d, err := store.Open(dir)
	if err != nil {
		return Founded{}, fmt.Errorf("create network: %w", err)
	}
	out, err := enroll.Found(d, cfg, network, dialer.PlannedAddresses(cfg), tokenModes)
	if err := errors.Join(err, d.Close()); err != nil {
		return Founded{}, fmt.Errorf("create network: %w", err)
	}
	return Founded(out), nil
}

// LeaveNetwork detaches a stopped node from its network so that it can join another. It moves the
// genesis record, the node's admission, the founder key and the token records (nominations) to an
// archive inside dir, and returns the paths of the files it created. The node keeps its identity.
func LeaveNetwork(dir string) ([]string, error) {
	d, err := store.Open(dir)
	if err != nil {
		return nil, fmt.Errorf("leave network: %w", err)
	}
	files, err := d.Archive(time.Now())
	if errors.Is(err, store.ErrNoNetwork) {
		err = ErrNoNetwork
	}
	if err := errors.Join(err, d.Close()); err != nil {
		return nil, fmt.Errorf("leave network: %w", err)
	}
	return files, nil
}
