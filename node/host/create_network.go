package host

import (
	"errors"
	"fmt"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/instance"
	"github.com/g2g-net/g2g/node/internal/members"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

// FirstTokenLife is the lifetime of the tokens that [Found] issues.
const FirstTokenLife = members.TokenLife

// Found creates a network and writes the files of its first node to dir. An empty network name defaults to the node's
// name. Found issues a token for each of tokenModes, unless the node's registration address is unknown until it runs.
//
// Found returns [node.ErrHasNetwork] if dir already belongs to a network. If an earlier attempt was
// interrupted, Found completes it with the existing keys.
func Found(dir string, cfg config.Config, network string, tokenModes ...pki.Mode) (members.Founded, error) {
	return instance.Found(dir, cfg, network, tokenModes)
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
		err = node.ErrNoNetwork
	}
	if err := errors.Join(err, d.Close()); err != nil {
		return nil, fmt.Errorf("leave network: %w", err)
	}
	return files, nil
}
