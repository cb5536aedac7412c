package api

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/naming"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

// findTime is longer than a node searches for one peer or service.
const findTime = 20 * time.Second

// find has the node search beyond its view. It returns why the search was incomplete, if it was.
func (c *Client) find(ctx context.Context, req *adminpb.FindRequest) (incomplete string, err error) {
	reply, err := within(ctx, findTime, c.RPC.Find, req)
	if cannotLookUp(err) {
		return "", nil
	}
	return reply.GetIncomplete(), err
}

// cannotLookUp reports whether the node is an inspected member, which serves no lookups, or has not joined a network.
func cannotLookUp(err error) bool {
	return status.Code(err) == codes.Unimplemented || status.Code(err) == codes.FailedPrecondition
}

// SnapshotWith returns the node's state after it has looked up the peer with the given name, ID or
// ID prefix, which may have been outside its view. An inspected member cannot be made to look.
func (c *Client) SnapshotWith(ctx context.Context, peer string) (Snapshot, error) {
	p, err := c.Snapshot(ctx)
	if err != nil || peer == "" || c.On != nil {
		return p, err
	}
	if _, err := Resolve(p.Peers, peer); err == nil && !p.Self.PartialView {
		return p, nil
	}
	incomplete, err := c.find(ctx, &adminpb.FindRequest{Peer: naming.FoldName(peer)})
	if err != nil {
		return Snapshot{}, err
	}
	if incomplete != "" {
		return Snapshot{}, &cli.Failure{
			Why:  fmt.Errorf("no peer matches %q, but %s", peer, incomplete),
			Hint: "try again, or run g2g peers --all to see which members do not answer", Code: cli.ExitNobody,
		}
	}
	return c.Snapshot(ctx)
}

// SnapshotServing returns the node's state after it has looked up providers of a gRPC service, if
// its view is partial and holds none. An inspected member cannot be made to look.
func (c *Client) SnapshotServing(ctx context.Context, service string) (Snapshot, error) {
	p, err := c.Snapshot(ctx)
	if c.On != nil {
		return p, err
	}
	// A service that is not a valid selector, such as a seed address, cannot be looked up.
	if _, parseErr := pki.ParseSelector(service); err != nil || parseErr != nil || !p.Self.PartialView || len(p.Serving(service)) > 0 {
		return p, err
	}
	incomplete, err := c.find(ctx, &adminpb.FindRequest{Service: service})
	if err != nil {
		return Snapshot{}, err
	}

	p, err = c.Snapshot(ctx)
	p.SearchGap = incomplete
	return p, err
}

// SearchProvider has the node search beyond its view for the member with the given ID or, if peer is no ID, for a provider
// of the service. It fails if there is no match, unless the search has covered the network.
func (c *Client) SearchProvider(ctx context.Context, service, peer string) error {
	req := &adminpb.FindRequest{Service: service}
	if cli.CheckID(peer) == nil {
		req = &adminpb.FindRequest{Peer: peer}
	}

	incomplete, err := c.find(ctx, req)
	if err != nil || incomplete == "" {
		return err
	}
	return &cli.Failure{
		Why:  fmt.Errorf("found no provider of %s, but %s", service, incomplete),
		Hint: "try again, or run g2g peers --all to see which members do not answer", Code: cli.ExitUnreachable,
	}
}

// MembersView lists members of the whole network.
type MembersView struct {
	Peers       []PeerView
	Missed      []MemberView
	MissedCount int
	Complete    bool // every server-mode member answered
	Exhaustive  bool // it is complete, or the view makes up for the members that did not answer
}

// Members lists the members of the whole network that match the request.
func (c *Client) Members(ctx context.Context, req *adminpb.MembersRequest) (MembersView, error) {
	ctx, cancel := context.WithTimeout(ctx, findTime)
	defer cancel()
	var v MembersView
	err := each(ctx, c.RPC.Members, req, func(part *adminpb.MembersResponse) error {
		v.Peers = append(v.Peers, viewsOf(part.GetPeers(), PeerOf)...)
		v.Missed, v.MissedCount = membersOf(part.GetMissed()), int(part.GetMissedCount())
		v.Complete = part.GetCoverage() == Complete
		v.Exhaustive = part.GetExhaustive()
		return nil
	})
	if err != nil {
		return MembersView{}, err
	}
	return v, nil
}

// Gap returns why the list is not complete.
func (v MembersView) Gap() string {
	if v.MissedCount == 0 {
		return "this node is isolated, or the list exceeded a size limit"
	}
	return fmt.Sprintf("%s did not answer: %s", health.Count(v.MissedCount, "member"), ListMissed(v.Missed))
}
