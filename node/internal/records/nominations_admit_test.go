package records

import (
	"encoding/binary"
	"slices"
	"testing"
	"time"
)

// A peer sends each version of an unknown member's nomination once, and again when that member is known.
func TestRefusedNominationIsPulledOnce(t *testing.T) {
	w, members := newWorld(t, "a", "issuer")
	a, issuer := members[0], members[1]
	pull := func(when string, wantSent, wantTaken int) {
		t.Helper()
		sent := issuer.Newer(a.Versions())
		if taken := a.Take(w.now, sent); len(sent) != wantSent || taken != wantTaken {
			t.Errorf("%s: %d sent and %d taken, want %d and %d", when, len(sent), taken, wantSent, wantTaken)
		}
	}

	token := issuer.nominate(singleUse)
	emptyHash := a.Hash()
	delete(w.chains, issuer.who.ID())
	pull("first pull", 1, 0)
	pull("second pull", 0, 0)
	if a.Hash() != emptyHash {
		t.Error("a refusal changed the hash")
	}

	w.chains[issuer.who.ID()] = issuer.chain
	pull("the issuer is known", 1, 1)

	delete(w.chains, issuer.who.ID())
	if _, _, err := issuer.Revoke(w.now, token.ID().String()); err != nil {
		t.Fatal(err)
	}
	pull("first pull of an update", 1, 0)
	pull("second pull of an update", 0, 0)
	if versions := a.Versions(); len(versions) != 1 {
		t.Errorf("Versions = %v, want the token once", versions)
	}

	w.chains[issuer.who.ID()] = issuer.chain
	pull("the issuer is known again", 1, 1)
}

// A refusal is listed only while the unknown nominator is the only reason for it.
func TestUntimelyRefusalsAreNotListed(t *testing.T) {
	w, members := newWorld(t, "a", "issuer")
	a, issuer := members[0], members[1]
	delete(w.chains, issuer.who.ID())
	list := w.nominationsBy(issuer, 2)
	list[1].NotBefore = w.now.Add(60 * 24 * time.Hour).Unix()

	a.Take(w.now, list)
	if got, want := a.Versions(), []NominationVersion{{list[0].TokenID(), list[0].Version}}; !slices.Equal(got, want) {
		t.Errorf("Versions = %v, want %v without the postdated nomination", got, want)
	}

	a.Forget(w.now.Add(2 * nominationKeptFor))
	if got := a.Versions(); len(got) > 0 {
		t.Errorf("Versions = %v after the nomination became outdated, want none", got)
	}
}

// However many nominations are refused, memory is bounded, and a request fits its limit and lists the stored ones.
func TestRefusalsAreBounded(t *testing.T) {
	w, members := newWorld(t, "a", "issuer")
	a, issuer := members[0], members[1]
	delete(w.chains, issuer.who.ID())
	own := a.nominate(singleUse)

	_, n := w.newNomination(issuer.who)
	for i := range uint64(maxRefused + MaxNominationBatch) {
		binary.BigEndian.PutUint64(n.TokenKey[:], i) // Take does not check signatures
		a.Take(w.now, []SignedNomination{n})
	}

	versions := a.Versions()
	if len(versions) != MaxNominations || len(a.refused) != maxRefused {
		t.Errorf("%d versions listed and %d remembered, want %d and %d", len(versions), len(a.refused), MaxNominations, maxRefused)
	}
	if !slices.ContainsFunc(versions, func(v NominationVersion) bool { return v.Token == own.ID() }) {
		t.Error("the stored nomination is not listed")
	}
	if !slices.Contains(versions, NominationVersion{n.TokenID(), n.Version}) {
		t.Error("the latest refusal is not listed")
	}
}
