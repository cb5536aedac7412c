package report

import "time"

// A Restart describes a restart that the node has accepted.
type Restart struct {
	ID      string
	Program string        // the path of the next program
	Calls   int           // that cannot pause, and for which the node waits first
	Relayed int           // connections between other members, for which it waits too
	Timeout time.Duration // limits that wait
}
