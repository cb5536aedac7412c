package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node/admin"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/internal/call/balance"
	"github.com/g2g-net/g2g/node/internal/call/inflight"
	"github.com/g2g-net/g2g/node/internal/call/proxy"
	"github.com/g2g-net/g2g/node/internal/conn/handover"
	"github.com/g2g-net/g2g/node/internal/core/nodeerr"
	"github.com/g2g-net/g2g/node/internal/core/report"
	"github.com/g2g-net/g2g/node/internal/query/lookup"
	"github.com/g2g-net/g2g/node/internal/trust/access"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/node/transport"
	"github.com/g2g-net/g2g/node/wire"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/health"
)

// openAdmin opens the admin socket. It returns a nil listener if Options.NoAdmin is set.
func (n *Node) openAdmin() (net.Listener, error) {
	if n.opt.NoAdmin {
		return nil, nil
	}
	listener, path, err := n.ports.BindAdmin()
	if err != nil {
		return nil, err
	}
	n.adminPath.Store(&path)
	return listener, nil
}

// serveAdmin starts the server of the admin socket, if there is one. Until then, commands wait in the socket's backlog,
// because a node that has not loaded its membership would tell them that it has none.
func (n *Node) serveAdmin(listener net.Listener) *grpc.Server {
	if listener == nil {
		return nil
	}
	s := admin.NewServer(adminBackend{n}, n.events.Ring, n.history, n.log)
	n.ports.Serve("admin", s, listener)
	return s
}

// adminBackend implements [admin.Node]. It adds the operations that commands need to the public API.
type adminBackend struct{ *Node }

// inspectedBackend is the node as other members see it.
type inspectedBackend struct{ adminBackend }

func (n inspectedBackend) Picture(ctx context.Context) (Picture, error) {
	return n.inspection.Picture(ctx)
}

func (n adminBackend) Turn() uint64 { return n.loop.Counts().Turns }

func (n adminBackend) AwaitLosses(ctx context.Context) (inflight.Losses, error) {
	select {
	case <-n.life.Stopped:
		return n.losses, nil
	case <-ctx.Done():
		return inflight.Losses{}, ctx.Err()
	}
}

func (n adminBackend) Restart() (report.Restart, error) { return n.restarter.Restart() }

func (n adminBackend) AwaitRestart(ctx context.Context, id string) (handover.Outcomes, error) {
	return n.restarter.Await(ctx, id)
}

func (n adminBackend) JoinRetry() error { return n.enroller.JoinRetry() }

func (n adminBackend) JoinRoot(ctx context.Context, at string, chain []byte) (Joined, pki.Genesis, pki.Key, error) {
	joined, genesis, err := n.enroller.JoinRoot(ctx, at, chain)
	return joined, genesis, n.self.Identity.Key(), err
}

func (n adminBackend) Found(ctx context.Context, network string, tokenModes []pki.Mode) (report.Founded, error) {
	return n.enroller.Found(ctx, network, tokenModes)
}

func (n adminBackend) Rule(ctx context.Context, req report.RuleRequest) (report.Ruled, error) {
	return n.evictor.Rule(ctx, req)
}

func (n adminBackend) ChangeRoles(ctx context.Context, req report.RolesRequest) (report.Ruled, error) {
	return n.evictor.SetRoles(ctx, req)
}

// Admissions lists the members that match peer, from the admission records of this node and of the whole network.
func (n adminBackend) Admissions(ctx context.Context, peer string) (report.Admissions, error) {
	return n.evictor.Admissions(ctx, peer, n.queries.Admissions(ctx, peer, nil))
}

// LocalAdmissions is like Admissions, but uses only this node's records.
func (n adminBackend) LocalAdmissions(ctx context.Context, peer string) (report.Admissions, error) {
	return n.evictor.Admissions(ctx, peer, lookup.Admissions{})
}

func (n adminBackend) Audit(ctx context.Context, verify bool) (access.Audit, error) {
	return n.evictor.Audit(ctx, verify)
}

func (n adminBackend) Find(ctx context.Context, peer string, service pki.Selector) error {
	return n.queries.Find(ctx, peer, service)
}

func (n adminBackend) CheckService(ctx context.Context, service string) (routes, forwards []report.Rule, err error) {
	return n.services.Check(ctx, service)
}

func (n adminBackend) EachBalancer(visit func(service, pick string, r balance.Report)) {
	n.services.EachBalancer(visit)
}

func (n adminBackend) DialService(ctx context.Context, service string, list config.AllowList) (admin.Tunnel, health.Check, error) {
	return n.services.Tunnel(ctx, proxy.Target{Service: service, Allow: list})
}

// Members lists the members of the whole network that have the tags. If peer is not empty, it lists only those with that
// name or ID, and requires signed records, so that a member that forwards the lookup cannot direct an eviction at another
// node.
func (n adminBackend) Members(ctx context.Context, peer string, tags map[string]string) (admin.Members, error) {
	listing, err := n.queries.List(ctx, wire.Lookup{Peer: peer, Tags: pki.TagList(tags), Signed: peer != ""})
	return admin.Members(listing), err
}

func (n adminBackend) Survey(ctx context.Context) (lookup.Survey, error) {
	return n.queries.Survey(ctx)
}

func (n adminBackend) InspectionTarget(ctx context.Context, peer string) (report.InspectionTarget, error) {
	return n.inspection.Target(ctx, peer)
}

func (n adminBackend) Inspect(ctx context.Context, id pki.ID, method string, request []byte, take func(transport.ReplyPart) error) error {
	return n.inspection.Call(ctx, id, method, request, take)
}

func (n adminBackend) Forget(ctx context.Context, peers []pki.ID) (report.Forgotten, error) {
	return n.queries.Forget(ctx, peers)
}

func (n adminBackend) PublishWithHash(ctx context.Context, mean, histogram []float64, count, hash uint64) (uint64, error) {
	return n.heartbeat.Publish(ctx, mean, histogram, count, hash)
}

func (n adminBackend) Attach(items report.Items) (detach func(), err error) {
	return n.replicator.Attach(items)
}

// LoadSamples loads, replaces or previews samples.
func (n adminBackend) LoadSamples(ctx context.Context, opt admin.LoadOptions, next func() (report.Batch, error)) (report.Loaded, error) {
	return n.replicator.Load(ctx, store.LoadOptions(opt), next)
}

// PurgeSamples is like [Node.PurgeData], but accepts the founder key's signature in place of the node's authority.
func (n adminBackend) PurgeSamples(ctx context.Context, origin pki.ID, founderSignature []byte) (removed int, err error) {
	return n.replicator.Purge(ctx, origin, founderSignature)
}

// DataSettings returns signature.source and data.rate.
func (n adminBackend) DataSettings() (source string, bytesPerSecond uint64) {
	cfg := n.cfg.Load()
	return cfg.Signature.Source, uint64(max(0, cfg.Data.Rate))
}

// SampleState returns the hash and the column names of the samples, and whether some may have no replica.
func (n adminBackend) SampleState() (report.SampleState, error) { return n.replicator.State() }

// RecheckData withdraws the verdict that the samples have other copies, until the node has checked again.
func (n adminBackend) RecheckData() { n.replicator.Recheck() }

// ExportData describes the stored samples to begin, and then passes all of them to send.
func (n adminBackend) ExportData(
	ctx context.Context, begin func(count, dimension int, columns []string) error, send func([][]float32) error,
) error {
	return n.replicator.Export(ctx, begin, send)
}

// ChangeTags removes and stores tags in one change, and returns the resulting tags.
func (n adminBackend) ChangeTags(ctx context.Context, set map[string]string, remove []string) ([]report.Tag, error) {
	if len(set)+len(remove) > 0 {
		if err := n.tags.Store(ctx, set, remove); err != nil {
			return nil, err
		}
	}
	return n.tags.List(), nil
}

// Config returns the settings in effect.
func (n adminBackend) Config() admin.Config {
	if n.opt.Reloader != nil {
		settings, err := n.opt.Reloader.Settings()
		return admin.Config{Settings: settings, Reloadable: true, LoadError: err}
	}
	// Without a Reloader, the program has supplied every setting. Keys and Entries are in the same order.
	var c admin.Config
	keys := config.Keys()
	for i, e := range (config.Loaded{Config: *n.cfg.Load()}).Entries() {
		c.Settings = append(c.Settings, admin.Setting{Key: e.Key, Value: e.Value, Origin: "program", Live: keys[i].Live})
	}
	return c
}

// Query is like [Node.Query], but fails if the node's own stop may have cut the query short. The result would
// otherwise blame the peers.
func (n adminBackend) Query(ctx context.Context, q Query) (fanout.Result, error) {
	r, err := n.Node.Query(ctx, q)
	if r.Coverage == fanout.Partial && n.life.StopRequested.Reached() {
		return r, nodeerr.Also(ErrStopped, nodeerr.ErrUnreachable)
	}
	return r, err
}

// ReloadConfig reloads the configuration through Options.Reloader.
func (n adminBackend) ReloadConfig(ctx context.Context) ([]admin.Setting, error) {
	if n.opt.Reloader == nil {
		return nil, errors.New("the node is embedded in a program that does not support reloading; " +
			"change the program's own configuration instead")
	}
	return n.opt.Reloader.Reload(ctx)
}

// Backup saves the node's pending changes, and then writes an archive of the data directory to w. If the node's status
// already reports a disk error, it archives what is on disk.
func (n adminBackend) Backup(ctx context.Context, w io.Writer, opt admin.BackupOptions) error {
	err := n.loop.SaveAll(ctx, n.loop.DoWhenFree)
	if err != nil {
		err = fmt.Errorf("save the latest changes for the backup: %w", err)
	} else {
		err = n.dir.Backup(ctx, w, time.Now(), store.BackupOptions(opt))
	}
	switch {
	case err != nil && n.life.Stopped.Reached():
		return ErrStopped
	case errors.Is(err, store.ErrNoNetwork):
		return ErrNoNetwork
	}
	return err
}
