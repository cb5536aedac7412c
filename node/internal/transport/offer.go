package transport

import (
	"context"
	"errors"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/transfers"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// KeepTime is how long a member may take to make space for the items of an offer.
const KeepTime = 4 * TransferTime

// A Keeper answers the offers of samples that members make.
type Keeper interface {
	// Keep answers an offer. Its error can wrap ErrBusy or [transfers.ErrNotReplicating].
	Keep(ctx context.Context, from pki.ID, o transfers.Offer) (transfers.Receipt, error)
}

// Offer handles the Offer RPC.
func (s *GossipService) Offer(ctx context.Context, pb *gossippb.OfferRequest) (*gossippb.OfferResponse, error) {
	member, ok := MemberFrom(ctx)
	if !ok {
		return nil, status.Error(codes.PermissionDenied, "members only")
	}

	o := transfers.Offer{
		Ranges: pb.GetBuckets(), Samples: pb.GetSamples(), Items: pb.GetItems(), Absent: pb.GetAbsent(),
		Leaving: pb.GetLeaving(), LastResort: pb.GetLastResort(),
	}
	r, err := s.Keeper.Keep(ctx, member.ID, o)
	switch {
	case errors.Is(err, transfers.ErrNotReplicating):
		return nil, status.Error(codes.FailedPrecondition, err.Error())
	case err != nil:
		return nil, handlerError(err)
	}
	return &gossippb.OfferResponse{
		Held: r.Held, Accepted: r.Accepted, Scarce: r.Scarce, Manifests: r.ManifestHash, SampleHash: r.SampleHash,
	}, nil
}

// SendOffer makes an offer to the peer on conn. Its error can wrap ErrBusy or [transfers.ErrNotReplicating].
func SendOffer(ctx context.Context, conn grpc.ClientConnInterface, o transfers.Offer) (transfers.Receipt, error) {
	timeout := responseTime(o.Size())
	if len(o.Items) > 0 {
		timeout += KeepTime
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	request := &gossippb.OfferRequest{
		Buckets: o.Ranges, Samples: o.Samples, Items: o.Items, Absent: o.Absent, Leaving: o.Leaving, LastResort: o.LastResort,
	}
	pb, err := gossippb.NewGossipClient(conn).Offer(ctx, request, ownCodec, grpc.MaxCallRecvMsgSize(MaxMessage))
	switch code := status.Code(err); {
	case code == codes.FailedPrecondition:
		return transfers.Receipt{}, transfers.ErrNotReplicating
	case code == codes.ResourceExhausted:
		return transfers.Receipt{}, errors.Join(ErrBusy, err)
	case err != nil:
		return transfers.Receipt{}, err
	}
	return transfers.Receipt{
		Held: pb.GetHeld(), Accepted: pb.GetAccepted(), Scarce: pb.GetScarce(), ManifestHash: pb.GetManifests(), SampleHash: pb.GetSampleHash(),
	}, nil
}
