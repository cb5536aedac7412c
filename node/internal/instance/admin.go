package instance

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/internal/access"
	"github.com/g2g-net/g2g/node/internal/admin"
	"github.com/g2g-net/g2g/node/internal/balance"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/lookup"
	"github.com/g2g-net/g2g/node/internal/proxy"
	"github.com/g2g-net/g2g/node/internal/restart"
	"github.com/g2g-net/g2g/node/internal/sockets"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/node/internal/wire"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/health"
)

// openAdmin opens the admin socket. It returns a nil listener if Options.NoAdmin is set.
func (n *Instance) openAdmin() (net.Listener, error) {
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
func (n *Instance) serveAdmin(listener net.Listener) {
	if listener == nil {
		return
	}
	n.adminServer = admin.NewServer(adminBackend{n}, n.Events.Ring, n.history, &n.commands, n.Log)
	n.ports.Serve("admin", n.adminServer, listener)
}

// deferCommands leaves further commands to the next program. They wait in the backlog of the admin socket, and a client that
// is connected already connects again for its next call.
func (n *Instance) deferCommands() {
	n.ports.HandOverAdmin()
	time.Sleep(restart.AcceptedTime)
	go n.adminServer.GracefulStop() // which returns only after the watches have ended
}

// adminBackend implements [admin.Node].
type adminBackend struct{ n *Instance }

// Admin returns the operations behind the admin API.
func (n *Instance) Admin() admin.Node { return adminBackend{n} }

// inspectedBackend is the node as other members see it.
type inspectedBackend struct{ adminBackend }

func (b inspectedBackend) Snapshot(ctx context.Context) (core.Snapshot, error) {
	return b.n.Inspection.Snapshot(ctx)
}

func (b adminBackend) Snapshot(ctx context.Context) (core.Snapshot, error) { return b.n.Snapshot(ctx) }

func (b adminBackend) Counters() []admin.Counter { return b.n.Counters() }

func (b adminBackend) Leave(ctx context.Context) error { return b.n.Leave(ctx) }

func (b adminBackend) Broadcast(ctx context.Context, name string, payload []byte) error {
	return b.n.Broadcast(ctx, name, payload)
}

func (b adminBackend) Ping(ctx context.Context, id pki.ID, count int, report func(time.Duration, error) error) error {
	return b.n.Ping(ctx, id, count, report)
}

func (b adminBackend) Nominate(ctx context.Context, req gossip.NominateRequest) (pki.Token, pki.Nomination, error) {
	return b.n.Enroller.Nominate(ctx, req)
}

func (b adminBackend) Revoke(ctx context.Context, id string) (pki.Nomination, error) {
	return b.n.Evictor.Revoke(ctx, id)
}

func (b adminBackend) Join(ctx context.Context, token pki.Token, at string) (core.Joined, error) {
	return b.n.Enroller.Join(ctx, token, at)
}

func (b adminBackend) Rotate(ctx context.Context, revoke bool) (core.Rotated, error) {
	return b.n.Certs.Rotate(ctx, revoke)
}

func (b adminBackend) SeedAddresses(ctx context.Context) ([]gossip.SeedAddress, error) {
	return b.n.Dialer.Seeds(ctx)
}

func (b adminBackend) AddSeed(ctx context.Context, address string) error {
	return b.n.Dialer.AddSeed(ctx, address)
}

func (b adminBackend) RemoveSeed(ctx context.Context, address string) error {
	return b.n.Dialer.RemoveSeed(ctx, address)
}

func (b adminBackend) ShowSignature(ctx context.Context, id pki.ID) (core.SignatureStatus, error) {
	return b.n.Heartbeat.Show(ctx, id)
}

func (b adminBackend) ClearData(_ context.Context, received bool) (removed int, err error) {
	return b.n.Replicator.Clear(received)
}

func (b adminBackend) DataOrigins(context.Context) ([]core.DataOrigin, error) {
	return b.n.Replicator.Origins()
}

func (b adminBackend) DataStat(context.Context) (core.DataStat, error) {
	return b.n.Replicator.Stat()
}

func (b adminBackend) DrawData(_ context.Context, count int) ([][]float32, error) {
	return b.n.Replicator.Draw(count)
}

func (b adminBackend) Turn() uint64 { return b.n.Loop.Counts().Turns }

func (b adminBackend) AwaitLosses(ctx context.Context) (inflight.Losses, error) {
	select {
	case <-b.n.Life.Stopped:
		return b.n.losses, nil
	case <-ctx.Done():
		return inflight.Losses{}, ctx.Err()
	}
}

func (b adminBackend) Restart() (core.Restart, error) { return b.n.restarter.Restart() }

func (b adminBackend) AwaitRestart(ctx context.Context, id string) (sockets.Outcomes, error) {
	return b.n.restarter.Await(ctx, id)
}

func (b adminBackend) JoinRetry() error { return b.n.Enroller.JoinRetry() }

func (b adminBackend) JoinRoot(ctx context.Context, at string, chain []byte) (core.Joined, pki.Genesis, pki.Key, error) {
	joined, genesis, err := b.n.Enroller.JoinRoot(ctx, at, chain)
	return joined, genesis, b.n.Self.Identity.Key(), err
}

func (b adminBackend) Found(ctx context.Context, network string, tokenModes []pki.Mode) (core.Founded, error) {
	return b.n.Enroller.Found(ctx, network, tokenModes)
}

func (b adminBackend) ApplyRevocation(ctx context.Context, req core.RevocationRequest) (core.RevocationResult, error) {
	return b.n.Evictor.ApplyRevocation(ctx, req)
}

func (b adminBackend) ChangeRoles(ctx context.Context, req core.RolesRequest) (core.RevocationResult, error) {
	return b.n.Evictor.SetRoles(ctx, req)
}

// Admissions lists the members that match peer, from the admission records of this node and of the whole network.
func (b adminBackend) Admissions(ctx context.Context, peer string) (core.Admissions, error) {
	return b.n.Evictor.Admissions(ctx, peer, b.n.Queries.Admissions(ctx, peer, nil))
}

// LocalAdmissions is like Admissions, but uses only this node's records.
func (b adminBackend) LocalAdmissions(ctx context.Context, peer string) (core.Admissions, error) {
	return b.n.Evictor.Admissions(ctx, peer, lookup.Admissions{})
}

func (b adminBackend) Audit(ctx context.Context, verify bool) (access.Audit, error) {
	return b.n.Evictor.Audit(ctx, verify)
}

func (b adminBackend) Find(ctx context.Context, peer string, service pki.Selector) error {
	return b.n.Queries.Find(ctx, peer, service)
}

func (b adminBackend) CheckService(ctx context.Context, service string) (routes, forwards []core.RuleStatus, err error) {
	return b.n.Services.Check(ctx, service)
}

func (b adminBackend) EachBalancer(visit func(service, pick string, r balance.Report)) {
	b.n.Services.EachBalancer(visit)
}

func (b adminBackend) DialService(ctx context.Context, service string, list config.AllowList) (admin.Tunnel, health.Check, error) {
	return b.n.Services.Tunnel(ctx, proxy.Target{Service: service, Allow: list})
}

// Members lists the members of the whole network that have the tags. If peer is not empty, it lists only those with that
// name or ID, and requires signed records, so that a member that forwards the lookup cannot direct an eviction at another
// node.
func (b adminBackend) Members(ctx context.Context, peer string, tags map[string]string) (admin.Members, error) {
	listing, err := b.n.Queries.List(ctx, wire.Lookup{Peer: peer, Tags: pki.TagList(tags), Signed: peer != ""})
	return admin.Members(listing), err
}

func (b adminBackend) Survey(ctx context.Context) (lookup.Survey, error) {
	return b.n.Queries.Survey(ctx)
}

func (b adminBackend) InspectionTarget(ctx context.Context, peer string) (core.InspectionTarget, error) {
	return b.n.Inspection.Target(ctx, peer)
}

func (b adminBackend) Inspect(ctx context.Context, id pki.ID, method string, request []byte, take func(transport.ReplyPart) error) error {
	return b.n.Inspection.Call(ctx, id, method, request, take)
}

func (b adminBackend) Forget(ctx context.Context, peers []pki.ID) (core.Forgotten, error) {
	return b.n.Queries.Forget(ctx, peers)
}

func (b adminBackend) PublishWithHash(ctx context.Context, mean, histogram []float64, count, hash uint64) (uint64, error) {
	return b.n.Heartbeat.Publish(ctx, mean, histogram, count, hash)
}

func (b adminBackend) Attach(items core.Items) (detach func(), err error) {
	return b.n.Replicator.Attach(items)
}

// LoadSamples loads, replaces or previews samples.
func (b adminBackend) LoadSamples(ctx context.Context, opt admin.LoadOptions, next func() (core.LoadBatch, error)) (core.Loaded, error) {
	return b.n.Replicator.Load(ctx, store.LoadOptions(opt), next)
}

// PurgeSamples deletes the samples of a former member. The founder key's signature can replace the node's authority.
func (b adminBackend) PurgeSamples(ctx context.Context, origin pki.ID, founderSignature []byte) (removed int, err error) {
	return b.n.Replicator.Purge(ctx, origin, founderSignature)
}

// DataSettings returns signature.source and data.rate.
func (b adminBackend) DataSettings() (source string, bytesPerSecond uint64) {
	cfg := b.n.Settings()
	return cfg.Signature.Source, uint64(max(0, cfg.Data.Rate))
}

// SampleState returns the hash and the column names of the samples, and whether some may have no replica.
func (b adminBackend) SampleState() (core.SampleState, error) { return b.n.Replicator.State() }

// RecheckData withdraws the verdict that the samples have other copies, until the node has checked again.
func (b adminBackend) RecheckData() { b.n.Replicator.Recheck() }

// ExportData describes the stored samples to begin, and then passes all of them to send.
func (b adminBackend) ExportData(
	ctx context.Context, begin func(count, dimension int, columns []string) error, send func([][]float32) error,
) error {
	return b.n.Replicator.Export(ctx, begin, send)
}

// ChangeTags removes and stores tags in one change, and returns the resulting tags.
func (b adminBackend) ChangeTags(ctx context.Context, set map[string]string, remove []string) ([]core.Tag, error) {
	if len(set)+len(remove) > 0 {
		if err := b.n.Tags.Store(ctx, set, remove); err != nil {
			return nil, err
		}
	}
	return b.n.Tags.List(), nil
}

// Config returns the settings in effect.
func (b adminBackend) Config() admin.Config {
	if b.n.opt.Reloader != nil {
		settings, err := b.n.opt.Reloader.Settings()
		return admin.Config{Settings: settings, Reloadable: true, LoadError: err}
	}
	// Without a Reloader, the program has supplied every setting. Keys and Entries are in the same order.
	var c admin.Config
	keys := config.Keys()
	for i, e := range (config.Loaded{Config: *b.n.Settings()}).Entries() {
		c.Settings = append(c.Settings, admin.Setting{Key: e.Key, Value: e.Value, Origin: "program", Live: keys[i].Live})
	}
	return c
}

// Query is like node.Node.Query, but fails if the node's own stop may have cut the query short. The result would
// otherwise blame the peers.
func (b adminBackend) Query(ctx context.Context, q fanout.Query) (fanout.Result, error) {
	r, err := b.n.Queries.Query(ctx, q)
	if r.Coverage == fanout.Partial && b.n.Life.StopRequested.Reached() {
		return r, core.Also(core.ErrStopped, core.ErrUnreachable)
	}
	return r, err
}

// ReloadConfig reloads the configuration through Options.Reloader.
func (b adminBackend) ReloadConfig(ctx context.Context) ([]admin.Setting, error) {
	if b.n.opt.Reloader == nil {
		return nil, errors.New("the node is embedded in a program that does not support reloading; " +
			"change the program's own configuration instead")
	}
	return b.n.opt.Reloader.Reload(ctx)
}

// Backup saves the node's pending changes, and then writes an archive of the data directory to w. If the node's status
// already reports a disk error, it archives what is on disk.
func (b adminBackend) Backup(ctx context.Context, w io.Writer, opt admin.BackupOptions) error {
	err := b.n.Loop.SaveAll(ctx, b.n.Loop.DoWhenFree)
	if err != nil {
		err = fmt.Errorf("save the latest changes for the backup: %w", err)
	} else {
		err = b.n.Dir.Backup(ctx, w, time.Now(), store.BackupOptions(opt))
	}
	switch {
	case err != nil && b.n.Life.Stopped.Reached():
		return core.ErrStopped
	case errors.Is(err, store.ErrNoNetwork):
		return core.ErrNoNetwork
	}
	return err
}
