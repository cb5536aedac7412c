package pki

import "fmt"

// Mode is a node's role in the network. It is determined by the token that the node joined with.
type Mode uint8

const (
	// Server is the mode of a node that accepts connections and takes part in gossip. The node can
	// also issue tokens if its admission chain permits.
	Server Mode = 1
	// Client is the mode of a node that calls other members but opens no ports.
	Client Mode = 2
)

// Valid reports whether m is [Server] or [Client].
func (m Mode) Valid() bool { return m == Server || m == Client }

// String returns "server" or "client", or "mode(N)" for an invalid mode.
func (m Mode) String() string {
	switch m {
	case Server:
		return "server"
	case Client:
		return "client"
	}
	return fmt.Sprintf("mode(%d)", uint8(m))
}

// ParseMode converts "server" or "client" to a Mode. It returns an error for any other string.
func ParseMode(s string) (Mode, error) {
	switch s {
	case "server":
		return Server, nil
	case "client":
		return Client, nil
	}
	return 0, fmt.Errorf("invalid mode %q: must be %q or %q", s, Server, Client)
}
