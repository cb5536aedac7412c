package integration

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/access"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/instance"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/members"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// An operatorAt runs commands on a node. If founder is set, it signs with that key as g2g does.
type operatorAt struct {
	*testNode
	founder *pki.Identity
}

// signGrants signs the grants with the founder key, and returns them encoded.
func (o operatorAt) signGrants(grants ...pki.Grant) [][]byte {
	return lists.Map(grants, func(g pki.Grant) []byte {
		return testutil.Must(g.Sign(o.founder, o.genesis().Network())).AppendBinary(nil)
	})
}

// signRevocations signs the revocation records with the founder key, and returns them encoded.
func (o operatorAt) signRevocations(list ...pki.Revocation) [][]byte {
	return lists.Map(list, func(r pki.Revocation) []byte {
		return testutil.Must(r.Sign(o.founder, o.genesis().Network())).AppendBinary(nil)
	})
}

// rule plans and applies an eviction or a vouch, and returns the plan.
func (o operatorAt) rule(ctx context.Context, req members.RevocationRequest) (members.RevocationResult, error) {
	req.Founder = o.founder != nil
	plan, err := o.parts.Evictor.ApplyRevocation(ctx, req)
	if err == nil && req.Founder && !req.DryRun && len(plan.Revocations) > 0 {
		req.Signed, req.SignedGrants = o.signRevocations(plan.Revocations...), o.signGrants(plan.Unsigned()...)
		_, err = o.parts.Evictor.ApplyRevocation(ctx, req)
	}
	return plan, err
}

// changeRoles plans and applies a change of roles, and returns the plan.
func (o operatorAt) changeRoles(req access.RoleRequest) (members.RevocationResult, error) {
	req.Founder = o.founder != nil
	plan, err := o.parts.Evictor.SetRoles(context.Background(), members.RolesRequest{RoleRequest: req})
	if err == nil && req.Founder {
		_, err = o.parts.Evictor.SetRoles(context.Background(), members.RolesRequest{Signed: o.signGrants(plan.Unsigned()...)})
	}
	return plan, err
}

// smallTable is a capacity for the tables of grants and revocation records that a test can fill.
const smallTable = 16

func withSmallTables(tn *testNode) {
	tn.editOptions = func(o *instance.Options) { o.TableLimit = smallTable }
}

// fillTables signs grants and revocation records about unknown subjects until each of the two tables holds total records.
func (tn *testNode) fillTables(total int) {
	testutil.NoError(tn.nw.t, tn.parts.Loop.Durably(context.Background(), tn.parts.Loop.Do, func(now time.Time, machine *gossip.Machine) (err error) {
		for i := len(machine.Roles().All()); i < total; i++ {
			err = errors.Join(err, machine.SignGrants(now, pki.Grant{Token: pki.TokenID{2, byte(i)}, Version: 1}))
		}
		for i := len(machine.Facts(now, nil).Existing); i < total; i++ {
			r := pki.Revocation{Node: pki.ID{2, byte(i)}, Version: 1}
			err = errors.Join(err, machine.ApplyRevocation(now, testutil.Must(r.Sign(tn.parts.Self.Identity, tn.genesis().Network()))))
		}
		return err
	}))
	tn.nw.advance(10 * time.Second)
}

// A member has filled the tables of grants and revocation records. Evicting that member while keeping its descendants
// needs new records in both tables. They must displace only the records that it has signed, so other evictions and roles
// stay in effect.
func TestSignerThatFilledTheTablesCanBeRetired(t *testing.T) {
	testenv.Medium(t)
	for _, withKey := range []bool{false, true} {
		t.Run(fmt.Sprint("founder key ", withKey), func(t *testing.T) {
			runNetwork(t, time.Millisecond, func(nw *testNetwork) {
				web := roleSet("web")
				nodes := []*testNode{nw.startFounder(withSmallTables)}
				admit := func(issuer *testNode) *testNode {
					token := issuer.newToken(node.NominateRequest{Roles: web, MayGrant: web})
					nodes = append(nodes, testutil.Must(nw.joinWithToken(len(nodes), token.Reveal(), issuer, withSmallTables)))
					nw.advance(3 * time.Second)
					return nodes[len(nodes)-1]
				}
				root := operatorAt{testNode: nodes[0]}
				if withKey {
					root.founder = root.founderKey()
				}
				// One branch leads from the root through ops to app. Another leads through one more member to deep and
				// its laptop.
				ops, deep := admit(root.testNode), admit(admit(root.testNode))
				app, laptop := admit(ops), admit(deep)
				deep.evictAndWait(laptop, root.testNode)
				ops.fillTables(smallTable)

				evict := func(tn *testNode) error {
					_, err := root.rule(nw.t.Context(), members.RevocationRequest{RevocationRequest: gossip.RevocationRequest{Peer: tn.ID(), KeepOthers: true, Force: true}})
					return err
				}
				if err := evict(app); !errors.Is(err, records.ErrFull) {
					t.Errorf("evict at a full table: got %v, want ErrFull", err)
				}
				planned := operatorAt{root.testNode, root.founderKey()}.signRevocations(pki.Revocation{Node: app.ID(), Out: true, Version: 1})
				if _, err := root.parts.Evictor.ApplyRevocation(nw.t.Context(), members.RevocationRequest{Signed: planned}); !errors.Is(err, records.ErrFull) {
					t.Errorf("a record that was planned before the table filled up: got %v, want ErrFull", err)
				}

				// Evicting the signer succeeds, and frees enough capacity for a new token with a role.
				testutil.NoError(t, evict(ops))
				root.roleToken("web", time.Hour)
				nw.advance(30 * time.Second)
				laptop.expectRefusedBy("evicted by", root.testNode, app, deep)
				for _, tn := range []*testNode{root.testNode, app, deep} {
					if tn.parts.Self.RolesOf(app.parts.Self.Member().Chain()) != web || tn.parts.Self.RolesOf(deep.parts.Self.Member().Chain()) != web {
						t.Errorf("%s sees a member without its role", tn.name)
					}
				}
				stopAll(nodes)
			})
		})
	}
}

// Once the tables are seven-eighths full, tokens that need a record are refused, although the tables still have space.
func TestTokensLeaveHeadroom(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		tn := nw.startFounder(withSmallTables)
		defer tn.stop()
		tn.fillTables(smallTable * 7 / 8)
		before := len(tn.gossipSnapshot().Nominations)
		operator := operatorAt{tn, tn.founderKey()}
		token, record, err := pki.NewStanding(rand.Reader, operator.founder, pki.Chain{}, tn.genesis().Network(), pki.Server,
			time.Now(), time.Hour, "", nil)
		testutil.NoError(t, err)
		grant := pki.Grant{Token: token.ID(), Version: 1, Until: token.Ends(), Roles: roleSet("web")}

		// Request a token with roles and a standing token, first from the node and then, in reverse order, with the
		// founder key.
		var errs [4]error
		_, _, errs[0] = tn.Nominate(nw.t.Context(), node.NominateRequest{Roles: grant.Roles})
		_, _, errs[1] = tn.Nominate(nw.t.Context(), node.NominateRequest{Standing: true})
		_, errs[2] = tn.parts.Evictor.ApplyRevocation(nw.t.Context(), members.RevocationRequest{Signed: operator.signRevocations(record)})
		_, errs[3] = tn.parts.Evictor.SetRoles(nw.t.Context(), members.RolesRequest{Signed: operator.signGrants(grant)})
		for i, err := range errs {
			if !errors.Is(err, records.ErrFull) {
				t.Errorf("request %d: got %v, want ErrFull", i, err)
			}
		}
		if len(tn.gossipSnapshot().Nominations) != before {
			t.Error("a refused token is listed")
		}
	})
}

// A month after three tokens with a role have expired, only the grant of the one token that was used remains, and its
// member keeps the role.
func TestOnlyAUsedTokenKeepsItsGrant(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		root, web := nw.startFounder(), roleSet("web")
		// Nobody uses the first two tokens.
		root.newToken(node.NominateRequest{Roles: web})
		root.roleToken("web", time.Hour)
		app := testutil.Must(nw.joinWithToken(1, root.newToken(node.NominateRequest{Roles: web}).Reveal(), root))
		root.crash()
		chain := app.parts.Self.Member().Chain()
		app.stop()
		nw.advance(31 * 24 * time.Hour)
		root.start()
		defer root.stop()
		nw.advance(2 * time.Minute)
		testutil.NoError(t, root.parts.Loop.Do(nw.t.Context(), func(_ time.Time, machine *gossip.Machine) {
			if set := machine.Roles(); len(set.All()) != 1 || set.Of(chain).Roles != web {
				t.Errorf("%d grants remain, and the member holds %q; want 1 grant and web", len(set.All()), set.Of(chain).Roles)
			}
		}))
	})
}
