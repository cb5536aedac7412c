package proxy

import (
	"sync/atomic"
	"time"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/proto/health"
)

// A portUsage records whether the clients of a gRPC port call the services that it forwards. A forward that is named
// after an application instead of a service passes every test of its path, and yet gets no call. Health checks and
// reflection do not count, because tools send those to any port.
type portUsage struct {
	matched atomic.Bool            // a call was for one of the forwards
	unknown atomic.Pointer[string] // the service of the latest call that was not, in printable form
}

// note records a call to a service, and whether the port forwards that service.
func (u *portUsage) note(service string, forwarded bool) {
	switch {
	case u.matched.Load(), service == "", auxiliary(service):
	case forwarded:
		u.matched.Store(true)
	default:
		u.unknown.Store(new(inflight.Printable(service)))
	}
}

// reconsider forgets the unknown service if a new table of forwards has it.
func (u *portUsage) reconsider(table map[string]*forward) {
	if unknown := u.unknown.Load(); unknown != nil && table[*unknown] != nil {
		u.unknown.CompareAndSwap(unknown, nil)
	}
}

// CheckUsage returns a failed check if the port of a forward from [Forwards.Status] has received only calls to services
// that it does not forward, and otherwise nil. The forward does not remember it as a failure, because any local program
// can send such a call.
func (f *Forwards) CheckUsage(rule config.Passage) []health.Check {
	for _, e := range *f.entries.Load() {
		usage := &e.port.usage
		unknown := usage.unknown.Load()
		if e.upstreams.current().Passage == rule && unknown != nil && !usage.matched.Load() {
			message := "the port has received only calls to other services, such as " + *unknown
			return []health.Check{{Time: time.Now(), Cause: health.CauseProtocol, Message: message}}
		}
	}
	return nil
}

// reset forgets all calls, when the port changes its protocol.
func (u *portUsage) reset() {
	u.matched.Store(false)
	u.unknown.Store(nil)
}
