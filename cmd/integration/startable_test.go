package integration

import (
	"context"
	crand "crypto/rand"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// memberDir returns the data directory of a stopped member. depth is the length of its admission chain, which is 1 for a
// root, and seeds are addresses that were added at run time. A root is in server mode, whatever mode says.
func memberDir(t *testing.T, mode pki.Mode, depth int, seeds ...string) string {
	t.Helper()
	dir := filepath.Join(testenv.ShortTempDir(t), "n")
	now := time.Now()
	d := must(store.Open(must(dir, store.Create(dir))))
	keys := make([]*pki.Identity, depth+1) // the founder key, then the subject of each link
	for i := range depth {
		keys[i] = must(pki.NewIdentity(crand.Reader))
	}
	keys[depth] = must(d.EnsureIdentity(crand.Reader))
	genesis := must(pki.Found(crand.Reader, keys[0], "test", now))
	chain := must(pki.AdmitRoot(keys[0], genesis, keys[1].Key(), now))
	for i := 1; i < depth; i++ {
		nomination := pki.Nomination{
			Network: genesis.Network(), Nominator: keys[i].Key(), TokenKey: must(pki.NewIdentity(crand.Reader)).Key(), Mode: pki.Server,
			NotBefore: now.Unix(), NotAfter: now.Add(time.Hour).Unix(), Uses: 1, Version: 1,
		}
		if i == depth-1 {
			nomination.Mode = mode
		}
		nomination.MayNominate = nomination.Mode == pki.Server
		chain = must(chain.Admit(keys[i], keys[i+1].Key(), nomination, now))
	}
	if err := errors.Join(d.SaveMembership(genesis, chain), d.Save(store.Changes{AddedSeeds: seeds, AddedSeedsChanged: true}), d.Close()); err != nil {
		t.Fatal(err)
	}
	return dir
}

// cancelOnWrite stops g2g serve when it prints its ready line.
type cancelOnWrite func()

func (c cancelOnWrite) Write(b []byte) (int, error) {
	c()
	return len(b), nil
}

// tryServe runs g2g serve until it is ready, and returns its output if it fails instead.
func tryServe(t *testing.T, dir string) error {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), clitest.Timeout)
	defer cancel()
	log := must(os.Create(filepath.Join(filepath.Dir(dir), "log")))
	defer log.Close()
	code := newApp(strings.NewReader(""), cancelOnWrite(cancel), log, nil).Run(ctx, []string{"serve", "--dir", dir})
	if code == 0 && errors.Is(ctx.Err(), context.Canceled) {
		return nil
	}
	return fmt.Errorf("exit status %d: %s", code, must(io.ReadAll(io.NewSectionReader(log, 0, 1<<20))))
}

// A configGenerator generates settings at and near their limits. Nodes dial only the test's own listeners.
type configGenerator struct {
	*rand.Rand
	ports []string // were free a moment ago
	sinks []string // for seeds and backends
}

func (d configGenerator) pick(values ...string) string { return values[d.IntN(len(values))] }

// list returns no items, a few or the most that are allowed.
func (d configGenerator) list(most int, item func(i int) string) (items []string) {
	for i := range []int{0, 1, 2, most}[d.IntN(4)] {
		items = append(items, item(i))
	}
	return items
}

// listen returns a listen address with one of the hosts and one of the generator's ports.
func (d configGenerator) listen(hosts ...string) string {
	return d.pick(hosts...) + ":" + d.pick(d.ports...)
}

// generators has a function for each setting, which returns its value as an environment variable.
func (d configGenerator) generators() map[string]func() string {
	oneOf := func(values ...string) func() string { return func() string { return d.pick(values...) } }
	list := func(most int, item func(int) string) func() string {
		return func() string { return strings.Join(d.list(most, item), ",") }
	}
	listen := func() string { return d.listen("127.0.0.1", "localhost", "0.0.0.0", "[::]", "") }
	boolean := oneOf("true", "false")
	id := clitest.FakeID(1)
	return map[string]func() string{
		"name":     oneOf("a", "0", "a..b", strings.Repeat("n", config.MaxNameLength)),
		"services": list(config.MaxSeeds, func(i int) string { return d.sinks[i] }),
		"tags":     list(pki.MaxTags, func(i int) string { return fmt.Sprintf("k%02d=é%010d", 63-i, i) }),
		"gossip.advertise": list(config.MaxAdvertise, func(i int) string { // never dialed, because the node has no peers
			return strings.Repeat(strings.Repeat("h", 60)+".", d.IntN(3)) + fmt.Sprintf("h%d.invalid:65535", i)
		}),
		"gossip.listen": listen, "register.listen": listen,
		"monitor.listen":   func() string { return d.pick("", listen()) },
		"gossip.interval":  oneOf("100ms", "100.5ms", "1h"),
		"signature.period": oneOf("100ms", "101ms", "1s", "1s", "17s", "59m", "1h", "1h", "1.0005s"),
		"signature.source": oneOf(config.SourceData, config.SourceApplication),
		"data.rate":        oneOf("0", "1", "64MiB"),
		"data.capacity":    oneOf("0", "1", "1000000"),
		"dead.keep":        oneOf("0s", "1ns", "720h"),
		"view.size":        oneOf("0", "1", "3500"),
		"order.rebuild":    oneOf("1s", "1.0005s", "1h"),
		"leaf.life":        oneOf("1m", "60.5s", "720h"),
		"stop.timeout":     oneOf("0s", "1ns", "1h"),
		"outbound.proxy":   oneOf("", "env", "socks5://u:p@127.0.0.1:1"),
		"log.format":       oneOf("text", "json"),
		"log.level":        oneOf("debug", "info", "warn", "error"),
		"stale.strict":     boolean, "order.strict": boolean, "handlers.serf": boolean, "relay.offer": boolean, "relay.direct": boolean,
		"proxy.patient":     boolean,
		"proxy.max_message": oneOf("0", "64KiB", "256MiB"),
		"proxy.window":      oneOf("0", "64KiB", "64MiB"),
		"proxy.memory":      oneOf("0", "64MiB", "1280MiB", "1280MiB", "1024GiB", "1024GiB"),
		"relay.rate":        oneOf("0", "32KiB", "1024GiB"),
		"relay.use": func() string {
			return d.pick("auto", "none", id, list(config.MaxRelayUse, func(i int) string { return fmt.Sprint("r", i) })())
		},
		"route": list(3, func(i int) string {
			name := []string{"redis-cache", d.pick("g2g_x.redis__cache", "db", "a_b"), strings.Repeat("a-", 29) + "a"}[i]
			return name + "=" + d.sinks[0] + "?protocol=tcp&allow=" + d.pick("*", id, id+"&proxy_protocol=true")
		}),
		"forward": func() string {
			shared := d.listen("127.0.0.1", "localhost")
			return d.pick("pg-1="+shared+"?protocol=tcp&allow=*", list(config.MaxForwards, func(i int) string {
				return fmt.Sprintf("pkg.S%d%s=%s?allow=*%s", i, d.pick("", "?zone=eu"), shared, d.pick("", "&wait=true", "&pick=order"))
			})())
		},
		"on": list(config.MaxHandlers, func(i int) string {
			return d.pick("dead", "member-join", "user:a", fmt.Sprint("query:Q", i)) + "=" + filepath.Join(os.TempDir(), "missing", fmt.Sprint(i)) + "?allow=*"
		}),
	}
}

// freePorts returns count different loopback ports that were free a moment ago.
func freePorts(t *testing.T, count int) []string {
	t.Helper()
	if count == 0 {
		return nil
	}
	l := must(net.Listen("tcp", "127.0.0.1:0"))
	defer l.Close() // after the others are chosen, so that they differ
	_, port, _ := net.SplitHostPort(l.Addr().String())
	return append(freePorts(t, count-1), port)
}

// silentListeners returns the addresses of listeners that close every connection.
func silentListeners(t *testing.T, count int) (addresses []string) {
	t.Helper()
	for range count {
		l := must(net.Listen("tcp", "127.0.0.1:0"))
		t.Cleanup(func() { _ = l.Close() })
		go func() {
			for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
				_ = conn.Close()
			}
		}()
		addresses = append(addresses, l.Addr().String())
	}
	return addresses
}

// withPadding returns c with routes whose names have a total of size bytes.
func withPadding(c config.Config, size int) config.Config {
	c.Routes = slices.Clone(c.Routes)
	for i := 0; size > 0; i, size = i+1, size-pki.MaxServiceName {
		name := fmt.Sprintf("p%02d", i) + strings.Repeat("x", max(0, min(size, pki.MaxServiceName)-3))
		c.Routes = append(c.Routes, config.Rule{Service: name, Address: "127.0.0.1:1", NoHealthCheck: true, Allow: config.Allow("*")})
	}
	return c
}

// Every configuration that g2g config check accepts can start, even if it fills the member record to the last byte. One that it
// refuses by more than a small margin cannot.
func TestAcceptedConfigurationsStart(t *testing.T) {
	testenv.Medium(t)
	for _, k := range config.Keys() {
		if (configGenerator{}).generators()[k.Path] == nil {
			t.Fatalf("add the setting %s to configGenerator.generators", k.Path)
		}
	}
	const margin = 64 // bytes that the check may reserve for leaving, revoking and the address of localhost
	seeds := testenv.ByTier[uint64](15, 30, 60)
	started := 0
	sinks := silentListeners(t, 68) // the last 8 serve as the seed addresses that were added at run time
	for seed := range seeds {
		d := configGenerator{rand.New(rand.NewPCG(seed, 0)), append(freePorts(t, 3), "0", "0", "0"), sinks}
		environment, generators := map[string]string{}, d.generators()
		for _, k := range config.Keys() {
			environment[k.Env] = generators[k.Path]()
		}
		loaded, err := config.Load(t.TempDir(), func(name string) string { return environment[name] }, nil)
		if err != nil {
			continue // the random settings are invalid
		}
		mode, depth := pki.Server, []int{1, 2, 7, pki.MaxDepth}[d.IntN(4)]
		if depth > 1 && d.IntN(4) == 0 {
			mode = pki.Client
		}
		dir := memberDir(t, mode, depth, d.list(8, func(i int) string { return d.sinks[60+i] })...)
		accepted := func(padding int) bool {
			if err := clitest.WriteFile(dir, config.FileName, string(config.Template(withPadding(loaded.Config, padding)))); err != nil {
				t.Fatal(err)
			}
			return run(t, "", nil, "config", "check", "--dir", dir).code == 0
		}
		// Bisect for the most padding that the check accepts.
		fits, refused := -1, pki.MaxPayload+1
		for refused-fits > 1 {
			if middle := (fits + refused) / 2; accepted(middle) {
				fits = middle
			} else {
				refused = middle
			}
		}
		// The largest accepted configuration must start. Calling accepted again writes it to the file.
		if fits >= 0 && accepted(fits) {
			started++
			if err := tryServe(t, dir); err != nil && !takenByOthers(d.ports) {
				t.Errorf("seed %d: accepted with %d bytes of padding, but: %v", seed, fits, err)
			}
		}
		// A configuration that is larger by the margin must not start.
		if fits < pki.MaxPayload && !accepted(refused+margin) && tryServe(t, dir) == nil {
			t.Errorf("seed %d: the node starts, although config check refuses it: %s", seed, run(t, "", nil, "config", "check", "--dir", dir).err)
		}
	}
	// The test proves little if the generator rarely produces a configuration that is accepted.
	if started < int(seeds)/5 {
		t.Errorf("only %d of %d configurations were accepted", started, seeds)
	}
}

// takenByOthers reports whether another process is using one of the ports.
func takenByOthers(ports []string) bool {
	return slices.ContainsFunc(ports, func(port string) bool {
		l, err := net.Listen("tcp", ":"+port)
		return err != nil || l.Close() != nil
	})
}

// wantFailure reports an error unless the command has failed, and its output contains each wanted string.
func wantFailure(t *testing.T, c call, want ...string) {
	t.Helper()
	if c.code == 0 {
		t.Errorf("the command succeeded: %s%s", c.out, c.err)
	}
	clitest.WantContains(t, c.out+c.err, want...)
}

// Commands refuse settings with which the node could not start. The member has the longest possible admission chain,
// which leaves the least space for routes in its member record.
func TestCommandsRefuseWhatCannotStart(t *testing.T) {
	dir := memberDir(t, pki.Server, pki.MaxDepth)
	path := filepath.Join(dir, config.FileName)
	g2g := func(args ...string) call { return run(t, "", nil, append(args, "--dir", dir)...) }
	large := withPadding(config.Default(), 4000)
	large.Gossip.Listen, large.Register.Listen = "127.0.0.1:0", "127.0.0.1:0"
	addRoutes := []string{"route", "add", "--backend", "127.0.0.1:1", "--allow", "*"}
	for _, r := range large.Routes {
		addRoutes = append(addRoutes, r.Service)
	}

	// Edits are refused before they reach the file.
	wantFailure(t, g2g(addRoutes...), "too large", "the file was not changed")
	wantFailure(t, g2g("config", "set", "gossip.listen", "224.0.0.1:7401"), "multicast")
	wantFailure(t, g2g("config", "set", "signature.period", "100.5ms"), "whole number of milliseconds")
	if runtime.GOOS == "linux" {
		wantFailure(t, g2g("forward", "add", "a.B", "--allow", "*", "--listen", "127.0.0.1"+config.Default().Gossip.Listen), "gossip.listen", "the same port")
	}
	if _, err := os.Stat(path); err == nil {
		t.Error("a refused edit wrote the file")
	}

	// Doctor and config check refuse an oversized file that was written by hand.
	if err := os.WriteFile(path, config.Template(large), 0o600); err != nil {
		t.Fatal(err)
	}
	wantFailure(t, g2g("doctor"), "too large")
	wantFailure(t, run(t, "", []string{"G2G_DIR=" + dir}, "config", "check", path), "too large")
	// Checking the file without this member, and an edit that starts to repair it, succeed with a warning.
	elsewhere := run(t, "", []string{"G2G_DIR=" + t.TempDir()}, "config", "check", path)
	repair := g2g("route", "remove", large.Routes[0].Service)
	for c, warning := range map[call]string{elsewhere: "or more links", repair: "too large"} {
		if c.code != 0 || !strings.Contains(c.err, warning) {
			t.Errorf("want success with the warning %q: %+v", warning, c)
		}
	}

	// init and join refuse such settings from the environment. A new network provides the token for join.
	addresses := silentListeners(t, 2)
	founded := run(t, "", nil, "init", "--dir", filepath.Join(t.TempDir(), "a"), "--listen", addresses[0], "--register", addresses[1], "-o", "wide")
	_, token, _ := strings.Cut(founded.out, "server token")
	token = strings.Fields(strings.TrimPrefix(token, ":"))[0]
	var routes []string
	for i := range 10 {
		routes = append(routes, fmt.Sprintf("s%d=127.0.0.1:1?allow=%s*", i, strings.Repeat(clitest.FakeID(1)+"+", 200)))
	}
	for variable, want := range map[string]string{
		"G2G_ROUTE=a-b=127.0.0.1:1?protocol=tcp&allow=*,g2g_x.a__b=127.0.0.1:1": "escaped form",
		"G2G_ROUTE=" + strings.Join(routes, ","):                                "cannot save the settings",
	} {
		fresh := filepath.Join(t.TempDir(), "b")
		wantFailure(t, run(t, "", []string{variable}, "init", "--dir", fresh), want)
		wantFailure(t, run(t, "", []string{variable}, "join", token, "--dir", fresh), want)
	}
}

// A node with gossip port 0 reuses its previous gossip port. It must still start if that port has since been configured
// as the registration port.
func TestRememberedPortYieldsToConfiguredOne(t *testing.T) {
	dir := memberDir(t, pki.Server, 1)
	port := freePorts(t, 1)
	for _, settings := range []string{
		"gossip.listen = '127.0.0.1:PORT'\nregister.listen = '127.0.0.1:0'", "gossip.listen = '127.0.0.1:0'\nregister.listen = '127.0.0.1:PORT'",
	} {
		err := errors.Join(clitest.WriteFile(dir, config.FileName, strings.ReplaceAll(settings, "PORT", port[0])), tryServe(t, dir))
		if err != nil && !takenByOthers(port) {
			t.Error(err)
		}
	}
}
