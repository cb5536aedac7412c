package pki

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strconv"
	"strings"
	"testing"
	"time"
)

var update = flag.Bool("update", false, "rewrite the test vectors")

// A vector is a test case for other implementations of the protocol: an input, and either its output or an error. Bytes are
// in hex, and times in Unix seconds.
type vector struct {
	Kind  string `json:"kind"`
	Name  string `json:"name"`
	In    fields `json:"in"`
	Out   fields `json:"out,omitempty"`
	Error string `json:"error,omitempty"`
}

// fields holds the named inputs or outputs of a vector. Its accessors panic on a malformed value.
type fields map[string]string

func (f fields) bytes(name string) []byte {
	b, err := hex.DecodeString(f[name])
	if err != nil {
		panic("vector: " + name + ": " + err.Error())
	}
	return b
}

func (f fields) number(name string) int64 {
	n, err := strconv.ParseInt(f[name], 10, 64)
	if err != nil {
		panic("vector: " + name + ": " + err.Error())
	}
	return n
}

func (f fields) key(name string) Key { return Key(f.bytes(name)) }

func (f fields) network() NetworkID { return NetworkID(f.bytes("network")) }

func (f fields) genesis() Genesis {
	g, err := ParseGenesis(f.bytes("genesis"))
	if err != nil {
		panic("vector: " + err.Error())
	}
	return g
}

// kinds maps each kind of vector to the operation that it tests.
var kinds = map[string]func(fields) (fields, error){
	"id": func(in fields) (fields, error) {
		k := in.key("key")
		id := k.ID()
		return fields{"id": hex.EncodeToString(id[:]), "text": id.String()}, nil
	},
	"id-text": func(in fields) (fields, error) {
		id, err := ParseID(in["text"])
		return fields{"id": hex.EncodeToString(id[:])}, err
	},
	"address": func(in fields) (fields, error) {
		if err := CheckAddress(in["text"]); err != nil {
			return nil, err
		}
		var w writer
		w.address(in["text"])
		return fields{"bytes": hex.EncodeToString(w)}, nil
	},
	"seal": func(in fields) (fields, error) {
		i, err := NewIdentity(bytes.NewReader(in.bytes("private")))
		if err != nil {
			return nil, err
		}
		e, err := i.Sign(Domain(in["domain"]), in.network(), in.bytes("payload"))
		message := signedMessage(Domain(in["domain"]), in.network(), in.bytes("payload"))
		return fields{"message": hex.EncodeToString(message), "key": hex.EncodeToString(e.Key[:]), "envelope": hex.EncodeToString(e.AppendBinary(nil))}, err
	},
	"envelope": func(in fields) (fields, error) {
		e, err := ParseEnvelope(in.bytes("envelope"))
		if err == nil {
			err = e.Verify(Domain(in["domain"]), in.network())
		}
		return fields{"payload": hex.EncodeToString(e.Payload)}, err
	},
	"genesis": func(in fields) (fields, error) {
		g, err := ParseGenesis(in.bytes("genesis"))
		n := g.Network()
		return fields{
			"founder": hex.EncodeToString(g.Founder[:]), "name": g.Name, "created_at": fmt.Sprint(g.CreatedAt), "network": hex.EncodeToString(n[:]), "network_text": n.String(),
		}, err
	},
	"chain": func(in fields) (fields, error) {
		c, err := VerifyChain(in.bytes("chain"), in.genesis())
		k := c.Subject()
		out := fields{
			"subject": hex.EncodeToString(k[:]), "mode": c.Mode().String(), "depth": fmt.Sprint(c.Depth()), "may_nominate": fmt.Sprint(c.MayNominate()),
			"nominator_id": c.Nominator().String(), "token_id": c.last().Token.String(), "issued_at": fmt.Sprint(c.last().IssuedAt),
		}
		if id, ok := c.StandingToken(); ok {
			out["standing_token_id"] = id.String()
		}
		return out, err
	},
	"ruling": func(in fields) (fields, error) {
		e, err := ParseEnvelope(in.bytes("envelope"))
		if err != nil {
			return nil, err
		}
		r, err := OpenRevocation(e, in.network())
		var kept []string
		for _, k := range r.Kept {
			kept = append(kept, hex.EncodeToString(k[:]))
		}
		return fields{
			"payload": hex.EncodeToString(e.Payload), "sealer": hex.EncodeToString(r.Signer[:]), "node": hex.EncodeToString(r.Node[:]), "token_id": r.Token.String(),
			"out": fmt.Sprint(r.Out), "version": fmt.Sprint(r.Version), "until": fmt.Sprint(r.Until), "mode": fmt.Sprint(uint8(r.Mode)), "joins": fmt.Sprint(r.Joins),
			"name": r.Name, "reason": r.Reason, "kept": strings.Join(kept, " "),
		}, err
	},
	"judge": func(in fields) (fields, error) {
		c, err := VerifyChain(in.bytes("chain"), in.genesis())
		if err != nil {
			return nil, err
		}
		var list []Revocation
		for envelope := range strings.FieldsSeq(in["rulings"]) {
			e, err := ParseEnvelope(fields{"envelope": envelope}.bytes("envelope"))
			if err != nil {
				return nil, err
			}
			r, err := OpenRevocation(e, in.genesis().Network())
			if err != nil {
				return nil, err
			}
			list = append(list, r)
		}
		ends, err := NewRevocations(list).Judge(c)
		return fields{"ends": fmt.Sprint(ends)}, err
	},
	"token": func(in fields) (fields, error) {
		t, err := ParseToken(in["text"])
		k := t.Key()
		out := fields{
			"mode": t.Mode.String(), "not_after": fmt.Sprint(t.NotAfter), "network_pin": hex.EncodeToString(t.Network[:]), "nominator_pin": hex.EncodeToString(t.Nominator[:]),
			"seed": hex.EncodeToString(t.seed.reveal()), "key": hex.EncodeToString(k[:]), "token_id": t.ID().String(), "addresses": strings.Join(t.Addresses, " "),
		}
		if t.Standing() {
			out["chain"], out["ends"] = hex.EncodeToString(t.chain.Bytes()), fmt.Sprint(t.Ends())
		}
		return out, err
	},
	"nomination": func(in fields) (fields, error) {
		e, err := ParseEnvelope(in.bytes("envelope"))
		if err != nil {
			return nil, err
		}
		n, err := OpenNomination(e, in.network())
		var users []string
		for _, u := range n.Users {
			users = append(users, fmt.Sprintf("%s at %d", u.Joiner, u.At))
		}
		return fields{
			"payload": hex.EncodeToString(e.Payload), "nominator": hex.EncodeToString(n.Nominator[:]), "token_key": hex.EncodeToString(n.TokenKey[:]), "mode": n.Mode.String(),
			"may_nominate": fmt.Sprint(n.MayNominate), "not_before": fmt.Sprint(n.NotBefore), "not_after": fmt.Sprint(n.NotAfter), "uses": fmt.Sprint(n.Uses),
			"for": hex.EncodeToString(n.For[:]), "label": n.Label, "version": fmt.Sprint(n.Version), "revoked_at": fmt.Sprint(n.RevokedAt), "used": fmt.Sprint(n.Used),
			"users": strings.Join(users, ", "), "token_id": n.TokenID().String(),
		}, err
	},
	"binding": func(in fields) (fields, error) {
		b := in.binding()
		return fields{"fields": hex.EncodeToString(b.fields()), "transcript": hex.EncodeToString(b.transcript())}, nil
	},
	"claim": func(in fields) (fields, error) {
		c := Claim{
			Binding: in.binding(), Nominator: Pin(in.bytes("nominator_pin")), TokenKey: in.key("token_key"), JoinerKey: in.key("joiner_key"), TokenSignature: in.bytes("token_seal"), IdentitySignature: in.bytes("identity_seal"),
		}
		return fields{}, c.Verify()
	},
	"leaf-payload": func(in fields) (fields, error) {
		payload := certificatePayload(in.bytes("spki"), time.Unix(in.number("not_before"), 0), time.Unix(in.number("not_after"), 0), uint64(in.number("epoch")), in.bytes("chain"))
		return fields{"payload": hex.EncodeToString(payload)}, nil
	},
	"leaf": func(in fields) (fields, error) {
		c, err := VerifyCertificate(time.Unix(in.number("now"), 0), [][]byte{in.bytes("certificate")})
		return fields{
			"key": hex.EncodeToString(c.Key[:]), "network": hex.EncodeToString(c.Network[:]), "epoch": fmt.Sprint(c.Epoch), "not_before": fmt.Sprint(c.NotBefore.Unix()),
			"not_after": fmt.Sprint(c.NotAfter.Unix()), "chain": hex.EncodeToString(c.Chain),
		}, err
	},
}

// binding assembles a Binding from the inputs of a "binding" or "claim" vector.
func (f fields) binding() Binding {
	return Binding{
		Exporter: [32]byte(f.bytes("exporter")), Nonce: [32]byte(f.bytes("nonce")), Network: f.network(), Acceptor: ID(f.bytes("acceptor")), Joiner: ID(f.bytes("joiner")),
		Token: TokenID(f.bytes("token_id")), Mode: Mode(f.number("mode")), RecordHash: [32]byte(f.bytes("contact_hash")),
	}
}

// run returns a copy of v with the output or error that its input produces.
func (v vector) run() vector {
	out, err := kinds[v.Kind](v.In)
	v.Out, v.Error = out, ""
	if err != nil {
		v.Out, v.Error = nil, err.Error()
	}
	if len(v.Out) == 0 {
		v.Out = nil
	}
	return v
}

func vectorFile() string { return filepath.Join("testdata", "vectors.json") }

// The published vectors produce their recorded results, and equal those that makeVectors generates.
func TestVectors(t *testing.T) {
	generated := makeVectors(t)
	for i, v := range generated {
		generated[i] = v.run()
	}
	if *update {
		b, err := json.MarshalIndent(generated, "", "  ")
		noError(t, err)
		noError(t, os.WriteFile(vectorFile(), append(b, '\n'), 0o644))
	}
	b, err := os.ReadFile(vectorFile())
	noError(t, err)
	var published []vector
	noError(t, json.Unmarshal(b, &published))
	if len(published) != len(generated) {
		t.Fatalf("%d vectors are published, but %d are generated: run with -update and review the diff",
			len(published), len(generated))
	}
	countByValidity := map[bool]int{} // by whether the vector is valid
	for i, v := range published {
		if got := v.run(); !reflect.DeepEqual(got, v) {
			t.Errorf("%s: %s: got %v %q, want %v %q", v.Kind, v.Name, got.Out, got.Error, v.Out, v.Error)
		}
		if !reflect.DeepEqual(generated[i], v) {
			t.Errorf("%s: %s: the published vector differs from the generated one", v.Kind, v.Name)
		}
		countByValidity[v.Error == ""]++
		if strings.HasPrefix(v.Name, "bad: ") != (v.Error != "") {
			t.Errorf("%s: %s: got error %q, want an error exactly if the name starts with \"bad: \"", v.Kind, v.Name, v.Error)
		}
	}
	if countByValidity[true] < 10 || countByValidity[false] < 30 {
		t.Errorf("got %d valid and %d invalid vectors, want at least 10 and 30", countByValidity[true], countByValidity[false])
	}
}
