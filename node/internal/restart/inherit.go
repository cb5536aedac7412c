package restart

import (
	"encoding/json"
	"net"
	"os"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/proxy"
	"github.com/g2g-net/g2g/node/internal/sockets"
)

// backlogTime allows for a full queue of handshakes, a few at a time. Clients that do not authenticate can delay all others
// for that long, so it is less than peers take to declare the node dead.
const backlogTime = 2 * time.Second

// An Inheritance is what a node takes over from the previous program of its process.
type Inheritance struct {
	Sockets *sockets.Handover
	Lock    *os.File // of the data directory; nil unless the node has restarted
	state   state
}

// Inherit takes the files that a program has inherited for the node in dir. The program may be nil. Inherit closes the
// listeners that cfg no longer has, because a new address can need the port of an old one.
func Inherit(program Program, dir string, cfg config.Config) Inheritance {
	in := Inheritance{Sockets: new(sockets.Handover)}
	if program == nil {
		return in
	}

	wanted := append(lists.Map(cfg.Forwards, proxy.PortKey),
		sockets.AdminKey, sockets.ListenerKey(cfg.Gossip.Listen, "gossip"), sockets.ListenerKey(cfg.Register.Listen, "register"))
	for _, item := range program.Inherited() {
		switch item.Name {
		case sockets.KindLock:
			in.Lock = item.File
		case sockets.KindListener:
			key := string(item.Data)
			l, err := listenerOf(item.File, key, dir)
			if err != nil { // the node binds the address again
				continue
			}
			if slices.Contains(wanted, key) {
				in.Sockets.InheritListener(key, l)
			} else {
				_ = l.Close()
			}
		case sockets.KindState:
			_ = json.Unmarshal(item.Data, &in.state) // without it, the node finds its paths again
		case sockets.KindClient, sockets.KindBackend, sockets.KindSpool:
			in.Sockets.InheritConn(item)
		default: // from a later release
			_ = item.File.Close()
		}
	}
	return in
}

// listenerOf returns the listener of an inherited file, and closes that.
func listenerOf(file *os.File, key, dir string) (net.Listener, error) {
	defer file.Close()
	l, err := net.FileListener(file)
	switch path := (config.Rule{Address: key}).Socket(); {
	case err != nil:
		return nil, err
	case key == sockets.AdminKey:
		return sockets.InheritAdmin(l, dir)
	case path != "":
		return sockets.InheritUnix(l, path)
	}
	return l, nil
}

// BacklogUntil returns until when the connections that have waited during the restart may arrive, or zero after a start.
func (in Inheritance) BacklogUntil() time.Time {
	if in.Lock == nil {
		return time.Time{}
	}
	return time.Now().Add(backlogTime)
}

// Close closes what a node that cannot start has inherited.
func (in Inheritance) Close() {
	in.Sockets.CloseUnused()
	if in.Lock != nil {
		_ = in.Lock.Close()
	}
}
