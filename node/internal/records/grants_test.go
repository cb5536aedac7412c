package records

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

var (
	grantNow     = time.Unix(1_800_000_000, 0)
	grantFounder = testutil.Identity("founder")
	grantGenesis = testutil.Must(pki.Found(bytes.NewReader(make([]byte, 16)), grantFounder, "test", grantNow))
	web          = testutil.Must(pki.NewRoles("web"))
)

// A grantMember is the founder key if its chain is zero.
type grantMember struct {
	*pki.Identity
	chain pki.Chain
}

func (m grantMember) admit(name string) grantMember {
	id := testutil.Identity(name)
	if m.chain.IsZero() {
		return grantMember{id, testutil.Must(pki.AdmitRoot(grantFounder, grantGenesis, id.Key(), grantNow))}
	}
	return grantMember{id, testutil.Must(m.chain.Admit(m.Identity, id.Key(), pki.Nomination{Mode: pki.Server, MayNominate: true}, grantNow))}
}

// lineage returns the founder key and four members, each admitted by the one before.
func lineage() []grantMember {
	members := []grantMember{{Identity: grantFounder}}
	for i := range 4 {
		members = append(members, members[i].admit(fmt.Sprint("n", i)))
	}
	return members
}

var serial uint64

// grants returns a grant by m about subject. It has no signature, because the table does not read one.
func (m grantMember) grants(subject grantMember, version uint64, r HeldRoles) SignedGrant {
	serial++
	return SignedGrant{
		Grant:       pki.Grant{Signer: m.Key(), Chain: subject.chain.Hash(), Version: version, Roles: r.Roles, MayGrant: r.MayGrant},
		SignerChain: m.chain, hash: serial,
	}
}

// floods returns n grants by m for unknown tokens.
func (m grantMember) floods(n int) (list []SignedGrant) {
	for i := range n {
		g := m.grants(grantMember{}, 1, HeldRoles{})
		g.Token = pki.TokenID{1, byte(i), byte(i >> 8)}
		list = append(list, g)
	}
	return list
}

func grantsWith(list ...SignedGrant) *GrantTable {
	return NewGrantTable(pki.Key{}, NewRevocationTable(pki.Key{}, nil), list)
}

// randomGrants returns n grants about the role web, each signed by its subject or by one of the subject's ancestors.
func randomGrants(random *rand.Rand, members []grantMember, n int) (list []SignedGrant) {
	for range n {
		subject := 1 + random.IntN(len(members)-1)
		r := []HeldRoles{{}, {Roles: web}, {MayGrant: web}, {web, web}}[random.IntN(4)]
		list = append(list, members[random.IntN(subject+1)].grants(members[subject], 1+random.Uint64N(3), r))
	}
	return list
}

// The order of arrival does not matter, so a replayed grant changes nothing. An empty grant is kept, so that a replay
// cannot bring back the role that it removed.
func TestGrantTablesConverge(t *testing.T) {
	members := lineage()
	for seed := range uint64(50) {
		random := rand.New(rand.NewPCG(seed, 1))
		list, other := randomGrants(random, members, 30), grantsWith()
		want := grantsWith(list...)
		for _, i := range random.Perm(len(list)) {
			other.Take(grantNow, list[i:i+1], false)
		}
		if taken := other.Take(grantNow, list, true); other.Hash() != want.Hash() || len(taken) > 0 {
			t.Fatalf("seed %d: the tables differ, or %d grants were taken again", seed, len(taken))
		}
	}
}

// Whichever signer overflows the table, no member gains a role: not when its grants are dropped, not
// when some of them arrive again, and not after a restart.
func TestFullTableGivesNoRole(t *testing.T) {
	members := lineage()
	floods := make([][]SignedGrant, len(members))
	for i, m := range members {
		floods[i] = m.floods(MaxGrants)
	}
	for seed := range uint64(40) {
		random := rand.New(rand.NewPCG(seed, 2))
		list := randomGrants(random, members, 12)
		flooder := 1 + random.IntN(3)
		if seed == 0 { // the flooder has removed a role that a lower signer gave
			flooder, list = 2, []SignedGrant{
				members[1].grants(members[3], 1, HeldRoles{MayGrant: web}), members[2].grants(members[4], 1, HeldRoles{}),
				members[3].grants(members[4], 1, HeldRoles{Roles: web}),
			}
		}
		table := grantsWith(list...)
		before := table.Set()
		table.Take(grantNow, floods[flooder], false)
		for _, stage := range []string{"dropped", "pushed again", "restarted"} {
			for i, m := range members[1:] {
				was, is := before.Of(m.chain), table.Set().Of(m.chain)
				// Nobody gains a role, the flooder's ancestors lose none, and the table stays within its limit.
				if is.Intersect(was) != is || i+1 < flooder && is != was || len(table.entries) > MaxGrants {
					t.Fatalf("seed %d, %s: member %d has %+v instead of %+v, with %d grants", seed, stage, i+1, is, was, len(table.entries))
				}
			}
			table.Take(grantNow, list[random.IntN(len(list)):], false)
			if stage == "pushed again" { // the other signers fit again
				table.Take(grantNow, slices.DeleteFunc(slices.Clone(list), func(s SignedGrant) bool { return s.Signer == members[flooder].Key() }), true)
				table = grantsWith(table.All()...)
			}
		}
	}
}

// A full table drops a signer that may grant nothing before any that has authority. A complete pull brings the dropped
// signer back.
func TestFullTableDropsSignersWithoutAuthorityFirst(t *testing.T) {
	m := lineage()
	rogue := m[1].admit("rogue")
	table := grantsWith(m[1].grants(m[3], 1, HeldRoles{MayGrant: web}), m[3].grants(m[4], 1, HeldRoles{Roles: web}))
	table.Take(grantNow, rogue.floods(MaxGrants-2), false) // the table is now exactly full
	if more := m[1].floods(MaxGrants); !table.Fits(grantNow, more[:MaxGrants-2]) || table.Fits(grantNow, more[:MaxGrants-1]) || table.Fits(grantNow, more) {
		t.Error("a command must displace the signer without authority, and no other")
	}

	// One more grant overflows the table, which drops all grants of rogue.
	table.Take(grantNow, m[3].floods(1), false)
	if table.Set().Of(m[4].chain).Roles != web || len(table.entries) != 3 {
		t.Errorf("%d grants are left, want 3, including the role of the last member", len(table.entries))
	}
	table.Take(grantNow, rogue.floods(1), true)
	if len(table.dropped) > 0 {
		t.Error("the signer is still marked as dropped after a complete pull")
	}
}

// The node's own grants fill the table, so all other signers are dropped. The table remembers only MaxDroppedGrants of them.
func TestDroppedSignersAreBounded(t *testing.T) {
	root := lineage()[1]
	list := root.floods(MaxGrants)
	for i := range MaxDroppedGrants + 1 {
		g := root.floods(1)[0]
		g.Signer = pki.Key{byte(i), byte(i >> 8), 1}
		list = append(list, g)
	}
	table := NewGrantTable(root.Key(), NewRevocationTable(pki.Key{}, nil), list)
	if len(table.All()) != MaxGrants+MaxDroppedGrants {
		t.Errorf("%d records are saved, want %d", len(table.All()), MaxGrants+MaxDroppedGrants)
	}
}

// A grant in an unknown format may be a removal, so the grants of its signer and of lower signers stop counting.
func TestUnknownFormatVoidsItsSignerAndThoseBelow(t *testing.T) {
	m := lineage()
	table := grantsWith(m[1].grants(m[2], 1, HeldRoles{web, web}), m[1].grants(m[3], 1, HeldRoles{web, web}), m[3].grants(m[4], 1, HeldRoles{Roles: web}))
	// m[2] signs a grant in format 2, which this version cannot read.
	e := testutil.Must(m[2].Sign(pki.DomainGrant, grantGenesis.Network(), []byte{2}))
	table.Take(grantNow, []SignedGrant{testutil.Must(OpenGrant(e, m[2].chain, grantGenesis.Network()))}, false)
	var got []bool
	for _, x := range m[2:] {
		got = append(got, table.Set().Of(x.chain).Roles == web)
	}
	// m[2] and m[3] have their role from m[1], which is above that signer. m[4] has it from m[3], which is below.
	if want := []bool{true, true, false}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// A grant is forgotten once it has been expired for longer than grantKeptFor, and is not taken again. A grant without an
// expiry stays.
func TestExpiredGrantsAreForgotten(t *testing.T) {
	m := lineage()
	expiring := m[1].floods(1)
	expiring[0].Until = grantNow.Unix()
	table := grantsWith(append(expiring, m[1].grants(m[2], 1, HeldRoles{}))...)
	later := grantNow.Add(grantKeptFor + time.Second)
	if table.Forget(grantNow.Add(grantKeptFor)) || !table.Forget(later) || len(table.Take(later, expiring, true)) > 0 || len(table.All()) != 1 {
		t.Errorf("%d grants are left, want only the empty one", len(table.All()))
	}
}
