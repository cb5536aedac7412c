// Package monitor exposes a node's Prometheus metrics, HTTP health checks and gRPC health service.
//
// The responses contain no node names, addresses or IDs, so they can be served to a metrics scraper
// without revealing the network's members.
//
// An embedded node does not open a monitoring port, even if Config.Monitor.Listen is set. Serve
// [Handler] from your own HTTP server instead:
//
//	server := &http.Server{Addr: cfg.Monitor.Listen, Handler: monitor.Handler(n)}
//	err := server.ListenAndServe()
//
// Package node must not import this package, which would link Prometheus into every program.
package monitor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/admin"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/instance"
	"github.com/g2g-net/g2g/node/internal/proxy"
	"github.com/g2g-net/g2g/proto/health"
)

const (
	// pollTimeout is the longest that a healthy node takes to respond.
	pollTimeout = 2 * time.Second
	// cacheLife limits how often the node is polled, however many requests arrive.
	cacheLife = 200 * time.Millisecond
)

// A source supplies the state and counters of the monitored node.
type source interface {
	// Snapshot returns the node's state. With confirmBackends, it first tests the backends whose health is unknown.
	Snapshot(ctx context.Context, confirmBackends bool) (core.Snapshot, error)
	Counters() []admin.Counter
}

// sourceOf returns the source for n, which may be nil.
func sourceOf(n *node.Node) source {
	if n == nil {
		return unstarted{}
	}
	in := (*instance.Handle)(n).Instance()
	in.MarkMonitored()
	return running{in}
}

// running is the source for a node that exists.
type running struct{ *instance.Instance }

func (n running) Snapshot(ctx context.Context, confirmBackends bool) (core.Snapshot, error) {
	p, err := n.Instance.Snapshot(ctx)
	isMember := err == nil && p.Gossip != nil
	if isMember && confirmBackends {
		p.Routes = n.Services.ConfirmBackends(ctx)
	}
	return p, err
}

// unstarted is the source for a node that does not exist yet.
type unstarted struct{}

func (unstarted) Snapshot(context.Context, bool) (core.Snapshot, error) {
	return core.Snapshot{Version: node.Version}, nil
}

func (unstarted) Counters() []admin.Counter { return nil }

// Handler returns an HTTP handler that serves the following paths:
//
//	/metrics               Prometheus metrics for the node, the Go runtime and the process
//	/healthz               200 if the node's event loop responds, otherwise 503
//	/readyz                200 if the node can serve calls, otherwise 503 with the reason
//	/readyz/backends       like /readyz, but also 503 unless the backend of every route is up
//	/grpc.health.v1.Health the gRPC health service (requires HTTP/2); service "" mirrors /readyz
//
// A node is not ready if it is not a member, is shutting down, has stalled or cannot be reached by
// its peers. Dead peers and partitions do not affect readiness. A nil node stands for one that has not started yet,
// and is healthy but not ready.
func Handler(n *node.Node) http.Handler { return handler(sourceOf(n)) }

func handler(s source) http.Handler {
	cache := &reportCache{source: s}
	registry := prometheus.NewRegistry()
	registry.MustRegister(collector{cache}, collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", requireResponsive(cache, promhttp.HandlerFor(registry, promhttp.HandlerOpts{})))
	mux.Handle("GET /healthz", requireResponsive(cache, http.HandlerFunc(serveOK)))
	mux.HandleFunc("GET /readyz", cache.serveReady)
	// A cache of its own keeps a backend that hangs from delaying the liveness check.
	mux.HandleFunc("GET /readyz/backends", (&reportCache{source: s, backends: true}).serveReady)
	mux.Handle("POST /grpc.health.v1.Health/", healthServer(cache))
	return mux
}

func (cache *reportCache) serveReady(w http.ResponseWriter, r *http.Request) {
	if err := cache.ready(); err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	serveOK(w, r)
}

func serveOK(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "ok") }

// requireResponsive fails requests while the node does not respond, because its partial metrics
// would resemble those of a node without peers.
func requireResponsive(cache *reportCache, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, err := cache.get(); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// A report is a snapshot of the node together with its diagnosis.
type report struct {
	core.Snapshot
	found   map[health.Kind]bool
	unready error // why the node is not ready, or nil
}

func reportOf(p core.Snapshot) report {
	r := report{Snapshot: p, found: map[health.Kind]bool{}}
	findings := admin.Findings(p)
	for _, f := range findings {
		r.found[health.Kind(f.GetKind())] = true
	}
	if f := health.Blocking(findings); f != nil {
		r.unready = errors.New(f.GetSummary())
	}
	return r
}

// A reportCache caches the node's report, so that frequent requests do not load the node.
type reportCache struct {
	source   source
	backends bool // readiness requires the backends of all routes

	mu     sync.Mutex
	until  time.Time // when report and err expire
	report report
	err    error
}

var (
	errSilent  = errors.New("the node is not responding")
	errBackend = errors.New("a route's backend is not ready")
)

// get returns the cached report, and polls the node first if the report has expired. It returns errSilent
// if the poll fails, and caches that result too.
func (cache *reportCache) get() (report, error) {
	cache.mu.Lock()
	defer cache.mu.Unlock()
	if time.Now().Before(cache.until) {
		return cache.report, cache.err
	}
	ctx, cancel := context.WithTimeout(context.Background(), pollTimeout)
	defer cancel()
	cache.report, cache.err = report{}, errSilent // the real error may name the node
	if p, err := cache.source.Snapshot(ctx, cache.backends); err == nil {
		cache.report, cache.err = reportOf(p), nil
	}
	cache.until = time.Now().Add(cacheLife)
	return cache.report, cache.err
}

// ready returns why the node is not ready, or nil.
func (cache *reportCache) ready() error {
	r, err := cache.get()
	if cache.backends && slices.ContainsFunc(r.Routes, func(route proxy.RouteStatus) bool { return route.Error != "" }) {
		return cmp.Or(r.unready, errBackend)
	}
	return cmp.Or(err, r.unready)
}
