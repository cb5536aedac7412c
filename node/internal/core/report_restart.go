package core

import "time"

// A Restart describes a restart that the node has accepted.
type Restart struct {
	ID      string
	Program string        // the path of the next program
	Timeout time.Duration // limits the wait for the work in progress, which the other fields count

	Calls    int // that cannot pause
	Relayed  int // connections between other members
	Handlers int
	Queries  int // of other members
	Commands int // of the admin API
}
