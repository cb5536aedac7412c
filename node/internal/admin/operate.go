package admin

import (
	"context"
	"time"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/grpcx"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// maxPings limits the pings in one request.
const maxPings = 1000

// Rotate renews the node's certificate.
func (s *service) Rotate(ctx context.Context, pb *adminpb.RotateRequest) (*adminpb.RotateResponse, error) {
	r, err := s.node.Certs.Rotate(ctx, pb.GetRevoke())
	if err != nil {
		return nil, err
	}
	return &adminpb.RotateResponse{Leaf: certificateOf(r.Certificate), MinEpoch: r.MinEpoch, Redialled: count(r.Redialled)}, nil
}

// Ping measures round trips to a peer.
func (s *service) Ping(pb *adminpb.PingRequest, stream grpc.ServerStreamingServer[adminpb.PingResponse]) error {
	id, err := pki.ParseID(pb.GetPeer())
	if err != nil {
		return invalidf("ping: %v", err)
	}
	n := max(1, pb.GetCount())
	if n > maxPings {
		return invalidf("ping: count %d exceeds the limit of %d", n, maxPings)
	}
	seq := uint32(0)
	return s.node.Ping(stream.Context(), id, int(n), func(rtt time.Duration, err error) error {
		seq++
		resp := &adminpb.PingResponse{Seq: seq, RttUs: rtt.Microseconds()}
		if err != nil {
			resp.RttUs = 0
			resp.Error = utf8Of(err.Error())
			resp.NotMember = grpcx.IsNotMember(err)
		}
		return stream.Send(resp)
	})
}

// Counters returns the node's cumulative counters.
func (s *service) Counters(ctx context.Context, _ *adminpb.CountersRequest) (*adminpb.CountersResponse, error) {
	p, err := s.node.Snapshot(ctx)
	if err != nil {
		return nil, err
	}
	resp := &adminpb.CountersResponse{UptimeUs: p.Now.Sub(p.Started).Microseconds()}
	for _, c := range s.node.Counters() {
		resp.Counters = append(resp.Counters, &adminpb.Counter{Name: c.Name, Method: c.Method, Value: c.Value})
	}
	return resp, nil
}

// Services lists the known seed addresses.
func (s *service) Services(ctx context.Context, _ *adminpb.ServicesRequest) (*adminpb.ServicesResponse, error) {
	list, err := s.node.Dialer.Seeds(ctx)
	if err != nil {
		return nil, err
	}
	return s.seedsOf(ctx, list), nil
}

// AddService adds a seed address to this node, and returns all known seed addresses.
func (s *service) AddService(ctx context.Context, pb *adminpb.AddServiceRequest) (*adminpb.ServicesResponse, error) {
	if err := pki.CheckAddress(pb.GetAddress()); err != nil {
		return nil, invalidf("add seed address: %v", err)
	}
	if err := s.node.Dialer.AddSeed(ctx, pb.GetAddress()); err != nil {
		return nil, err
	}
	return s.Services(ctx, nil)
}

// RemoveService undoes AddService.
func (s *service) RemoveService(ctx context.Context, pb *adminpb.RemoveServiceRequest) (*adminpb.ServicesResponse, error) {
	if err := s.node.Dialer.RemoveSeed(ctx, pb.GetAddress()); err != nil {
		return nil, err
	}
	return s.Services(ctx, nil)
}

func (s *service) seedsOf(ctx context.Context, list []gossip.SeedAddress) *adminpb.ServicesResponse {
	names := s.names(ctx)
	out := &adminpb.ServicesResponse{}
	for _, seed := range list {
		pb := &adminpb.Service{
			Address: seed.Address, Origin: seed.Origin, Error: utf8Of(seed.Error), Visits: count(seed.Visits), Self: seed.Self,
		}
		if !seed.At.IsZero() {
			pb.LastVisitMs = seed.At.UnixMilli()
		}
		if !seed.Last.IsZero() {
			pb.LastId, pb.LastName = seed.Last.String(), names[seed.Last]
		}
		for _, id := range seed.ToldBy {
			pb.ToldBy = append(pb.ToldBy, names[id])
		}
		out.Services = append(out.Services, pb)
	}
	return out
}
