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
	ops = w.admit(root, "ops", 1)
	host = w.admit(ops, "host", 2)
	w.setRoles(root, ops, "", "web db")
	w.setRoles(ops, host, "web", "")
	return w, root, ops, host
}

// narrow sets the roles that subject may grant, and leaves the roles that it holds unchanged.
func (w *world) narrow(signer, subject *member, mayGrant string) {
	w.t.Helper()
	testutil.Must(w.trySetRoles(signer, RoleRequest{Peer: subject.ID(), KeepRoles: true, MayGrant: named(mayGrant)}))
}

// wantWarning checks that a warning of the plan contains want.
func (w *world) wantWarning(plan Plan, want string) {
	w.t.Helper()
	if !strings.Contains(fmt.Sprint(plan.Warnings), want) {
		w.t.Errorf("the warnings are %q, want %q", plan.Warnings, want)
	}
}

func TestNarrowingRemovesSelfGrantedRoles(t *testing.T) {
	for name, before := range map[string]func(w *world, root, ops, host *member){
		"at once":            func(*world, *member, *member, *member) {},
		"after widening":     func(w *world, root, _, host *member) { w.narrow(root, host, "db cache") },
		"after it was kept":  func(w *world, root, ops, _ *member) { w.do(root, Request{Peer: ops.ID(), KeepOthers: true}) },
		"after its ancestor": func(w *world, root, ops, _ *member) { w.narrow(root, ops, "web db cache") },
	} {
		w, root, ops, host := delegation(t)
		w.narrow(ops, host, "db")
		w.setRoles(host, host, "web db", "")
		before(w, root, ops, host)
		w.wantRoles("before it is narrowed "+name, host, "web db")
		w.narrow(root, host, "")
		w.wantRoles("narrowed "+name, host, "web")
		w.narrow(root, host, "db")
		w.wantRoles("widened again "+name, host, "web db")
	}
	w, root := newWorld(t)
	w.setRoles(root, root, "web db", "")
	w.narrow(nil, root, "web")
	w.wantRoles("narrowed by the founder key", root, "web")
}

func TestNarrowingATokenWarnsOfUnaffectedMembers(t *testing.T) {
	w, root, ops, _ := delegation(t)
	token, _ := ops.chain.Token(1)
	w.wantWarning(testutil.Must(w.trySetRoles(root, RoleRequest{Token: token.String(), KeepRoles: true})), "may grant db,web")
}

// A node that was restored from a backup does not know all grants. Its removal must override them nevertheless.
func TestRemovalOverridesForgottenGrants(t *testing.T) {
	w, root := newWorld(t)
	earlier := *w.admit(root, "host", 1)
	host := w.admit(root, "host", 2)
	w.setRoles(root, host, "", "")
	backup := w.Granted
	w.setRoles(root, host, "web", "")
	w.grant(root, pki.Grant{Chain: earlier.chain.Hash(), Roles: named("web")})
	atPeers := w.Granted

	w.Granted = backup
	plan := testutil.Must(w.trySetRoles(root, RoleRequest{Peer: host.ID()}))
	if !plan.Repeats {
		t.Error("plan.Repeats is false, want true for a removal of nothing")
	}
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
	w.setRoles(ops, host, "", "") // it has something to remove
	if _, err := w.trySetRoles(ops, RoleRequest{Peer: host.ID()}); !errors.Is(err, ErrNotAbove) {
		t.Errorf("removal on a node that is cut off: got %v, want ErrNotAbove", err)
	}
	w.Silent = nil
	w.stop(root, 0)
	w.wantWarning(testutil.Must(w.trySetRoles(ops, RoleRequest{Peer: host.ID()})), "cannot reach root")
}

func TestVouchSaysHowToRestoreRoles(t *testing.T) {
	w, root, ops, host := delegation(t)
	token := w.standing(ops)
	pod := w.pod(token, "pod")
	w.grant(ops, pki.Grant{Token: token.ID(), Roles: named("db")})
	w.do(root, Request{Peer: ops.ID()})
	w.wantWarning(w.do(root, Request{Peer: host.ID(), Vouch: true}), fmt.Sprintf("g2g roles set %s web", host.ID()))
	w.wantWarning(w.do(root, Request{Peer: pod.ID(), Vouch: true}), fmt.Sprintf("g2g roles set --token %s db", token.ID()))
	w.wantRoles("while its signer is evicted", host, "")
	testutil.Must(w.trySetRoles(root, RoleRequest{Token: token.ID().String(), Roles: named("db")}))
	w.wantRoles("after that command", pod, "db")
	if plan := w.do(root, Request{Peer: ops.ID(), Vouch: true}); len(plan.Warnings) > 0 {
		t.Errorf("no role is lost, but the warnings are %q", plan.Warnings)
	}
}

func TestReinstatementGivesNoRoleSignedWhileEvicted(t *testing.T) {
	for name, request := range map[string]func(ops, host *member) Request{
		"vouch for the member": func(_, host *member) Request { return Request{Peer: host.ID(), Vouch: true} },
		"vouch for the signer": func(ops, _ *member) Request { return Request{Peer: ops.ID(), Vouch: true} },
		"keep and reinstate":   func(ops, _ *member) Request { return Request{Peer: ops.ID(), KeepOthers: true, Reinstate: true} },
	} {
		w, root, ops, host := delegation(t)
		w.do(root, Request{Peer: ops.ID()})
		w.Now = w.Now.Add(time.Hour)
		w.grant(ops, pki.Grant{Chain: host.chain.Hash(), Roles: named("db")})
		w.wantWarning(w.do(root, request(ops, host)), "host has a grant that its signer made while evicted, and returns with no roles")
		w.wantRoles(name, host, "")
	}
	w, root, ops, host := delegation(t)
	w.narrow(ops, host, "db")
	w.do(root, Request{Peer: host.ID()})
	w.grant(host, pki.Grant{Chain: host.chain.Hash(), Roles: named("db")})
	w.do(root, Request{Peer: host.ID(), Vouch: true})
	w.wantRoles("a signer without descendants", host, "web")
}
