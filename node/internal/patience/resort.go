package patience

// A Doubt is what a node knows about a peer that is out of the query order only because calls to it fail.
type Doubt struct {
	Dead   bool
	Gone   bool // the verdict was that it has exited or stalled
	Alive  bool // its bytes or its heartbeats still arrive
	Recent bool // it has been doubted for less than Limit
	Closed bool // its host refuses connections, so a direct caller would fail at once too
}

// A Caller is a kind of caller, by what its new calls do while the only provider is doubted.
type Caller uint8

// The kinds of callers.
const (
	Impatient Caller = iota
	UntilDead        // patient, but its new calls fail at once after a verdict
	Patient
)

// Tries reports whether the caller sends new calls to the peer as a last resort. An impatient caller needs both a sign
// of life and no verdict that the peer is dead. For a patient caller, either is enough.
func (c Caller) Tries(d Doubt) bool {
	if c == Impatient {
		return d.Alive && !d.Dead
	}
	return d.Alive || !d.Dead
}

// Awaits reports whether the caller's new calls wait for a connection to the peer.
func (c Caller) Awaits(d Doubt) bool {
	if c == Impatient || !d.Recent || d.Closed {
		return false
	}
	return c == Patient || c.Tries(d)
}
