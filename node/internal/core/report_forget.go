package core

import (
	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/pki"
)

// MaxForget is the maximum number of peers in one Forget request.
const MaxForget = 64

// Forgotten is the result of asking the network to forget peers. See ForgetResponse in admin.proto.
type Forgotten struct {
	Forgot   int
	Unlisted int
	Failed   []Holdout
	Coverage fanout.Coverage
	Clients  bool
}

// A Holdout is a member that may still list a peer that it was asked to forget.
type Holdout struct {
	ID     pki.ID
	Name   string
	Reason string
}
