package roles

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/rulings"
	"github.com/g2g-net/g2g/pki"
)

var (
	now     = time.Unix(1_800_000_000, 0)
	founder = testutil.Identity("founder")
	genesis = testutil.Must(pki.Found(bytes.NewReader(make([]byte, 16)), founder, "test", now))
	web     = testutil.Must(pki.NewRoles("web"))
)

// A member is the founder key if its chain is zero.
type member struct {
	*pki.Identity
	chain pki.Chain
}

func (m member) admit(name string) member {
	id := testutil.Identity(name)
	if m.chain.IsZero() {
		return member{id, testutil.Must(pki.AdmitRoot(founder, genesis, id.Key(), now))}
	}
	return member{id, testutil.Must(m.chain.Admit(m.Identity, id.Key(), pki.Nomination{Mode: pki.Server, MayNominate: true}, now))}
}

// lineage returns the founder key and four members, each admitted by the one before.
func lineage() []member {
	members := []member{{Identity: founder}}
	for i := range 4 {
		members = append(members, members[i].admit(fmt.Sprint("n", i)))
	}
	return members
}

var serial uint64

// grants returns a grant by m about subject. It has no signature, because the table does not read one.
func (m member) grants(subject member, version uint64, r Result) Signed {
	serial++
	return Signed{
		Grant:       pki.Grant{Signer: m.Key(), Chain: subject.chain.Hash(), Version: version, Roles: r.Roles, MayGrant: r.MayGrant},
		SignerChain: m.chain, hash: serial,
	}
}

// floods returns n grants by m for unknown tokens.
func (m member) floods(n int) (list []Signed) {
	for i := range n {
		g := m.grants(member{}, 1, Result{})
		g.Token = pki.TokenID{1, byte(i), byte(i >> 8)}
		list = append(list, g)
	}
	return list
}

func tableWith(list ...Signed) *Table { return New(pki.Key{}, rulings.New(pki.Key{}, nil), list) }

// randomGrants returns n grants about the role web, each signed by its subject or by one of the subject's ancestors.
func randomGrants(random *rand.Rand, members []member, n int) (list []Signed) {
	for range n {
		subject := 1 + random.IntN(len(members)-1)
		r := []Result{{}, {Roles: web}, {MayGrant: web}, {web, web}}[random.IntN(4)]
		list = append(list, members[random.IntN(subject+1)].grants(members[subject], 1+random.Uint64N(3), r))
	}
	return list
}

// The order of arrival does not matter, so a replayed grant changes nothing. An empty grant is kept, so that a replay
// cannot bring back the role that it removed.
func TestTablesConverge(t *testing.T) {
	members := lineage()
	for seed := range uint64(50) {
		random := rand.New(rand.NewPCG(seed, 1))
		list, other := randomGrants(random, members, 30), tableWith()
		want := tableWith(list...)
		for _, i := range random.Perm(len(list)) {
			other.Take(now, list[i:i+1], false)
		}
		if taken := other.Take(now, list, true); other.Hash() != want.Hash() || len(taken) > 0 {
			t.Fatalf("seed %d: the tables differ, or %d grants were taken again", seed, len(taken))
		}
	}
}

// Whichever signer overflows the table, no member gains a role: not when its grants are dropped, not
// when some of them arrive again, and not after a restart.
func TestFullTableGivesNoRole(t *testing.T) {
	members := lineage()
	floods := make([][]Signed, len(members))
	for i, m := range members {
		floods[i] = m.floods(Max)
	}
	for seed := range uint64(40) {
		random := rand.New(rand.NewPCG(seed, 2))
		list := randomGrants(random, members, 12)
		flooder := 1 + random.IntN(3)
		if seed == 0 { // the flooder has removed a role that a lower signer gave
			flooder, list = 2, []Signed{
				members[1].grants(members[3], 1, Result{MayGrant: web}), members[2].grants(members[4], 1, Result{}),
				members[3].grants(members[4], 1, Result{Roles: web}),
			}
		}
		table := tableWith(list...)
		before := table.Set()
		table.Take(now, floods[flooder], false)
		for _, stage := range []string{"dropped", "pushed again", "restarted"} {
			for i, m := range members[1:] {
				was, is := before.Of(m.chain), table.Set().Of(m.chain)
				// Nobody gains a role, the flooder's ancestors lose none, and the table stays within its limit.
				if is.Intersect(was) != is || i+1 < flooder && is != was || len(table.entries) > Max {
					t.Fatalf("seed %d, %s: member %d has %+v instead of %+v, with %d grants", seed, stage, i+1, is, was, len(table.entries))
				}
			}
			table.Take(now, list[random.IntN(len(list)):], false)
			if stage == "pushed again" { // the other signers fit again
				table.Take(now, slices.DeleteFunc(slices.Clone(list), func(s Signed) bool { return s.Signer == members[flooder].Key() }), true)
				table = tableWith(table.All()...)
			}
		}
	}
}

// A full table drops a signer that may grant nothing before any that has authority. A complete pull brings the dropped
// signer back.
func TestFullTableDropsSignersWithoutAuthorityFirst(t *testing.T) {
	m := lineage()
	rogue := m[1].admit("rogue")
	table := tableWith(m[1].grants(m[3], 1, Result{MayGrant: web}), m[3].grants(m[4], 1, Result{Roles: web}))
	table.Take(now, rogue.floods(Max-2), false) // the table is now exactly full
	if more := m[1].floods(Max); !table.Fits(now, more[:Max-2]) || table.Fits(now, more[:Max-1]) || table.Fits(now, more) {
		t.Error("a command must displace the signer without authority, and no other")
	}

	// One more grant overflows the table, which drops all grants of rogue.
	table.Take(now, m[3].floods(1), false)
	if table.Set().Of(m[4].chain).Roles != web || len(table.entries) != 3 {
		t.Errorf("%d grants are left, want 3, including the role of the last member", len(table.entries))
	}
	table.Take(now, rogue.floods(1), true)
	if len(table.dropped) > 0 {
		t.Error("the signer is still marked as dropped after a complete pull")
	}
}

// The node's own grants fill the table, so all other signers are dropped. The table remembers only MaxDropped of them.
func TestDroppedSignersAreBounded(t *testing.T) {
	root := lineage()[1]
	list := root.floods(Max)
	for i := range MaxDropped + 1 {
		g := root.floods(1)[0]
		g.Signer = pki.Key{byte(i), byte(i >> 8), 1}
		list = append(list, g)
	}
	table := New(root.Key(), rulings.New(pki.Key{}, nil), list)
	if len(table.All()) != Max+MaxDropped {
		t.Errorf("%d records are saved, want %d", len(table.All()), Max+MaxDropped)
	}
}

// A grant in an unknown format may be a removal, so the grants of its signer and of lower signers stop counting.
func TestUnknownFormatVoidsItsSignerAndThoseBelow(t *testing.T) {
	m := lineage()
	table := tableWith(m[1].grants(m[2], 1, Result{web, web}), m[1].grants(m[3], 1, Result{web, web}), m[3].grants(m[4], 1, Result{Roles: web}))
	// m[2] signs a grant in format 2, which this version cannot read.
	e := testutil.Must(m[2].Seal(pki.DomainGrant, genesis.Network(), []byte{2}))
	table.Take(now, []Signed{testutil.Must(Open(e, m[2].chain, genesis.Network()))}, false)
	var got []bool
	for _, x := range m[2:] {
		got = append(got, table.Set().Of(x.chain).Roles == web)
	}
	// m[2] and m[3] have their role from m[1], which is above that signer. m[4] has it from m[3], which is below.
	if want := []bool{true, true, false}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// A grant is forgotten once it has been expired for longer than keptFor, and is not taken again. A grant without an
// expiry stays.
func TestExpiredGrantsAreForgotten(t *testing.T) {
	m := lineage()
	expiring := m[1].floods(1)
	expiring[0].Until = now.Unix()
	table := tableWith(append(expiring, m[1].grants(m[2], 1, Result{}))...)
	later := now.Add(keptFor + time.Second)
	if table.Forget(now.Add(keptFor)) || !table.Forget(later) || len(table.Take(later, expiring, true)) > 0 || len(table.All()) != 1 {
		t.Errorf("%d grants are left, want only the empty one", len(table.All()))
	}
}
