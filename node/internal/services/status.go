package services

import (
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/proxy"
	"github.com/g2g-net/g2g/proto/reason"
)

// Describe adds the routes, the forwards and their statistics to a snapshot.
func (s *Services) Describe(p *core.Snapshot) {
	p.AwaitsRoles = s.AwaitsRoles()
	p.Unlisted = Unlisted(s.Settings())
	p.Routes = lists.Map(s.Routes.Status(), s.withReason)
	p.Forwards = s.Forwards.Status()
	p.Waiting = s.waitingSessions()
	// The statistics are read last, so that they count every call that a route accepted before it was listed as draining.
	p.ServiceStats = s.Calls.Stats()
}

// withReason adds the reason for a route's error that package proxy cannot know: its backend's port is a member port.
func (s *Services) withReason(r proxy.RouteStatus) proxy.RouteStatus {
	if r.Error != "" && r.Reason == "" && s.sharesMemberPort(r.Rule) {
		r.Reason = reason.MemberPort
	}
	return r
}
