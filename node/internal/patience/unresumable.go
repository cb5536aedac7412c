package patience

import "time"

// outlasted reports whether the silence has been too long for a connection that ends with its socket. A patient caller
// gets such a connection if it dials a peer by name or ID that has no services, routes or listeners.
func (s *silence) outlasted(now time.Time) bool {
	switch {
	case now.Sub(s.began) >= Ping+ResumeLimit: // even without calls
		return true
	case s.pinged.IsZero() || now.Sub(s.pinged) < PingTimeout:
		return false
	case !s.over.IsZero():
		// The outage is over, so wait for TCP to retransmit. It doubles its pauses, so two more retransmissions take
		// up to three times as long as the outage did.
		return now.Sub(s.over) >= 3*s.over.Sub(s.began) || now.Sub(s.pinged) >= ResumeLimit-Ping
	}
	return now.Sub(s.pinged) >= Limit-Ping
}
