package integration

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/access"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/members"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

// A modelRemoval is a way to take the role from members that hold it.
type modelRemoval struct {
	victims []*removalMember // the first is the one that the command names
	apply   func()           // runs the command on the first member, and records the operator's intent
	evicts  bool
	alone   bool // apply takes several steps, so the removal is not combined with a fault
}

// modelRemovals maps each kind of removal to a function that gives its victims the role and returns the removal. The
// result is zero if the network is too small.
var modelRemovals = map[string]func(*removalModel) modelRemoval{
	"remove the role": func(m *removalModel) modelRemoval {
		x := m.give(m.pick(m.isOrdinary))
		return modelRemoval{victims: []*removalMember{x}, apply: func() { m.setRole(m.first, x, false) }}
	},
	"evict": func(m *removalModel) modelRemoval { return m.eviction(m.pick(m.isOrdinary, m.pod)) },
	"evict a server": func(m *removalModel) modelRemoval {
		return m.eviction(m.pick((*removalMember).isServer, m.first, m.delegate))
	},
	"switch tokens": func(m *removalModel) modelRemoval {
		return modelRemoval{victims: []*removalMember{m.give(m.pod)}, apply: m.switchToken, alone: true}
	},
	"remove a forgotten grant": func(m *removalModel) modelRemoval {
		x := m.give(m.pick(m.isOrdinary))
		return modelRemoval{victims: []*removalMember{x}, apply: func() { m.removeForgotten(x) }, alone: true}
	},
	"narrow": withDelegate(func(m *removalModel) modelRemoval {
		return modelRemoval{victims: []*removalMember{m.delegate, m.child}, apply: func() {
			testutil.NoError(m.t, m.changeRoles(m.first, access.RoleRequest{Peer: m.delegate.id, KeepRoles: true, MayGrant: roleSet("other")}))
			m.delegate.granted, m.child.granted = false, false
		}}
	}),
	"evict with descendants": withDelegate(func(m *removalModel) modelRemoval {
		return modelRemoval{victims: []*removalMember{m.delegate, m.child}, apply: func() { m.evict(m.delegate, m.child) }, evicts: true}
	}),
	"evict and keep others": withDelegate(func(m *removalModel) modelRemoval {
		return modelRemoval{victims: []*removalMember{m.delegate}, evicts: true, apply: func() {
			m.rule(gossip.RevocationRequest{Peer: m.delegate.id, KeepOthers: true, Force: true})
			m.delegate.evicted = true
		}}
	}),
	"evict and vouch": withDelegate(func(m *removalModel) modelRemoval {
		return modelRemoval{victims: []*removalMember{m.delegate}, apply: m.evictAndVouch, alone: true}
	}),
	"remove an unseen grant": withDelegate(func(m *removalModel) modelRemoval {
		return modelRemoval{victims: []*removalMember{m.child}, apply: m.removeUnseen, alone: true}
	}),
}

// randomKey returns a random key of the map. It sorts the keys, so that the same seed always gives the same key.
func randomKey[V any](random *rand.Rand, from map[string]V) string {
	return slices.Sorted(maps.Keys(from))[random.IntN(len(from))]
}

// isOrdinary reports whether x gets its role from the first member.
func (m *removalModel) isOrdinary(x *removalMember) bool {
	return x != m.first && x != m.delegate && x != m.child
}

// withDelegate wraps a removal that needs the delegate. Before the removal is built, the delegate grants the role to
// itself and to a new child. The result is zero if the network has no delegate.
func withDelegate(removal func(*removalModel) modelRemoval) func(*removalModel) modelRemoval {
	return func(m *removalModel) modelRemoval {
		if m.delegate == nil {
			return modelRemoval{}
		}
		// Replace the child of an earlier step, because the first member may have granted it the role since.
		if m.child != nil {
			m.child.stop()
			m.members = slices.DeleteFunc(m.members, func(x *removalMember) bool { return x == m.child })
		}
		m.reinstate(m.delegate)
		testutil.NoError(m.t, m.changeRoles(m.first, access.RoleRequest{Peer: m.delegate.id, KeepRoles: true, MayGrant: modelRole}))
		// The right to grant the role also revives the grant that the delegate gave itself in an earlier step.
		m.delegate.granted = m.child != nil
		m.converge()
		m.setRole(m.delegate, m.delegate, true)
		m.child = m.admit("child", m.delegate, node.NominateRequest{Mode: pki.Client, Roles: modelRole})
		return removal(m)
	}
}

// changeRoles runs a request to change roles on operator, and adds its result to the trace. The faults can leave
// no server to confirm a removal, which must apply all the same.
func (m *removalModel) changeRoles(operator *removalMember, req access.RoleRequest) error {
	done, err := operator.parts.Evictor.SetRoles(m.t.Context(), members.RolesRequest{RoleRequest: req})
	m.note("%s sets the roles of %s%s to %q unless %t, may grant %q: %v", operator, done.Name, req.Token, req.Roles, req.KeepRoles, req.MayGrant, err)
	return unlessApplied(err)
}

// setRole has operator grant or remove the role of x, and records that intent.
func (m *removalModel) setRole(operator, x *removalMember, granted bool) {
	req := access.RoleRequest{Peer: x.id, KeepMayGrant: granted}
	// A member that joined with a standing token has the roles of that token.
	if token, pod := x.chain.StandingToken(); pod {
		req.Peer, req.Token = pki.ID{}, token.String()
	}
	x.granted = granted
	if granted {
		req.Roles = modelRole
	}
	testutil.NoError(m.t, m.changeRoles(operator, req))
}

// rule evicts or vouches on the first member.
func (m *removalModel) rule(req gossip.RevocationRequest) members.RevocationResult {
	done, err := m.first.parts.Evictor.ApplyRevocation(m.t.Context(), members.RevocationRequest{RevocationRequest: req})
	m.note("%s is evicted: %t", done.Name, !req.Vouch)
	testutil.NoError(m.t, unlessApplied(err))
	return done
}

// reinstate vouches for x if it is evicted, and returns the command's warnings.
func (m *removalModel) reinstate(x *removalMember) (warnings []string) {
	if !x.evicted {
		return nil
	}
	x.evicted = false
	return m.rule(gossip.RevocationRequest{Peer: x.id, Vouch: true}).Warnings
}

// give reinstates x if it is evicted, grants it the role if it lacks it, and returns x. A member that had the role when
// it was evicted gets no new grant, because the vouch alone must restore the role.
func (m *removalModel) give(x *removalMember) *removalMember {
	m.reinstate(x)
	if !x.granted || x == m.first {
		m.setRole(m.first, x, true)
	}
	return x
}

// evict evicts members[0], and records that all of members are evicted. The others must be descendants of members[0].
func (m *removalModel) evict(members ...*removalMember) {
	m.rule(gossip.RevocationRequest{Peer: members[0].id})
	for _, x := range members {
		x.evicted = true
	}
}

// eviction gives x the role, and returns the removal that evicts it. The result is zero if x is nil.
func (m *removalModel) eviction(x *removalMember) modelRemoval {
	if x == nil {
		return modelRemoval{}
	}
	return modelRemoval{victims: []*removalMember{m.give(x)}, apply: func() { m.evict(x) }, evicts: true}
}

// switchToken has the pod load a standing token without the role.
func (m *removalModel) switchToken() {
	token := m.first.newToken(podToken(pki.Roles{}))
	m.advance(5 * time.Second) // so that no new record makes the providers check their sessions after the switch
	testutil.NoError(m.t, m.pod.parts.Enroller.UseToken(m.t.Context(), token.Reveal(), ""))
	m.pod.chain, m.pod.granted = m.pod.parts.Self.Member().Chain(), false
}

// evictAndVouch evicts the delegate with its child, and then reinstates only the child. The operator expects the child to
// have its role, and grants it again only if a warning of the vouch suggests that command.
func (m *removalModel) evictAndVouch() {
	m.evict(m.delegate, m.child)
	m.converge()
	warnings := fmt.Sprint(m.reinstate(m.child))
	if strings.Contains(warnings, fmt.Sprintf("g2g roles set %s %s", m.child.id, modelRole)) {
		m.setRole(m.first, m.child, true)
	}
}

// removeForgotten has the first member remove the role of x, after a restore has made the first member forget that it
// granted the role.
func (m *removalModel) removeForgotten(x *removalMember) {
	// The backup is taken while x lacks the role.
	m.setRole(m.first, x, false)
	archive := m.first.onlineBackup()
	m.give(x)
	m.converge()

	// The restored member is cut off, so it cannot fetch its later grant from a peer.
	m.first.crash()
	m.isolate(m.first)
	m.first.restore(archive)
	m.first.start()
	m.setRole(m.first, x, false)
}

// removeUnseen has the delegate remove the role of its child, while the delegate has missed a grant of the first member
// that takes precedence over its own. The command must either take effect or fail with ErrNotAbove.
func (m *removalModel) removeUnseen() {
	m.setRole(m.delegate, m.child, false)
	m.converge()
	m.isolate(m.delegate)
	m.give(m.child)
	m.advance(time.Duration(m.random.IntN(3)) * 10 * time.Second)
	err := m.changeRoles(m.delegate, access.RoleRequest{Peer: m.child.id})
	m.child.granted = errors.Is(err, gossip.ErrNotAbove)
	if !m.child.granted {
		testutil.NoError(m.t, err)
	}
}
