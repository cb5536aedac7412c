package proxy

import (
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/upstream"
	"github.com/g2g-net/g2g/proto/health"
	"github.com/g2g-net/g2g/proto/reason"
)

// A portUsage records whether the clients of a gRPC port call the services that it forwards. A forward that is named
// after an application instead of a service passes every test of its path, and yet gets no call. Health checks and
// reflection do not count, because tools send those to any port.
type portUsage struct {
	matched atomic.Bool // a call was for one of the forwards

	mu      sync.Mutex
	unknown string               // the service of the latest call that was not, in printable form
	refused inflight.RecentCalls // those calls
}

// note records a call to a service, and whether the port forwards that service.
func (u *portUsage) note(service string, forwarded bool) {
	switch {
	case u.matched.Load(), service == "", upstream.Auxiliary(service):
	case forwarded:
		u.matched.Store(true)
	default:
		u.mu.Lock()
		defer u.mu.Unlock()
		u.unknown = inflight.Printable(service)
		u.refused.Add(time.Now(), "", codes.Unimplemented)
	}
}

// onlyUnknown returns a service that clients have called if they have called none that the port forwards, and otherwise "".
// It also reports whether there were enough such calls recently to say that most calls fail.
func (u *portUsage) onlyUnknown() (service string, mostlyErrors bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.matched.Load() || u.unknown == "" {
		return "", false
	}
	return u.unknown, u.refused.Summary(time.Now()).MostlyErrors()
}

// reconsider forgets the unknown service if a new table of forwards has it.
func (u *portUsage) reconsider(table map[string]*forward) {
	if unknown, _ := u.onlyUnknown(); table[unknown] != nil {
		u.reset()
	}
}

// reset forgets all calls.
func (u *portUsage) reset() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.matched.Store(false)
	u.unknown, u.refused = "", inflight.RecentCalls{}
}

// CheckUsage returns a failed check if the port of a forward from [Forwards.Status] has received only calls to services
// that it does not forward, and otherwise nil. The forward does not remember it as a failure, because any local program
// can send such a call.
func (f *Forwards) CheckUsage(rule config.Rule) []health.Check {
	for _, e := range *f.entries.Load() {
		unknown, _ := e.port.usage.onlyUnknown()
		if unknown != "" && e.upstreams.Current().Rule == rule {
			message := reason.OtherServices.Error() + ", such as " + unknown
			return []health.Check{{Time: time.Now(), Cause: health.CauseProtocol, Reason: reason.OtherServices, Message: message}}
		}
	}
	return nil
}
