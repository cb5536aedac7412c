package admin

import (
	"cmp"
	"os"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/grpcx"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/sockets"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

// snapshotOf converts p to its admin API form. Ages are as of p.Now, and states are those of the
// latest failure detection pass.
func snapshotOf(p core.Snapshot, balancers ...*adminpb.Balancer) *adminpb.Snapshot {
	s := &adminpb.Snapshot{TimeMs: unixMillis(p.Now), Self: selfOf(p)}
	s.Self.Balancers = balancers

	local := health.Local{
		Stopping: p.Leaving, DiskDelay: p.DiskDelay, DataError: p.DataError, DataAdvice: p.DataAdvice, AwaitsRoles: p.AwaitsRoles,
		IsolationAdvice: p.IsolationAdvice,
	}
	for _, u := range p.Unlisted {
		local.Unlisted = append(local.Unlisted, health.UnlistedRule{Name: u.Rule, Command: u.Command, Caveat: u.Caveat})
	}
	if err := grpcx.CheckVersion(); err != nil {
		local.GRPCError = err.Error()
	}

	if g := p.Gossip; g != nil {
		relays := newRelayIndex(p)
		for _, peer := range byName(g.Peers) {
			s.Peers = append(s.Peers, peerOf(p, peer, relays))
		}
		s.Self.Groups = groupsOf(g.Groups)
		s.Self.Order = orderOf(g.Order)

		local.StallLimit = g.StallLimit
		local.InboundError = g.InboundError
		local.Connecting = g.Relay.Starting
		local.Missing = lossOf(p.Now, g.Missing)
		local.OldPeers = lists.Map(g.OldPeers, func(c *view.MemberRecord) string { return c.Name })
		if g.TokenExpiry != 0 {
			local.TokenExpiry = time.Unix(g.TokenExpiry, 0)
		}
	}

	s.Self.Findings = health.Diagnose(s, local)
	s.Self.Diagnosed = true
	for _, f := range s.GetSelf().GetFindings() {
		if f.GetKind() == string(health.Isolated) {
			f.LastError = new(utf8Of(p.IsolationError))
		}
	}
	return fit(s)
}

// lossOf describes the missing members for [health.Local.Missing]. It returns nil if there are none.
func lossOf(now time.Time, missing []gossip.Missing) *health.Loss {
	if len(missing) == 0 {
		return nil
	}
	var l health.Loss
	for _, m := range missing {
		l.Peers = append(l.Peers, &adminpb.Peer{Name: cmp.Or(m.Name, m.ID.Short()), AgeMs: max(0, now.Sub(m.Since).Milliseconds())})
	}
	return &l
}

// Findings diagnoses the node in p. The result is the same as in the admin API's snapshot.
func Findings(p core.Snapshot) []*adminpb.Finding { return snapshotOf(p).GetSelf().GetFindings() }

// fit drops details from s until it fits in MaxMessage, because a partial snapshot is better than
// none. Only a view that is full of maximum-size member records needs this.
func fit(s *adminpb.Snapshot) *adminpb.Snapshot {
	if proto.Size(s) > MaxMessage {
		s.History, s.Self.Balancers = nil, nil
		for _, stats := range s.Self.ServiceStats {
			stats.Methods = nil
		}
	}
	for _, drop := range []func(*adminpb.Peer){
		func(p *adminpb.Peer) { p.Chain = nil },
		func(p *adminpb.Peer) { p.Services = nil },
		func(p *adminpb.Peer) { p.Offers = nil },
		func(p *adminpb.Peer) { p.DialFailures = nil },
		func(p *adminpb.Peer) { p.Relays = nil },
		func(p *adminpb.Peer) { p.Addresses = p.Addresses[:min(1, len(p.Addresses))] },
	} {
		if proto.Size(s) <= MaxMessage {
			break
		}
		for _, p := range s.Peers {
			drop(p)
		}
	}
	return s
}

func byName(peers []gossip.Peer) []gossip.Peer {
	return slices.SortedFunc(slices.Values(peers), func(a, b gossip.Peer) int {
		return cmp.Or(strings.Compare(a.Name, b.Name), a.ID.Compare(b.ID))
	})
}

// selfOf converts the node's own state. The fields about a network stay empty until the node has joined one.
func selfOf(p core.Snapshot) *adminpb.Self {
	self := &adminpb.Self{
		Id: p.ID.String(), Name: p.Name, Version: p.Version, Release: p.Release, UptimeMs: millis(p.Now.Sub(p.Started)), AdminAddress: p.AdminAddress,
		Pid:  count(os.Getpid()),
		Tags: tagsOf(p.Tags), DiskError: utf8Of(p.DiskError), DataReceived: uint64(max(0, p.DataReceived)), TakeRate: p.TakeRate, GiveRate: p.GiveRate,
		TakeLimited: p.TakeLimited, GiveLimited: p.GiveLimited, DataExpected: p.DataExpected, DataOverCapacity: p.DataOverCapacity,
		DataReplicated: p.DataReplicated, MemberAddress: sockets.MemberAddress(p.ID).String(),
	}
	self.HasRules = true
	self.Routes = lists.Map(p.Routes, routeOf)
	self.Forwards = lists.Map(p.Forwards, forwardOf)
	self.ServiceStats = lists.Map(p.ServiceStats, statsOf)
	self.WaitingSessions = waitingOf(p.Now, p.Waiting)

	g := p.Gossip
	if g == nil {
		return self
	}

	self.Network = p.Genesis.Network().String()
	self.NetworkName = p.Genesis.Name
	self.Mode = modeOf(p.Chain)
	self.GossipAddress = p.GossipAddress
	self.RegisterAddress = p.RegisterAddress
	self.Observed = g.Observed
	if g.MemberRecord != nil {
		self.Advertised = g.MemberRecord.Addresses
		self.Offers = offersOf(g.MemberRecord.AllOffers())
	}

	self.AllowanceMs = millis(g.Threshold.Slack)
	self.LimitMs = millis(g.Threshold.Limit)
	self.LimitN = count(g.Threshold.N)
	self.FloorMs = millis(g.Threshold.Floor)
	self.Stretch = g.Threshold.Stretch
	self.MeanMs = floatMillis(g.Threshold.Mean)
	self.SdMs = floatMillis(g.Threshold.StdDev)

	self.Leaf = certificateOf(p.Certificate)
	self.Signature = ownSignatureOf(p)
	self.DataHash = hashText(g.DataHash)
	self.DataSync = string(g.DataSync)
	self.Depth = count(p.Chain.Depth())
	self.Chain = chainOf(p.Chain)
	self.Clients = clientsOf(g.Peers)
	self.Active = count(len(g.Active))

	self.MemberFrom = g.MemberFrom
	self.MemberUntil = g.MemberUntil
	self.Evicted = utf8Of(g.Evicted)
	self.Converged = g.Converged
	self.Isolated = g.Isolated
	self.Disagree = namesOf(p).all(g.Disagree)

	self.Roles = g.Roles.Names()
	self.MayGrant = g.MayGrant.Names()
	self.RolesState = "synchronizing"
	if g.RolesSynchronized {
		self.RolesState = "synchronized"
	}

	self.PartialView = g.PartialView
	self.Relay = relayStatusOf(p)
	return self
}

// ownSignatureOf converts the data signature of a node that has joined a network.
func ownSignatureOf(p core.Snapshot) *adminpb.Signature {
	g := p.Gossip
	own := &adminpb.Signature{Sequence: g.Sequence, Count: g.Signature.Count}
	if g.Sequence > 0 { // the node has published a heartbeat
		own.AgeMs = millis(currentAge(p, g.Age))
	}
	if mean, ok := meanDivergence(g.Peers); ok {
		own.MeanDistance = &mean
	}
	return own
}

// currentAge advances an age from the time of the state machine's snapshot to p.Now.
func currentAge(p core.Snapshot, age time.Duration) time.Duration {
	return age + p.Now.Sub(p.Gossip.At)
}

// meanDivergence returns the mean divergence of the server-mode peers that are neither dead nor left.
func meanDivergence(peers []gossip.Peer) (mean float64, ok bool) {
	n := 0
	for _, p := range peers {
		if p.Comparable && p.Mode == pki.Server && !p.State.Fallen() {
			mean, n = mean+p.Divergence, n+1
		}
	}
	if n == 0 {
		return 0, false
	}
	return mean / float64(n), true
}

// clientsOf counts the client-mode peers that are alive.
func clientsOf(peers []gossip.Peer) (n uint32) {
	for _, p := range peers {
		if p.Mode == pki.Client && p.State == view.Alive {
			n++
		}
	}
	return n
}

func peerOf(p core.Snapshot, peer gossip.Peer, relays relayIndex) *adminpb.Peer {
	// The member record has only the epoch and the expiry of a certificate. A handshake shows more, but may be outdated.
	cert := &adminpb.Leaf{Epoch: peer.Epoch, NotAfter: peer.CertificateEnds}
	if shown, ok := p.Certificates[peer.ID]; ok && shown.Epoch >= peer.Epoch {
		cert = certificateOf(shown)
	}

	out := &adminpb.Peer{
		Id: peer.ID.String(), Name: peer.Name, Mode: peer.Mode.String(), State: peer.State.String(), Reason: peer.Reason,
		Unreachable: peer.Unreachable, Addresses: peer.Addresses, AgeMs: millis(currentAge(p, peer.Age)), DelayMs: millis(peer.Delay),
		LimitMs: millis(peer.Limit), OwnMs: millis(peer.Interval), Trusted: peer.Trusted, Witnesses: count(peer.Witnesses),
		Failures: count(peer.Failures), Suspect: peer.Suspect,
		Sequence: peer.HeartbeatSequence, Leaf: cert, Services: peer.Seeds, Serves: peer.Serves,
		Depth: count(peer.Chain.Depth()), FirstSeenMs: unixMillis(peer.FirstSeen), LastExchangeMs: unixMillis(peer.LastExchange),
		Tags: pki.TagMap(peer.Tags), Active: peer.Active, ContactSequence: peer.Sequence, Incarnation: peer.Incarnation, Chain: chainOf(peer.Chain),
	}

	out.Release = peer.Release
	out.Offers = offersOf(peer.Offers)
	out.DirectLimitMs = millis(peer.DirectLimit)
	out.Verdict = verdictOf(peer)
	out.Roles = peer.Roles.Names()
	out.MemberAddress = sockets.MemberAddress(peer.ID).String()
	out.Relays = relays.of(peer.MemberRecord)
	out.OffersRelay = peer.OffersRelay

	dials := p.Dials[peer.ID]
	out.Via = relays.via(peer.ID, dials.Via, out.Relays)
	if out.GetVia().GetId() == p.ID.String() {
		out.Via.Throttled = false // a relay does not limit its own calls
	}
	out.DialFailures = dialFailuresOf(dials.Failures)
	out.ViaReason = dials.Reason

	out.Group = peer.Path.Group
	out.Position = count(peer.Position)
	out.ShortLived = peer.ShortLived
	out.DataSync = string(peer.DataSync)

	if path := peer.Path; path.N > 0 { // the RTT has been measured
		out.LatencyMs = new(floatMillis(path.RTT))
		out.MedianMs = new(floatMillis(path.Median))
		out.P99Ms = new(floatMillis(path.P99))
	}
	if peer.Comparable {
		out.Distance = &peer.Divergence
	}
	if !peer.Chain.IsZero() {
		out.NominatedBy = peer.Chain.Nominator().String()
	}
	return out
}

func modeOf(c pki.Chain) string {
	if c.IsZero() {
		return ""
	}
	return c.Mode().String()
}

// certificateOf converts the claims of a certificate. Claims without an expiry yield only their epoch.
func certificateOf(c pki.CertificateClaims) *adminpb.Leaf {
	if c.NotAfter.IsZero() {
		return &adminpb.Leaf{Epoch: c.Epoch}
	}
	return &adminpb.Leaf{
		Epoch: c.Epoch, NotBefore: c.NotBefore.Unix(), NotAfter: c.NotAfter.Unix(), Fingerprint: c.Fingerprint(),
	}
}

// chainOf converts a chain and reverses it, so that it leads from the subject to the founder.
func chainOf(c pki.Chain) []*adminpb.ChainLink {
	links := c.Links()
	slices.Reverse(links)
	out := make([]*adminpb.ChainLink, len(links))
	for i, a := range links {
		out[i] = &adminpb.ChainLink{
			Subject: a.Subject.ID().String(), Nominator: a.Nominator.ID().String(), Mode: a.Mode.String(),
			Depth: uint32(a.Depth), IssuedAt: a.IssuedAt, MayNominate: a.MayNominate,
		}
		out[i].TokenId = textOf(a.Token)
	}
	return out
}
