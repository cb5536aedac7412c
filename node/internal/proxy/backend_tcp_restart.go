package proxy

import (
	"errors"
	"time"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/sockets"
)

// A KnownBackend is what a route has learned about its TCP backend. The next program could not find that out without
// connecting, and would take a stopped backend for one behind NAT rules. Its JSON encoding passes between releases.
type KnownBackend struct {
	Service   string `json:"service"`
	Address   string `json:"address"`
	Visible   bool   `json:"visible"`
	Absent    bool   `json:"absent"` // from the table of listeners
	Confirmed bool   `json:"confirmed"`
	Failure   string `json:"failure"` // why it is down
	TimedOut  bool   `json:"timed_out"`
}

// KnownBackends returns what the TCP routes know about their backends.
func (r *Routes) KnownBackends() (known []KnownBackend) {
	for _, rt := range *r.table.Load() {
		if !rt.TCP() {
			continue
		}

		h := rt.tcpSnapshot()
		k := KnownBackend{Service: rt.Service, Address: rt.Address, Visible: h.visible, Absent: h.table == sockets.Absent, Confirmed: h.confirmed}
		if h.err != nil {
			k.Failure = h.err.Error()
			k.TimedOut = timedOut(h.err)
		}
		known = append(known, k)
	}
	return known
}

// RecallBackends gives the routes what the previous program knew, unless their backends have changed.
func (r *Routes) RecallBackends(known []KnownBackend) {
	for _, k := range known {
		rt := (*r.table.Load())[k.Service]
		if rt == nil || !rt.TCP() || rt.NoHealthCheck || rt.Address != k.Address {
			continue
		}
		rt.updateTCP(func(h *tcpHealth) { h.recall(time.Now(), k) })
		base.TrySend(rt.pollDue, struct{}{})
	}
}

// recall restores the health from before a restart, unless the table has since shown the listener.
func (h *tcpHealth) recall(now time.Time, k KnownBackend) {
	if h.table == sockets.Present {
		return
	}

	h.visible = k.Visible
	h.confirmed = k.Confirmed
	if k.Absent {
		h.table = sockets.Absent
	}
	if k.Failure == "" {
		return
	}

	err := errors.New(k.Failure)
	switch {
	case k.TimedOut:
		err = errConnectTimeout
	case h.closed():
		err = errNoListener
	}
	h.fail(now.Add(-recheckEvery), err) // so that it is unhealthy at once
}
