package integration

import (
	"archive/tar"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/access"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

// storedReleases lists the releases that have an archive in testdata/releases. The script .ci/fixture makes one.
var storedReleases = []storedRelease{
	{name: "0.1"},
	{name: "0.2"},
	{name: "0.3", backup: true, revocations: true},
	{name: "0.4", backup: true, revocations: true, columns: true},
	{name: "0.5", backup: true, revocations: true, columns: true},
	{name: "0.6", backup: true, revocations: true, columns: true},
	{name: "0.7", backup: true, revocations: true, columns: true},
	{name: "0.8", backup: true, revocations: true, columns: true},

	// A samples.db gets schema 2 above 100,000 samples, which take 8 MB. This is 0.8 with that threshold lowered to 10.
	{name: "0.8-schema2", backup: true, revocations: true, columns: true},
}

// A storedRelease says what a release can store, beyond that which its facts show.
type storedRelease struct {
	name        string
	backup      bool // it has g2g backup
	revocations bool // it saves revoked certificates in a table
	columns     bool // it saves column names and unexpired broadcasts
}

// storedMembers names the data directories of an archive, in the order of their addresses.
var storedMembers = []string{"first", "second", "client", "vouched", "stolen"}

// networkFacts is what a release reported of its network just before the nodes stopped. A field is empty if the release
// lacks the feature.
type networkFacts struct {
	Made          time.Time
	Members       map[string]memberFacts
	Token         string // unused
	StandingToken string `json:"standing_token"`
	Stolen        string // the ID of an evicted member
	Vouched       string // the ID of a member that a vouch keeps, although its token is evicted
}

type memberFacts struct {
	ID, Name, Network string
	Settings, Tags    map[string]string
	Peers, Admitted   []string
	Tokens            []string
	Samples           [][]float32
	Received          int
	Origins           map[string]int
	Roles             map[string][]string
}

// A storedNetwork is an unpacked archive.
type storedNetwork struct {
	*testNetwork
	storedRelease
	facts   networkFacts
	nodes   map[string]*testNode
	dir     string
	expired bool // the tokens and certificates have expired
}

// TestStoredDataOfEveryRelease opens the data directories and the backup that each release has written. Each member must
// have what that release reported, without a peer to ask. The members must then find each other, and work as a network.
func TestStoredDataOfEveryRelease(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	const minutes, years = 2 * time.Minute, 10 * halfYear

	for _, release := range storedReleases {
		run := func(name string, age time.Duration, prepare func(*storedNetwork)) {
			t.Run(release.name+"/"+name, func(t *testing.T) {
				runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
					s := nw.unpackRelease(release)
					nw.advance(time.Until(s.facts.Made) + age)
					if age == years {
						s.expire()
					}
					prepare(s)
					s.checkTogether()
				})
			})
		}

		run("directories", minutes, (*storedNetwork).checkEachAlone)
		run("directories years later", years, (*storedNetwork).checkEachAlone)
		if release.backup {
			run("backup", minutes, (*storedNetwork).checkRestored)
			run("backup years later", years, (*storedNetwork).checkRestored)
		}
	}
}

// unpackRelease returns the stopped nodes of a release's archive.
func (nw *testNetwork) unpackRelease(release storedRelease) *storedNetwork {
	s := &storedNetwork{testNetwork: nw, storedRelease: release, nodes: map[string]*testNode{}, dir: nw.t.TempDir()}
	testutil.NoError(nw.t, unpackArchive(filepath.Join("testdata", "releases", release.name+".tar.gz"), s.dir))
	testutil.NoError(nw.t, json.Unmarshal(s.readFile("facts.json"), &s.facts))

	for i, name := range storedMembers {
		tn := nw.newNode(i)
		tn.name = name
		tn.dir = filepath.Join(s.dir, name)
		s.nodes[name] = tn
	}
	return s
}

func unpackArchive(path, dir string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	plain, err := gzip.NewReader(f)
	if err != nil {
		return err
	}

	for archive := tar.NewReader(plain); ; {
		entry, err := archive.Next()
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		case entry.Typeflag == tar.TypeDir:
			err = os.Mkdir(filepath.Join(dir, entry.Name), 0o700)
		default:
			err = os.WriteFile(filepath.Join(dir, entry.Name), testutil.Must(io.ReadAll(archive)), 0o600)
		}
		if err != nil {
			return err
		}
	}
}

func (s *storedNetwork) readFile(name string) []byte {
	return testutil.Must(os.ReadFile(filepath.Join(s.dir, name)))
}

// expire removes the vouched member from the facts, because its membership has ended with its standing token.
func (s *storedNetwork) expire() {
	s.expired = true
	stays := func(id string) bool { return id != s.facts.Vouched }
	for name, m := range s.facts.Members {
		m.Peers = lists.Filter(m.Peers, stays)
		m.Admitted = lists.Filter(m.Admitted, stays)
		s.facts.Members[name] = m
	}
	s.facts.Vouched = ""
}

// start starts a member with the settings of its own g2g.toml.
func (s *storedNetwork) start(name string) (*testNode, config.Loaded) {
	tn := s.nodes[name]
	loaded, err := config.LoadFile(filepath.Join(tn.dir, config.FileName))
	if err != nil {
		s.t.Fatalf("%s: %v", name, err)
	}
	tn.cfg = loaded.Config
	tn.start()
	return tn, loaded
}

func (s *storedNetwork) checkEachAlone() {
	s.checkFiles()
	for _, name := range slices.Sorted(maps.Keys(s.facts.Members)) {
		s.checkAlone(name)
	}
}

// checkRestored replaces the directory of the first member with its backup. A restore revokes the unused token.
func (s *storedNetwork) checkRestored() {
	s.nodes["first"].restore(s.readFile("backup.tar.gz"))
	s.facts.Token = ""
	s.checkAlone("first")
}

// checkFiles checks the files of the first member that a backup omits, or that its facts do not show.
func (s *storedNetwork) checkFiles() {
	path := s.nodes["first"].dir
	dir := testutil.Must(store.Open(path))
	defer dir.Close()
	if s.columns {
		names, _, err := dir.Samples().Columns()
		testutil.NoError(s.t, err)
		expectSameSet(s.t, "column names", names, []string{"u", "v"})
	}

	genesis, _, _, err := dir.Membership()
	testutil.NoError(s.t, err)
	tables := dir.Tables(genesis, func(err error) { s.t.Errorf("tables: %v", err) })
	if s.facts.Stolen != "" && len(tables.Heard) == 0 {
		s.t.Error("the IDs of the delivered broadcasts are lost")
	}
	if s.columns && len(tables.Broadcasts) != 3 {
		s.t.Errorf("got %d saved broadcasts, want 3", len(tables.Broadcasts))
	}
	if s.revocations {
		revoked := lists.Map(tables.CertRevocations, func(c *view.MemberRecord) string { return c.Name })
		expectSameSet(s.t, "members with revoked certificates", revoked, []string{"second"})
		sender := testutil.Must(pki.ParseID(s.facts.Members["second"].ID))
		if marks, err := dir.QueryMarks(); err != nil || marks[sender] == 0 {
			s.t.Errorf("got the query marks %v (%v), want one for the second member", marks, err)
		}
	}
}

// checkAlone compares a member with its facts while no other runs, so that it can know them only from its files.
func (s *storedNetwork) checkAlone(name string) {
	want := s.facts.Members[name]
	tn, loaded := s.start(name)
	defer tn.stop()
	s.settle()

	state := tn.adminSnapshot()
	got := []string{state.ID.String(), state.Name, state.Genesis.Network().String()}
	expectSameSet(s.t, name+"'s ID, name and network", got, []string{want.ID, want.Name, want.Network})
	if name == "first" && tn.founderKey().Key() != state.Genesis.Founder {
		s.t.Error("founder.key is not the network's founder key")
	}

	settings := map[string]string{}
	for _, e := range loaded.Entries() {
		settings[e.Key] = e.Value
	}
	for key, value := range want.Settings {
		if settings[key] != value {
			s.t.Errorf("%s's setting %s: got %q, want %q", name, key, settings[key], value)
		}
	}
	if !maps.Equal(tn.Tags(), want.Tags) {
		s.t.Errorf("%s's tags: got %v, want %v", name, tn.Tags(), want.Tags)
	}

	if !s.expired {
		expectSameSet(s.t, name+"'s tokens", tokenIDs(state.Gossip), want.Tokens)
	}
	s.checkAccess(tn, want)
	s.checkSamples(tn, want)
}

// tokenIDs returns the IDs of the known tokens. The record of a standing token is among the revocation records.
func tokenIDs(state *gossip.Snapshot) []string {
	ids := lists.Map(state.Nominations, func(n records.SignedNomination) string { return n.TokenID().String() })
	for _, r := range state.Revocations {
		if r.Joins != 0 && !slices.Contains(ids, r.Token.String()) {
			ids = append(ids, r.Token.String())
		}
	}
	return ids
}

// checkAccess compares the member's admissions, evictions and roles with its facts.
func (s *storedNetwork) checkAccess(tn *testNode, want memberFacts) {
	evicts := slices.ContainsFunc(tn.gossipSnapshot().Revocations, func(r records.SignedRevocation) bool { return r.Out && r.Node.String() == s.facts.Stolen })
	if s.facts.Stolen != "" && !evicts {
		s.t.Errorf("%s has lost the eviction of the stolen member", tn.name)
	}

	members := testutil.Must(tn.parts.Evictor.Admissions(context.Background(), "")).Members
	admitted := lists.Map(members, func(m access.Member) string { return m.ID.String() })
	if len(want.Admitted) > 0 {
		expectSameSet(s.t, tn.name+"'s admitted members", admitted, want.Admitted)
	}
	// Without a record of admissions, the issuer of a token knows a client only from the token's claim.
	if tn.name == "first" && !slices.Contains(admitted, s.facts.Members["client"].ID) {
		s.t.Errorf("first's admitted members: got %q, want the client among them", admitted)
	}

	for _, m := range members {
		expectSameSet(s.t, "the roles of "+m.Name+" on "+tn.name, m.Roles.Roles.Names(), want.Roles[m.ID.String()])
	}
}

// checkSamples compares the member's samples with its facts.
func (s *storedNetwork) checkSamples(tn *testNode, want memberFacts) {
	ctx := context.Background()
	got := testutil.Must(tn.DrawData(ctx, 1000))
	slices.SortFunc(got, slices.Compare)
	slices.SortFunc(want.Samples, slices.Compare)
	if !slices.EqualFunc(got, want.Samples, slices.Equal) {
		s.t.Errorf("%s's samples: got %v, want %v", tn.name, got, want.Samples)
	}
	if stat := testutil.Must(tn.DataStat(ctx)); stat.Received != want.Received {
		s.t.Errorf("%s has %d samples from peers, want %d", tn.name, stat.Received, want.Received)
	}
	if want.Origins != nil && !maps.Equal(tn.samplesByOrigin(), want.Origins) {
		s.t.Errorf("%s's samples by origin: got %v, want %v", tn.name, tn.samplesByOrigin(), want.Origins)
	}
}

func (tn *testNode) samplesByOrigin() map[string]int {
	counts := map[string]int{}
	for _, origin := range testutil.Must(tn.parts.Replicator.Origins()) {
		counts[origin.ID.String()] = origin.Count
	}
	return counts
}

// checkTogether starts all members, which have only the saved addresses of each other.
func (s *storedNetwork) checkTogether() {
	first, _ := s.start("first")
	second, _ := s.start("second")
	client, _ := s.start("client")
	servers := []*testNode{first, second}
	if s.facts.Vouched != "" {
		vouched, _ := s.start("vouched")
		servers = append(servers, vouched)
	}
	s.waitForAlivePeers(rejoinTimeout, servers, len(servers)-1)
	s.waitForAlivePeers(rejoinTimeout, []*testNode{client}, len(servers))
	for _, tn := range []*testNode{first, second, client} {
		alive := lists.Filter(tn.gossipSnapshot().Peers, func(p gossip.Peer) bool { return p.Mode == pki.Server && p.State == view.Alive })
		ids := lists.Map(alive, func(p gossip.Peer) string { return p.ID.String() })
		expectSameSet(s.t, tn.name+"'s peers", ids, s.facts.Members[tn.name].Peers)
	}

	if s.facts.Stolen != "" {
		stolen, _ := s.start("stolen")
		stolen.expectRefusedBy("evicted", servers...)
		stolen.stop()
	}
	s.checkReplication(servers)
	s.checkTokens(second)
	stopAll(append(servers, client))
}

// checkReplication checks that each sample reaches all servers under its origin, which can then delete it everywhere.
func (s *storedNetwork) checkReplication(servers []*testNode) {
	loaded := map[string]int{}
	for _, m := range s.facts.Members {
		if own := len(m.Samples) - m.Received; own > 0 {
			loaded[m.ID] = own
		}
	}
	allAgree := func() bool {
		return !slices.ContainsFunc(servers, func(tn *testNode) bool { return !maps.Equal(tn.samplesByOrigin(), loaded) })
	}
	s.waitFor(5*time.Minute, "every server has each origin's samples", allAgree)

	testutil.Must(servers[0].parts.Replicator.Clear(false))
	delete(loaded, servers[0].ID().String())
	s.waitFor(5*time.Minute, "every server has deleted the first one's samples", allAgree)
}

// checkTokens checks that the tokens admit a member through a server that did not issue them, until they expire.
func (s *storedNetwork) checkTokens(at *testNode) {
	for i, token := range []string{s.facts.Token, s.facts.StandingToken} {
		if token == "" {
			continue
		}
		joiner, err := s.joinWithToken(len(storedMembers)+i, token, at)
		joiner.stop()
		switch {
		case !s.expired && err != nil:
			s.t.Errorf("join with token %d: %v", i, err)
		case s.expired && (err == nil || !strings.Contains(err.Error(), "expired")):
			s.t.Errorf("join with the expired token %d: got %v, want it refused", i, err)
		}
	}
}

func expectSameSet(t *testing.T, what string, got, want []string) {
	t.Helper()
	if !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))) {
		t.Errorf("%s: got %q, want %q", what, got, want)
	}
}
