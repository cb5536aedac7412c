package access

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

// delegation returns a world in which ops may grant web and db, and has given web to host.
func delegation(t *testing.T) (w *world, root, ops, host *member) {
	w, root = newWorld(t)
	ops = w.admit(root, "ops", token1)
	host = w.admit(ops, "host", token2)
	w.setRoles(root, ops, holds(""), mayGrant("web db"))
	w.setRoles(ops, host, holds("web"), mayGrant(""))
	return w, root, ops, host
}

// narrow sets the roles that subject may grant, and leaves the roles that it holds unchanged.
func (w *world) narrow(signer, subject *member, grantable mayGrant) {
	w.t.Helper()
	testutil.Must(w.trySetRoles(signer, RoleRequest{Peer: subject.ID(), KeepRoles: true, MayGrant: named(string(grantable))}))
}

// wantWarning checks that a warning of the plan contains want.
func (w *world) wantWarning(plan Plan, want string) {
	w.t.Helper()
	if !strings.Contains(fmt.Sprint(plan.Warnings), want) {
		w.t.Errorf("the warnings are %q, want %q", plan.Warnings, want)
	}
}

// A role that a member has given itself lasts only while the member may grant it, whatever happened before. Here, host
// has web from ops and gives itself db.
func TestNarrowingRemovesSelfGrantedRoles(t *testing.T) {
	for name, prepare := range map[string]func(w *world, root, ops, host *member){
		"at once":            func(*world, *member, *member, *member) {},
		"after widening":     func(w *world, root, _, host *member) { w.narrow(root, host, mayGrant("db cache")) },
		"after it was kept":  func(w *world, root, ops, _ *member) { w.do(root, evictKeepingOthers(ops)) },
		"after its ancestor": func(w *world, root, ops, _ *member) { w.narrow(root, ops, mayGrant("web db cache")) },
	} {
		w, root, ops, host := delegation(t)
		w.narrow(ops, host, mayGrant("db"))
		w.setRoles(host, host, holds("web db"), mayGrant(""))
		prepare(w, root, ops, host)
		w.wantRoles("before it is narrowed "+name, host, "web db")
		w.narrow(root, host, mayGrant(""))
		w.wantRoles("narrowed "+name, host, "web")
		w.narrow(root, host, mayGrant("db"))
		w.wantRoles("widened again "+name, host, "web db")
	}

	// The same holds for a root, which only the founder key can narrow.
	w, root := newWorld(t)
	w.setRoles(root, root, holds("web db"), mayGrant(""))
	w.narrow(founderKey, root, mayGrant("web"))
	w.wantRoles("narrowed by the founder key", root, "web")
}

// Taking the right to grant from a token does not affect ops, which joined with that token but has a grant of its own.
// The plan warns of that.
func TestNarrowingATokenWarnsOfUnaffectedMembers(t *testing.T) {
	w, root, ops, _ := delegation(t)
	token, _ := ops.chain.Token(1)
	w.wantWarning(testutil.Must(w.trySetRoles(root, RoleRequest{Token: token.String(), KeepRoles: true})), "may grant db,web")
}

// Provisioning sets the roles that a member already has from its token, which must not count as a change.
func TestSettingTheRolesOfTheTokenRepeats(t *testing.T) {
	for roles, want := range map[string]bool{"web": true, "web db": false, "": false} {
		w, root := newWorld(t)
		host := w.admit(root, "host", token1)
		token, _ := host.chain.Token(1)
		w.grant(root, pki.Grant{Token: token, Roles: named("web")})
		w.wantRoles("at first", host, "web")

		if plan := testutil.Must(w.trySetRoles(root, RoleRequest{Peer: host.ID(), Roles: named(roles)})); plan.Repeats != want {
			t.Errorf("the roles %q: got Repeats %t, want %t", roles, plan.Repeats, want)
		}
	}
}

// A node that was restored from a backup does not know all grants. Its removal must override them nevertheless.
func TestRemovalOverridesForgottenGrants(t *testing.T) {
	w, root := newWorld(t)
	// host joins twice. Both admissions get the role web after the backup is made.
	earlier := *w.admit(root, "host", token1)
	host := w.admit(root, "host", token2)
	w.setRoles(root, host, holds(""), mayGrant(""))
	backup := w.Granted
	w.setRoles(root, host, holds("web"), mayGrant(""))
	w.grant(root, pki.Grant{Chain: earlier.chain.Hash(), Roles: named("web")})
	atPeers := w.Granted

	// The restored node plans the removal of all roles, and sees none to remove.
	w.Granted = backup
	plan := testutil.Must(w.trySetRoles(root, RoleRequest{Peer: host.ID()}))
	if !plan.Repeats {
		t.Error("plan.Repeats is false, want true for a removal of nothing")
	}

	// The peers hold the forgotten grants, and receive the removal.
	w.Granted = atPeers
	w.grant(root, plan.Unsigned()...)
	w.wantRoles("after the grants are merged", host, "")
	w.wantRoles("with its earlier admission", &earlier, "")
}

// A removal that appears to change nothing is refused on a node that is cut off. If only the ancestor is down, it
// succeeds with a warning.
func TestNoOpRemovalWhileAncestorIsUnreachable(t *testing.T) {
	w, root, ops, host := delegation(t)
	w.Silent = []pki.ID{root.ID(), host.ID()}
	w.setRoles(ops, host, holds(""), mayGrant("")) // succeeds, because host still has a role to remove
	if _, err := w.trySetRoles(ops, RoleRequest{Peer: host.ID()}); !errors.Is(err, ErrNotAbove) {
		t.Errorf("removal on a node that is cut off: got %v, want ErrNotAbove", err)
	}

	// Now host answers, and only the root is down.
	w.Silent = nil
	w.stop(root, 0)
	w.wantWarning(testutil.Must(w.trySetRoles(ops, RoleRequest{Peer: host.ID()})), "cannot reach root")
}

// A member that is reinstated without the signer of its grant returns without its roles. The warning names the command
// that restores them. Reinstating the signer itself needs no warning.
func TestVouchSaysHowToRestoreRoles(t *testing.T) {
	w, root, ops, host := delegation(t)
	token := w.standing(ops)
	pod := w.pod(token, "pod")
	w.grant(ops, pki.Grant{Token: token.ID(), Roles: named("db")})
	w.do(root, evict(ops))
	w.wantWarning(w.do(root, vouchFor(host)), fmt.Sprintf("g2g roles set %s web", host.ID()))
	w.wantWarning(w.do(root, vouchFor(pod)), fmt.Sprintf("g2g roles set --token %s db", token.ID()))
	w.wantRoles("while its signer is evicted", host, "")
	testutil.Must(w.trySetRoles(root, RoleRequest{Token: token.ID().String(), Roles: named("db")}))
	w.wantRoles("after that command", pod, "db")
	if plan := w.do(root, vouchFor(ops)); len(plan.Warnings) > 0 {
		t.Errorf("no role is lost, but the warnings are %q", plan.Warnings)
	}
}

// A grant that ops signs while it is evicted gives no role, however its subject is reinstated.
func TestReinstatementGivesNoRoleSignedWhileEvicted(t *testing.T) {
	for name, request := range map[string]func(ops, host *member) Request{
		"vouch for the member": func(_, host *member) Request { return vouchFor(host) },
		"vouch for the signer": func(ops, _ *member) Request { return vouchFor(ops) },
		"keep and reinstate":   func(ops, _ *member) Request { return Request{Peer: ops.ID(), KeepOthers: true, Reinstate: true} },
	} {
		w, root, ops, host := delegation(t)
		w.do(root, evict(ops))
		w.Now = w.Now.Add(time.Hour)
		w.grant(ops, pki.Grant{Chain: host.chain.Hash(), Roles: named("db")})
		w.wantWarning(w.do(root, request(ops, host)), "host has a grant that its signer made while evicted, and returns with no roles")
		w.wantRoles(name, host, "")
	}

	// The same holds for a grant that an evicted member gives itself. It keeps only the role web from ops.
	w, root, ops, host := delegation(t)
	w.narrow(ops, host, mayGrant("db"))
	w.do(root, evict(host))
	w.grant(host, pki.Grant{Chain: host.chain.Hash(), Roles: named("db")})
	w.do(root, vouchFor(host))
	w.wantRoles("a signer without descendants", host, "web")
}
