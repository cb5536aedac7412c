package pki

import (
	"bytes"
	"crypto/x509"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"
)

// with returns a copy of f with one field changed.
func (f fields) with(name, value string) fields {
	out := maps.Clone(f)
	out[name] = value
	return out
}

// makeVectors generates all test vectors deterministically. Each private key is one byte repeated 32 times: 01 for the
// founder, 02 for the root node, 03 for a member, 04 for a client, 05 for a certificate and 06 for a non-member. The names
// of the vectors are part of testdata/vectors.json.
func makeVectors(t testing.TB) []vector {
	t.Helper()
	v := vectorWorld{founder: numbered(t, 1), root: numbered(t, 2), member: numbered(t, 3), client: numbered(t, 4), outsider: numbered(t, 6)}
	var err error
	v.genesis, err = Found(bytes.NewReader(bytes.Repeat([]byte{0xa0}, 16)), v.founder, "example", testTime)
	noError(t, err)
	v.token, err = NewToken(bytes.NewReader(bytes.Repeat([]byte{0xb0}, 16)), Server, testTime.Add(30*time.Minute), v.genesis.Network(), v.root.ID(),
		[]string{"192.0.2.1:7402", "[2001:db8::1]:7402", "g2g.example:7402"})
	noError(t, err)
	return slices.Concat(v.ids(t), v.addresses(), v.signatures(t), v.founding(t), v.chains(t), v.tokens(t), v.nominations(t), v.claims(t), v.certificates(t), v.standing(t), v.revocations(t))
}

// numbered returns the identity whose private key is the byte n repeated 32 times.
func numbered(t testing.TB, n byte) *Identity {
	t.Helper()
	i, err := NewIdentity(bytes.NewReader(bytes.Repeat([]byte{n}, 32)))
	noError(t, err)
	return i
}

// vectorWorld holds the keys and the network from which the vectors are generated.
type vectorWorld struct {
	founder, root, member, client, outsider *Identity
	genesis                                 Genesis
	token                                   Token
}

// network returns the network ID in hex.
func (w vectorWorld) network() string {
	n := w.genesis.Network()
	return hex.EncodeToString(n[:])
}

// otherNetwork is the ID of a network that is not this one.
const otherNetwork = "ff00000000000000000000000000000000000000000000000000000000000000"

// ids returns the vectors for deriving a node ID from a key, and for parsing its text form.
func (w vectorWorld) ids(t testing.TB) []vector {
	k, id := w.root.Key(), w.root.ID().String()
	return []vector{
		{Kind: "id", Name: "one", In: fields{"key": hex.EncodeToString(k[:])}},
		{Kind: "id-text", Name: "one", In: fields{"text": id}},
		{Kind: "id-text", Name: "bad: one character changed", In: fields{"text": id[:20] + "b" + id[21:]}},
		{Kind: "id-text", Name: "bad: cut", In: fields{"text": id[:63]}},
		{Kind: "id-text", Name: "bad: upper case", In: fields{"text": id[:6] + "A" + id[7:]}},
		{Kind: "id-text", Name: "bad: a network's", In: fields{"text": NetworkID(w.root.ID()).String()}},
	}
}

// addresses returns the vectors for validating and encoding addresses.
func (w vectorWorld) addresses() []vector {
	var out []vector
	for _, s := range []string{"192.0.2.1:7402", "[2001:db8::1]:7402", "g2g.example:7402"} {
		out = append(out, vector{Kind: "address", Name: s, In: fields{"text": s}})
	}
	for _, s := range []string{"192.0.2.1", "192.0.2.1:0", "192.0.2.1:07402", "G2G.example:1", "[2001:db8:0::1]:1", "[::ffff:192.0.2.1]:1", "[fe80::1%eth0]:1", "192.0.2:1", "0x7f000001:1", "0.0.0.0:1"} {
		out = append(out, vector{Kind: "address", Name: "bad: " + s, In: fields{"text": s}})
	}
	return out
}

// signatures returns the vectors for signing a payload, and for verifying an envelope.
func (w vectorWorld) signatures(t testing.TB) []vector {
	e, err := w.root.Sign(DomainMemberRecord, w.genesis.Network(), []byte("payload"))
	noError(t, err)
	good := e.AppendBinary(nil)
	envelopeVector := func(name string, d Domain, network string, b []byte) vector {
		return vector{Kind: "envelope", Name: name, In: fields{"domain": string(d), "network": network, "envelope": hex.EncodeToString(b)}}
	}
	malleated := Envelope{Key: e.Key, Payload: e.Payload, Signature: malleateSignature(e.Signature)}
	weak := Envelope{Key: Key{1}, Payload: e.Payload, Signature: forgeSignature(Key{1}, signedMessage(DomainMemberRecord, w.genesis.Network(), e.Payload))}
	return []vector{
		{Kind: "seal", Name: "one", In: fields{
			"private": hex.EncodeToString(bytes.Repeat([]byte{2}, 32)), "domain": string(DomainMemberRecord), "network": w.network(), "payload": hex.EncodeToString([]byte("payload")),
		}},
		envelopeVector("one", DomainMemberRecord, w.network(), good),
		envelopeVector("bad: another domain", DomainNomination, w.network(), good),
		envelopeVector("bad: another network", DomainMemberRecord, otherNetwork, good),
		// The payload occupies bytes 34 to 40 of the envelope, and the signature follows it.
		envelopeVector("bad: changed payload", DomainMemberRecord, w.network(), flipBit(good, 8*35)),
		envelopeVector("bad: changed seal", DomainMemberRecord, w.network(), flipBit(good, 8*50)),
		envelopeVector("bad: the group's order added to S", DomainMemberRecord, w.network(), malleated.AppendBinary(nil)),
		envelopeVector("bad: a key of small order", DomainMemberRecord, w.network(), weak.AppendBinary(nil)),
		envelopeVector("bad: cut", DomainMemberRecord, w.network(), good[:len(good)-1]),
		envelopeVector("bad: a byte behind it", DomainMemberRecord, w.network(), append(good[:len(good):len(good)], 0)),
	}
}

// founding returns the vectors for parsing a genesis record.
func (w vectorWorld) founding(t testing.TB) []vector {
	payload := w.genesis.envelope.Payload
	sign := func(i *Identity, d Domain, network NetworkID, payload []byte) string {
		e, err := i.Sign(d, network, payload)
		noError(t, err)
		return hex.EncodeToString(e.AppendBinary(nil))
	}
	// The name starts at byte 57 with its length. Uppercase letters make it invalid.
	badName := slices.Concat(payload[:57], []byte("\x07Example"))
	return []vector{
		{Kind: "genesis", Name: "one", In: fields{"genesis": hex.EncodeToString(w.genesis.Bytes())}},
		{Kind: "genesis", Name: "bad: sealed by a stranger", In: fields{"genesis": sign(w.outsider, DomainGenesis, NetworkID{}, payload)}},
		{Kind: "genesis", Name: "bad: sealed in another domain", In: fields{"genesis": sign(w.founder, DomainMemberRecord, NetworkID{}, payload)}},
		{Kind: "genesis", Name: "bad: sealed in a network", In: fields{"genesis": sign(w.founder, DomainGenesis, w.genesis.Network(), payload)}},
		{Kind: "genesis", Name: "bad: name", In: fields{"genesis": sign(w.founder, DomainGenesis, NetworkID{}, badName)}},
		{Kind: "genesis", Name: "bad: version", In: fields{"genesis": sign(w.founder, DomainGenesis, NetworkID{}, flipBit(payload, 1))}},
		{Kind: "genesis", Name: "bad: a byte behind it", In: fields{"genesis": sign(w.founder, DomainGenesis, NetworkID{}, append(payload[:len(payload):len(payload)], 0))}},
	}
}

// chains returns the vectors for verifying an admission chain. The valid chain leads from the founder key through the root
// and the member to the client.
func (w vectorWorld) chains(t testing.TB) []vector {
	root, err := AdmitRoot(w.founder, w.genesis, w.root.Key(), testTime)
	noError(t, err)
	member, err := root.Admit(w.root, w.member.Key(), Nomination{Mode: Server, MayNominate: true, TokenKey: w.token.Key()}, testTime.Add(time.Minute))
	noError(t, err)
	client, err := member.Admit(w.member, w.client.Key(), Nomination{Mode: Client, TokenKey: w.token.Key()}, testTime.Add(2*time.Minute))
	noError(t, err)
	network := w.genesis.Network()
	byClient := Admission{Network: network, Subject: w.outsider.Key(), Nominator: w.client.Key(), Mode: Client, Depth: 4}
	cycle := Admission{Network: network, Subject: w.root.Key(), Nominator: w.member.Key(), Mode: Server, Depth: 3}
	nonNominator := signAdmission(t, w.root, Admission{Network: network, Subject: w.member.Key(), Nominator: w.root.Key(), Mode: Server, Depth: 2})
	wrongDepth := Admission{Network: network, Subject: w.member.Key(), Nominator: w.root.Key(), Mode: Server, Depth: 3}
	foreign := Admission{Network: NetworkID{0xff}, Subject: w.member.Key(), Nominator: w.root.Key(), Mode: Server, Depth: 2}
	orphan := Admission{Network: network, Subject: w.member.Key(), Nominator: w.outsider.Key(), Mode: Server, Depth: 1}
	chainVector := func(name string, b []byte) vector {
		return vector{Kind: "chain", Name: name, In: fields{"genesis": hex.EncodeToString(w.genesis.Bytes()), "chain": hex.EncodeToString(b)}}
	}
	return []vector{
		chainVector("the founder's own", root.Bytes()),
		chainVector("a server", member.Bytes()),
		chainVector("a client", client.Bytes()),
		chainVector("bad: no links", []byte{0}),
		chainVector("bad: 17 links", []byte{17}),
		chainVector("bad: not from the founder", encodeChain(signAdmission(t, w.outsider, orphan))),
		chainVector("bad: the middle cut out", encodeChain(root.links[0], client.links[2])),
		chainVector("bad: another network", encodeChain(root.links[0], signAdmission(t, w.root, foreign))),
		chainVector("bad: depth", encodeChain(root.links[0], signAdmission(t, w.root, wrongDepth))),
		chainVector("bad: nominated by a client", encodeChain(append(client.Links(), signAdmission(t, w.client, byClient))...)),
		chainVector("bad: nominated without leave", encodeChain(root.links[0], nonNominator, client.links[2])),
		chainVector("bad: a circle", encodeChain(append(member.Links(), signAdmission(t, w.member, cycle))...)),
		chainVector("bad: sealed by another", encodeChain(root.links[0], signAdmission(t, w.member, member.links[1]))),
		// The first link's payload starts at byte 2. It has the mode at offset 97 and the MayNominate flag at 98.
		chainVector("bad: a mode unknown", setByte(root.Bytes(), 2+97, 3)),
		chainVector("bad: a flag that is no flag", setByte(root.Bytes(), 2+98, 2)),
		chainVector("bad: a byte behind it", append(root.Bytes(), 0)),
	}
}

// setByte returns a copy of b in which the byte at index i is v.
func setByte(b []byte, i int, v byte) []byte {
	b = bytes.Clone(b)
	b[i] = v
	return b
}

// tokens returns the vectors for parsing an ordinary token.
func (w vectorWorld) tokens(t testing.TB) []vector {
	client := w.token
	server := w.token.Reveal()
	client.Mode, client.Addresses = Client, nil
	validBody := body(t, w.token)
	tokenVector := func(name, text string) vector { return vector{Kind: "token", Name: name, In: fields{"text": text}} }
	return []vector{
		tokenVector("server", server),
		tokenVector("client, no addresses", client.Reveal()),
		tokenVector("bad: one character changed", server[:50]+"a"+server[51:]),
		tokenVector("bad: cut", server[:len(server)-8]),
		tokenVector("bad: the other mode's prefix", "g2gc1_"+server[6:]),
		tokenVector("bad: unknown prefix", "g2gx1_"+server[6:]),
		tokenVector("bad: upper case", server[:6]+"A"+server[7:]),
		tokenVector("bad: short body", tokenText(serverTokenPrefix, validBody[:40])),
		tokenVector("bad: a byte behind it", tokenText(serverTokenPrefix, append(validBody[:len(validBody):len(validBody)], 0))),
		// Byte 56 is the number of addresses. Here one address follows, with the kind of a name (1) and a length of 9.
		tokenVector("bad: an IPv4 address as a name", tokenText(serverTokenPrefix, append(append(validBody[:56:56], 1, 1, 9), "192.0.2.1\x1c\xea"...))),
		tokenVector("bad: 9 addresses", tokenText(serverTokenPrefix, append(validBody[:56:56], 9))),
	}
}

// nominations returns the vectors for opening a signed nomination.
func (w vectorWorld) nominations(t testing.TB) []vector {
	n := Nomination{
		Network: w.genesis.Network(), Nominator: w.root.Key(), TokenKey: w.token.Key(), Mode: Server, MayNominate: true, NotBefore: testTime.Unix(), NotAfter: testTime.Unix() + 1800,
		Uses: 2, For: w.member.ID(), Label: "laptop", Version: 2, Used: 1, Users: []TokenUse{{w.member.ID(), testTime.Unix() + 60}},
	}
	nominationVector := func(name string, signer *Identity, change func(*Nomination)) vector {
		n := n
		change(&n)
		e, err := signer.Sign(DomainNomination, w.genesis.Network(), n.payload())
		noError(t, err)
		return vector{Kind: "nomination", Name: name, In: fields{"network": w.network(), "envelope": hex.EncodeToString(e.AppendBinary(nil))}}
	}
	return []vector{
		nominationVector("one", w.root, func(*Nomination) {}),
		nominationVector("revoked", w.root, func(n *Nomination) { n.Version, n.RevokedAt = 3, testTime.Unix()+120 }),
		nominationVector("bad: sealed by another", w.outsider, func(*Nomination) {}),
		nominationVector("bad: another network's", w.root, func(n *Nomination) { n.Network[0] ^= 1 }),
		nominationVector("bad: a client that may nominate", w.root, func(n *Nomination) { n.Mode = Client }),
		nominationVector("bad: no uses", w.root, func(n *Nomination) { n.Uses = 0 }),
		nominationVector("bad: too long a life", w.root, func(n *Nomination) { n.NotAfter = n.NotBefore + 2592001 }),
		nominationVector("bad: label", w.root, func(n *Nomination) { n.Label = "\x1b[2J" }),
		nominationVector("bad: more users than uses", w.root, func(n *Nomination) { n.Used = 0 }),
	}
}

// claims returns the vectors for encoding a binding and verifying a claim, with one invalid claim for each field.
func (w vectorWorld) claims(t testing.TB) []vector {
	pattern := func(b byte) string { return hex.EncodeToString(bytes.Repeat([]byte{b}, 32)) }
	acceptor, joiner, tokenKey, joinerKey := w.root.ID(), w.member.ID(), w.token.Key(), w.member.Key()
	binding := fields{
		"exporter": pattern(0xc1), "nonce": pattern(0xc2), "network": w.network(), "acceptor": hex.EncodeToString(acceptor[:]), "joiner": hex.EncodeToString(joiner[:]),
		"token_id": w.token.ID().String(), "mode": "1", "contact_hash": pattern(0xc3),
	}
	tokenSignature, identitySignature, err := w.token.Claim(w.member, binding.binding())
	noError(t, err)
	claim := binding.with("nominator_pin", hex.EncodeToString(w.token.Nominator[:])).with("token_key", hex.EncodeToString(tokenKey[:])).with("joiner_key", hex.EncodeToString(joinerKey[:])).
		with("token_seal", hex.EncodeToString(tokenSignature)).with("identity_seal", hex.EncodeToString(identitySignature))
	out := []vector{{Kind: "binding", Name: "one", In: binding}, {Kind: "claim", Name: "one", In: claim}}
	for _, name := range []string{"exporter", "nonce", "network", "acceptor", "joiner", "token_id", "contact_hash", "nominator_pin", "token_key", "joiner_key", "token_seal", "identity_seal"} {
		changed := claim.with(name, hex.EncodeToString(flipBit(claim.bytes(name), 0)))
		out = append(out, vector{Kind: "claim", Name: "bad: another " + name, In: changed})
	}
	return append(out, vector{Kind: "claim", Name: "bad: another mode", In: claim.with("mode", "2")})
}

// certificates returns the vectors for the payload that an identity key signs, and for verifying a certificate.
func (w vectorWorld) certificates(t testing.TB) []vector {
	chain, err := AdmitRoot(w.founder, w.genesis, w.root.Key(), testTime)
	noError(t, err)
	cert, err := MintCertificate(bytes.NewReader(bytes.Repeat([]byte{5}, 32)), w.root, w.genesis.Network(), chain, 7, testTime, 24*time.Hour)
	noError(t, err)
	d := draftOf(t, cert)
	spki, err := x509.MarshalPKIXPublicKey(d.public)
	noError(t, err)
	certificateVector := func(name string, now time.Time, der []byte) vector {
		return vector{Kind: "leaf", Name: name, In: fields{"now": fmt.Sprint(now.Unix()), "certificate": hex.EncodeToString(der)}}
	}
	redated := d
	redated.notAfter = testTime.AddDate(1, 0, 0)
	noChain := d
	noChain.extensions = d.extensions[:1]
	identityExt := d.extensions[0].Value
	der := cert.TLS.Certificate[0]
	return []vector{
		{Kind: "leaf-payload", Name: "one", In: fields{
			"spki": hex.EncodeToString(spki), "not_before": fmt.Sprint(d.notBefore.Unix()), "not_after": fmt.Sprint(d.notAfter.Unix()), "epoch": "7", "chain": hex.EncodeToString(chain.Bytes()),
		}},
		certificateVector("one", testTime, der),
		certificateVector("bad: expired", testTime.AddDate(0, 1, 0), der),
		certificateVector("bad: not yet valid", testTime.AddDate(0, -1, 0), der),
		certificateVector("bad: re-dated with the leaf's key", testTime.AddDate(0, 1, 0), redated.der(t)),
		certificateVector("bad: broken self-signature", testTime, flipBit(der, 8*len(der)-20)),
		certificateVector("bad: another epoch", testTime, d.withExtension(0, flipBit(identityExt, 8*72)).der(t)), // the epoch ends at byte 72
		certificateVector("bad: another chain", testTime, d.withExtension(1, []byte{0}).der(t)),
		certificateVector("bad: no chain", testTime, noChain.der(t)),
		certificateVector("bad: a byte behind the identity", testTime, d.withExtension(0, append(identityExt[:len(identityExt):len(identityExt)], 0)).der(t)),
	}
}

// pod returns the root's chain, the chain of a member that joined with the root's standing token, and that token.
func (w vectorWorld) pod(t testing.TB) (root, pod Chain, token Token) {
	root, err := AdmitRoot(w.founder, w.genesis, w.root.Key(), testTime)
	noError(t, err)
	token, _, err = NewStanding(bytes.NewReader(bytes.Repeat([]byte{0xb1}, 16)), w.root, root, w.genesis.Network(), Server, testTime, 90*day, "web", []string{"192.0.2.1:7402"})
	noError(t, err)
	pod, err = token.Admit(w.genesis, w.member.Key(), testTime.Add(time.Hour))
	noError(t, err)
	return root, pod, token
}

// standing returns the vectors for parsing a standing token, and for verifying the chains of its members.
func (w vectorWorld) standing(t testing.TB) []vector {
	_, pod, token := w.pod(t)
	text := token.Reveal()
	chain := func(name string, b []byte) vector {
		return vector{Kind: "chain", Name: name, In: fields{"genesis": hex.EncodeToString(w.genesis.Bytes()), "chain": hex.EncodeToString(b)}}
	}
	withMemberLink := func(change func(*Admission)) []byte {
		links := pod.Links() // those of the root, the token and the member
		change(&links[2])
		links[2] = signAdmission(t, token.identity(), links[2])
		return encodeChain(links...)
	}
	return []vector{
		{Kind: "token", Name: "standing", In: fields{"text": text}},
		{Kind: "token", Name: "bad: a standing token's body, the other mode's prefix", In: fields{"text": tokenText(standingClientPrefix, body(t, token))}},
		{Kind: "token", Name: "bad: a standing token's prefix, no chain", In: fields{"text": tokenText(standingServerPrefix, body(t, w.token))}},
		chain("by a standing token", pod.Bytes()),
		chain("bad: a standing token's own", token.chain.Bytes()),
		chain("bad: by a standing token, another mode", withMemberLink(func(a *Admission) { a.Mode = Client })),
		chain("bad: by a standing token, may nominate", withMemberLink(func(a *Admission) { a.MayNominate = true })),
		chain("bad: by a standing token, another token ID", withMemberLink(func(a *Admission) { a.Token[0] ^= 1 })),
	}
}

// revocations returns the vectors for opening a revocation record, and for checking a chain against a set of records.
func (w vectorWorld) revocations(t testing.TB) []vector {
	root, pod, token := w.pod(t)
	sign := func(i *Identity, r Revocation) string {
		e, err := i.Sign(DomainRevocation, w.genesis.Network(), r.Payload())
		noError(t, err)
		return hex.EncodeToString(e.AppendBinary(nil))
	}
	evictMember := Revocation{Node: w.member.ID(), Out: true, Version: uint64(testTime.UnixMilli()), Until: token.Ends(), Name: "node-c", Reason: "laptop stolen"}
	revokeToken := Revocation{Token: token.ID(), Out: true, Version: 2, Mode: Server, Joins: token.NotAfter, Name: "web", Kept: []ChainPin{pod.Pin()}}
	evictRoot := Revocation{Node: w.root.ID(), Out: true, Version: 1}
	evictRootKeepMember := evictRoot
	evictRootKeepMember.Kept = []ChainPin{pod.Pin()}
	evictToken := Revocation{Token: token.ID(), Out: true, Version: 1}
	copiedMarker := revokeToken
	copiedMarker.Kept = []ChainPin{confinedMarker(revokeToken.Version - 1), pod.Pin()}
	bad := func(name string, change func(*Revocation)) vector {
		r := revokeToken
		change(&r)
		return vector{Kind: "ruling", Name: "bad: " + name, In: fields{"network": w.network(), "envelope": sign(w.root, r)}}
	}
	judge := func(name string, c Chain, revocations ...string) vector {
		return vector{Kind: "judge", Name: name, In: fields{
			"genesis": hex.EncodeToString(w.genesis.Bytes()), "chain": hex.EncodeToString(c.Bytes()), "rulings": strings.Join(revocations, " "),
		}}
	}
	return []vector{
		{Kind: "ruling", Name: "a node", In: fields{"network": w.network(), "envelope": sign(w.root, evictMember)}},
		{Kind: "ruling", Name: "a token, one member stays", In: fields{"network": w.network(), "envelope": sign(w.root, revokeToken)}},
		{Kind: "ruling", Name: "bad: another network", In: fields{"network": otherNetwork, "envelope": sign(w.root, evictMember)}},
		bad("no subject", func(r *Revocation) { r.Token = TokenID{} }),
		bad("version 0", func(r *Revocation) { r.Version = 0 }),
		bad("reason", func(r *Revocation) { r.Reason = "\x1b[2J" }),
		bad("forgotten although it keeps a chain", func(r *Revocation) { r.Until = 1 }),
		judge("no rulings", root),
		judge("by a standing token", pod),
		judge("its token is out, it stays", pod, sign(w.root, revokeToken)),
		judge("from below", root, sign(w.member, evictRoot)),
		judge("the uppermost counts", pod, sign(w.root, evictMember), sign(w.founder, Revocation{Node: evictMember.Node, Out: true, Version: 1, Kept: []ChainPin{pod.Pin()}})),
		judge("the member above is out and speaks no more", pod, sign(w.founder, evictRootKeepMember), sign(w.root, evictMember)),
		judge("bad: the member above is out", root, sign(w.founder, evictRootKeepMember)),
		judge("bad: evicted", pod, sign(w.root, evictMember)),
		judge("bad: its token is out", pod, sign(w.founder, evictToken)),
		judge("a confined keep exempts from its own record", pod, sign(w.founder, confine(revokeToken, 0))),
		judge("a vouch overrides a lower signer", pod, sign(w.root, evictToken), sign(w.founder, confine(revokeToken, 1))),
		judge("the marker of another version confines nothing", pod, sign(w.root, evictToken), sign(w.founder, copiedMarker)),
		judge("bad: a confined keep overrides no lower signer", pod, sign(w.root, evictToken), sign(w.founder, confine(revokeToken, 0))),
	}
}
