package integration

import (
	"context"
	"crypto/rand"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// granter is a fake node that supports roles. It previews one grant, and may ask the founder key to sign another.
type granter struct {
	clitest.FakeEvictor
	asked    pki.Grant            // what it asks the founder key to sign
	subject  pki.Chain            // the admission chain that it sends with that grant
	signed   int                  // the number of signed grants that it has received
	outside  []*adminpb.Peer      // the reply to Members
	admitted []*adminpb.Admission // the reply to Admissions
}

func serveGranter(t *testing.T) *granter {
	f := &granter{}
	f.Shows = []*adminpb.Snapshot{clitest.FakeSnapshot()}
	clitest.ServeAdmin(t, &f.FakeNode, f)
	return f
}

func (f *granter) SetRoles(_ context.Context, r *adminpb.SetRolesRequest) (*adminpb.EvictResponse, error) {
	f.signed += len(r.GetSignedGrants())
	if r.GetDryRun() {
		return f.Previewed, nil
	}
	return f.withGrant(&adminpb.EvictResponse{Network: pki.NetworkID{9}.String(), SubjectChain: f.subject.Bytes()}, f.Refuse)
}

func (f *granter) Evict(ctx context.Context, r *adminpb.EvictRequest) (*adminpb.EvictResponse, error) {
	f.signed += len(r.GetSignedGrants())
	return f.withGrant(f.FakeEvictor.Evict(ctx, r))
}

// withGrant adds f.asked to a reply, as the grant to sign.
func (f *granter) withGrant(reply *adminpb.EvictResponse, err error) (*adminpb.EvictResponse, error) {
	if reply != nil {
		reply.GrantPayloads = [][]byte{f.asked.Payload()}
	}
	return reply, err
}

func (f *granter) Members(_ *adminpb.MembersRequest, stream grpc.ServerStreamingServer[adminpb.MembersResponse]) error {
	return stream.Send(&adminpb.MembersResponse{Peers: f.outside, Coverage: "complete"})
}

func (f *granter) Admissions(_ *adminpb.AdmissionsRequest, stream grpc.ServerStreamingServer[adminpb.AdmissionsResponse]) error {
	return stream.Send(&adminpb.AdmissionsResponse{Members: f.admitted, Gap: f.Gap})
}

func TestRoleUsage(t *testing.T) {
	f := serveGranter(t)
	for line, want := range map[string]string{
		"roles set":                                         "specify either PEER or --token",
		"roles set --token= web":                            "specify either PEER or --token",
		"roles set node-b":                                  "specify a ROLE, --may-grant or --none",
		"roles set node-b db --none":                        "--none cannot be used with a ROLE",
		"roles set node-b db *":                             "not a role that a member can hold",
		"roles set node-b role:db":                          "must contain only",
		"roles set node-b db,":                              "role name",
		"nominate --role=":                                  "--role must not be empty",
		"nominate --role *":                                 "not a role that a member can hold",
		"nominate --may-grant db --standing":                "only a member that can issue tokens",
		"nominate --may-grant db --mode client":             "only a member that can issue tokens",
		"nominate --may-grant db --no-nominate":             "only a member that can issue tokens",
		"query --filter role:db":                            "cannot select by role",
		"order --service hello.Greeter?role:db":             "key must be",
		"nominate --role a,b,c,d,e,f,g,h,i,j,k,l,m,n,o,p,q": "too many roles",
	} {
		if got := run(t, "", nil, append(strings.Fields(line), "--dir", f.Dir)...); got.code != cli.ExitUsage || !strings.Contains(got.err, want) {
			t.Errorf("%s: exit %d (want %d), stderr %s", line, got.code, cli.ExitUsage, got.err)
		}
	}
}

// The founder key signs a grant only if it matches both the command line and the preview, whatever the node asks for.
// Each case has a command line and the grant that the node asks the key to sign.
func TestFounderKeySignsOnlyTheRequestedGrants(t *testing.T) {
	const token = "0100000000000000"
	founder, _ := pki.NewIdentity(rand.Reader)
	genesis, _ := pki.Found(rand.Reader, founder, "test", time.Now())
	// subject is the admission chain of node-c, which borrows the founder's key and ID. other is the chain of a
	// different member.
	subject, _ := pki.AdmitRoot(founder, genesis, founder.Key(), time.Now())
	other, _ := pki.AdmitRoot(founder, genesis, pki.Key{1}, time.Now())
	target := founder.ID()
	web, _ := pki.NewRoles("web")
	db, _ := pki.NewRoles("db")
	chain := subject.Hash()
	for _, c := range []struct {
		line     string
		asked    pki.Grant
		unlisted bool // the preview lists a grant of only web, instead of asked
		signs    bool
	}{
		{"roles set node-c web", pki.Grant{Chain: chain, Roles: web}, false, true},
		{"roles set node-c web", pki.Grant{Chain: chain, Roles: db}, false, false},
		{"roles set node-c web", pki.Grant{Chain: chain, Roles: web, MayGrant: db}, false, true},
		{"roles set node-c web", pki.Grant{Chain: chain, Roles: web, MayGrant: db}, true, false},
		{"roles set node-c web", pki.Grant{Token: pki.TokenID{1}, Roles: web}, false, false},
		{"roles set node-c web", pki.Grant{Chain: other.Hash(), Roles: web}, false, false},
		{"roles set node-c web", pki.Grant{Chain: [32]byte{1}, Roles: web}, false, false},
		{"roles set node-c --none", pki.Grant{Chain: chain, MayGrant: db}, false, false},
		{"roles set web --token " + token, pki.Grant{Token: pki.TokenID{1}, Roles: web}, false, true},
		{"roles set web --token " + token, pki.Grant{Token: pki.TokenID{2}, Roles: web}, false, false},
		{"roles set web --token " + token, pki.Grant{Chain: chain, Roles: web}, false, false},
		{"evict node-c --yes --keep-others", pki.Grant{Chain: chain, Roles: web}, false, true},
		{"evict node-c --yes --keep-others", pki.Grant{Chain: chain}, true, false},
		{"evict node-c --yes --keep-others", pki.Grant{Chain: chain, Roles: db}, false, false},
		{"evict node-c --yes --keep-others", pki.Grant{Token: pki.TokenID{1}, Roles: web}, false, false},
		{"evict node-c --yes", pki.Grant{Chain: chain, Roles: web}, false, false},
	} {
		f := serveGranter(t)
		keyFile, _ := f.FounderKey(t)
		f.asked = c.asked
		f.Payload = pki.Revocation{Node: target, Out: strings.HasPrefix(c.line, "evict"), Version: 1}
		f.asked.Version = 1
		f.subject = subject
		f.Shows[0].Peers[1].Id = target.String() // node-c
		if c.asked.Chain == other.Hash() {
			f.subject = other
		}
		listed := &adminpb.Grant{Roles: c.asked.Roles.Names(), MayGrant: c.asked.MayGrant.Names()}
		if c.unlisted {
			listed = &adminpb.Grant{Roles: web.Names()}
		}
		f.Previewed = &adminpb.EvictResponse{
			Grants: []*adminpb.Grant{listed}, Members: []*adminpb.Admission{{Id: clitest.FakeID(4), Action: "keep", Roles: web.Names()}},
		}
		got := run(t, "", nil, append(strings.Fields(c.line), "--founder-key", keyFile, "--dir", f.Dir)...)
		if (f.signed == 1) != c.signs || (got.code == cli.ExitDone) != c.signs || strings.Contains(got.err, "refusing to sign") == c.signs {
			t.Errorf("%s, asked for %v: signed %d, exit %d, %s", c.line, c.asked, f.signed, got.code, got.err)
		}
	}
}

// Commands show roles and filter by them. node-b has the role db. node-c only has the tag role=db, which must not count.
func TestPeersShowRoles(t *testing.T) {
	f := serveGranter(t)
	s := f.Shows[0]
	s.Self.Roles, s.Peers[0].Roles, s.Peers[1].Tags = []string{"ops"}, []string{"db"}, map[string]string{"role": "db"}
	f.outside = []*adminpb.Peer{{Id: s.Peers[0].GetId(), Name: "node-b"}, {Id: clitest.FakeID(20), Name: "far"}}
	// check looks for want in the output, with whitespace collapsed. In want, ^ and $ stand for the start and the end.
	check := func(line string, code int, want string) {
		t.Helper()
		got := run(t, "", nil, append(strings.Fields(line), "--dir", f.Dir)...)
		if out := strings.Join(strings.Fields(got.out), " "); got.code != code || !strings.Contains("^"+out+"$", want) {
			t.Errorf("%s: got %+v, want exit %d and %q", line, got, code, want)
		}
	}
	check("peers -f role:db -o name", cli.ExitDone, "^node-b$")
	check("peers", cli.ExitDone, "node-b alive server db ")
	check("status", cli.ExitDone, " roles ops ")
	check("why node-b", cli.ExitDone, " roles db ")

	// Beyond the view, roles come from the admissions. That far has none is an error only for a filter by role.
	check("peers --all -f role:web", cli.ExitUnreachable, "")
	check("peers --all -f name:far -o name", cli.ExitDone, "^far$")
	f.admitted = []*adminpb.Admission{{Id: clitest.FakeID(20), Name: "far", Roles: []string{"web"}}}
	check("peers --all -f role:web -o name", cli.ExitDone, "^far$")
	check("peers --all -f role:db -o name", cli.ExitDone, "^node-b$")
	f.Gap = "1 member did not answer"
	check("roles", cli.ExitUnreachable, " far ")
}
