// Package replication is the subsystem that owns a node's data. A [Replicator] loads and purges samples, fetches samples or
// a program's items from peers, and offers them to peers, within data.rate. A [Publisher] publishes the data signature,
// which produces the node's heartbeats.
//
// It must not choose the peer or the batch size, which package transfers does, or know how samples
// are stored, which package store does.
package replication

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/access"
	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

// MaxSending limits the concurrent transfers to peers. Each peer can have one.
const MaxSending = 4

// reportEvery is the minimum time between two events or warnings of the same kind.
const reportEvery = time.Minute

// Config lists what a Replicator needs.
type Config struct {
	Dir      *store.Dir
	Loop     *core.Loop
	Life     *core.Life
	Self     *core.Self
	Events   *core.EventLog
	Log      *slog.Logger
	Panics   *base.Recoverer
	Settings func() *config.Config
	NewRand  func() (*rand.Rand, error)

	// Items is the embedding program's data, if it has any.
	Items Items

	// AddressesOf returns a peer's latest known addresses.
	AddressesOf func(context.Context, pki.ID) []string

	// EndOf returns the end of a node's membership.
	EndOf func(context.Context, pki.ID) (access.End, error)

	// AuthorizePurge returns when the membership of an origin ended. It fails unless this node, or the founder key with
	// its signature, may purge the origin's samples.
	AuthorizePurge func(ctx context.Context, origin pki.ID, founderSignature []byte) (time.Time, error)
}

// A Replicator exchanges data with peers. It implements [transport.Giver] and
// [transport.Keeper], and is safe for concurrent use.
type Replicator struct {
	Config
	in, out    budget
	expected   atomic.Uint64  // see core.Snapshot.DataExpected
	accepted   sync.WaitGroup // the running calls to Items.Accepted
	dimensions dimensionWatch

	overCapacity atomic.Bool // see checkCapacity
	noSpace      atomic.Bool // the node cannot store a share of the network's samples
	unreplicated atomic.Bool // over capacity, some samples may have no other copy
	keeper       *keeper

	// replicatedAt is the stamp of the last census if that was successful, and otherwise nil.
	replicatedAt atomic.Pointer[store.CensusStamp]

	mu      sync.Mutex
	source  dataSource // nil for none
	rate    config.Bytes
	closed  bool
	sending map[pki.ID]bool
	warned  map[string]time.Time // when each warning was last logged
}

// New returns a Replicator that offers data. Call [Replicator.Fetch] to fetch data as well.
func New(cfg Config) *Replicator {
	r := &Replicator{Config: cfg, sending: map[pki.ID]bool{}, warned: map[string]time.Time{}, keeper: newKeeper()}
	settings := cfg.Settings()
	if settings.Signature.Source == config.SourceData {
		r.source = sampleSource{r}
	} else if cfg.Items != nil {
		r.source = newProgramSource(cfg.Items)
	}
	r.SetRate(settings.Data.Rate)
	r.Dir.Samples().SetCapacity(settings.Data.Capacity)
	return r
}

// Hooks watches for peers whose data is incompatible.
func (r *Replicator) Hooks() core.Hooks { return core.Hooks{Periodic: r.checkDimensions} }

// Describe adds the rates, the progress and any shortfall of replication to a snapshot.
func (r *Replicator) Describe(p *core.Snapshot) {
	p.TakeRate, p.TakeLimited = r.in.usage(p.Now)
	p.GiveRate, p.GiveLimited = r.out.usage(p.Now)
	p.DataReceived, p.DataExpected = r.Dir.Samples().Received(), r.expected.Load()
	p.DataOverCapacity = r.unreplicated.Load()
	p.DataReplicated = r.isReplicated()
}

// InboundBudget returns how many bytes the node may fetch now. It is negative after an overdraft.
func (r *Replicator) InboundBudget() float64 { return r.in.limiter.Tokens() }

// SetRate sets the limit in bytes per second for each direction.
func (r *Replicator) SetRate(limit config.Bytes) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.rate = limit
	r.in.setRate(limit)
	r.out.setRate(limit)
}

// warn logs a warning unless it logged the same message within the last minute.
func (r *Replicator) warn(message string, attrs ...any) {
	r.mu.Lock()
	due := time.Since(r.warned[message]) >= reportEvery
	if due {
		r.warned[message] = time.Now()
	}
	r.mu.Unlock()
	if due {
		r.Log.Warn(message, attrs...)
	}
}

// Offers reports whether a node with the given settings offers data to its peers.
func (r *Replicator) Offers(cfg config.Config) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return cfg.Data.Rate > 0 && r.source != nil
}

// currentSource returns the data to exchange, or nil if replication is off.
func (r *Replicator) currentSource() dataSource {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.rate == 0 {
		return nil
	}
	return r.source
}

// replicatesSamples reports whether the node exchanges the built-in samples.
func (r *Replicator) replicatesSamples() bool {
	_, isSamples := r.currentSource().(sampleSource)
	return isSamples
}

// setSource makes a program's items the data to exchange, unless there is data already.
func (r *Replicator) setSource(items Items) (detach func(), err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.source != nil {
		return nil, core.ErrBusy
	}
	r.source = newProgramSource(items)
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.source = nil
	}, nil
}

// Items is the interface through which a node replicates an application's data. The node chooses
// the peer, the time and the size of each transfer, and the application chooses its content. The
// methods are called concurrently and must return when their context is done.
type Items interface {
	// Have describes the local data so that the peer from can avoid sending it again. The
	// application defines the format. The result may be empty and must not exceed 4 KiB.
	Have(ctx context.Context, from pki.ID) ([]byte, error)

	// Offer returns the items to send to a peer whose Have method returned have. The items must fit
	// in room bytes, counting 4 extra bytes per item, and must not be modified afterward.
	Offer(ctx context.Context, to pki.ID, have []byte, room int) ([][]byte, error)

	// Accept stores the items that a peer offered and returns how many were new. An error rejects
	// the whole batch, and the node stops requesting data from that peer for an hour.
	Accept(ctx context.Context, from pki.ID, items [][]byte) (fresh int, err error)

	// Accepted reports that a peer accepted the items that Offer returned. An application that
	// moves items instead of copying them must keep them at least until this call.
	Accepted(to pki.ID, items [][]byte)
}

// Attach exchanges the items of a program in another process, until detach is called.
func (r *Replicator) Attach(items Items) (detach func(), err error) {
	if r.Settings().Signature.Source != config.SourceApplication {
		return nil, fmt.Errorf("exchange items: %w: %w", core.ErrInvalid, core.ErrSource)
	}
	clearSource, err := r.setSource(items)
	if err != nil {
		return nil, fmt.Errorf("exchange items: another application is already attached: %w", err)
	}
	advertise := func(_ time.Time, m *gossip.Machine) {
		if m != nil { // the node has joined a network
			m.Give(r.Offers(*r.Settings()))
		}
	}
	_ = r.Loop.Do(context.Background(), advertise) // if the node has stopped, the attachment ends too
	return func() {
		clearSource()
		_ = r.Loop.Do(context.Background(), advertise)
	}, nil
}

// Close prevents further calls to Items.Accepted and waits for the running ones until ctx is done.
// A late call could delete an item that the program has received again after restarting the node.
func (r *Replicator) Close(ctx context.Context) {
	r.mu.Lock()
	r.closed = true
	r.mu.Unlock()
	idle := make(chan struct{})
	go func() {
		r.accepted.Wait()
		close(idle)
	}()
	select {
	case <-idle:
	case <-ctx.Done():
	}
}

func bytesOf(items [][]byte) (n int) {
	for _, i := range items {
		n += len(i)
	}
	return n
}
