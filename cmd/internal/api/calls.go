package api

import (
	"context"
	"errors"
	"io"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/admin"
	"github.com/g2g-net/g2g/proto/adminpb"
)

const (
	// rotateTime is longer than a node takes to make new handshakes with all its active peers.
	rotateTime = 30 * time.Second
	// pingTime is longer than a node gives one round trip.
	pingTime = 5 * time.Second
)

// Rotate renews the node's leaf; with revoke its older ones are refused everywhere.
func (c *Client) Rotate(ctx context.Context, revoke bool) (RotatedView, error) {
	ctx, cancel := context.WithTimeout(ctx, rotateTime)
	defer cancel()
	reply, err := c.RPC.Rotate(ctx, &adminpb.RotateRequest{Revoke: revoke})
	if err != nil {
		return RotatedView{}, err
	}
	leaf := leafOf(reply.GetLeaf())
	return RotatedView{
		Epoch: leaf.Epoch, NotBefore: leaf.NotBefore, NotAfter: leaf.NotAfter, Fingerprint: leaf.Fingerprint,
		Revoked: revoke, MinEpoch: reply.GetMinEpoch(), Shown: reply.GetRedialled(),
	}, nil
}

// Ping hands over each of count round trips to a peer, given by its ID.
func (c *Client) Ping(ctx context.Context, id string, count uint32, see func(TripView) error) error {
	ctx, cancel := context.WithTimeout(ctx, pingTime*time.Duration(count+1))
	defer cancel()
	stream, err := c.RPC.Ping(ctx, &adminpb.PingRequest{Peer: id, Count: count})
	if err != nil {
		return err
	}
	for {
		trip, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if err := see(tripOf(trip)); err != nil {
			return err
		}
	}
}

// Counters tells how much of what the node did since it started.
func (c *Client) Counters(ctx context.Context) ([]CounterView, error) {
	ctx, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()
	reply, err := c.RPC.Counters(ctx, &adminpb.CountersRequest{})
	views := make([]CounterView, 0, len(reply.GetCounters()))
	for _, n := range reply.GetCounters() {
		views = append(views, CounterView{Name: n.GetName(), Method: n.GetMethod(), Value: n.GetValue()})
	}
	return views, err
}

func tripOf(p *adminpb.PingResponse) TripView {
	t := TripView{Seq: p.GetSeq(), Error: p.GetError()}
	// Released nodes send only the text.
	t.NotMember = p.GetNotMember() || admin.NotMember(status.Error(codes.Unavailable, t.Error))
	if t.Error == "" {
		rtt := float64(p.GetRttUs()) / 1000
		t.RttMS = &rtt
	}
	return t
}

// Broadcast tells a small named message to all members.
func (c *Client) Broadcast(ctx context.Context, name string, payload []byte) error {
	ctx, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()
	_, err := c.RPC.Broadcast(ctx, &adminpb.BroadcastRequest{Name: name, Payload: payload})
	return err
}

// TripView is one round trip to a peer.
type TripView struct {
	Seq   uint32   `json:"seq"`
	RttMS *float64 `json:"rtt_ms"` // null where no answer came
	Error string   `json:"error"`

	NotMember bool `json:"-"` // Error is that one node does not accept the other as a member
}

// CounterView is a number that only grows while the node runs.
type CounterView struct {
	Name   string
	Method string // of gRPC; empty where it is about none
	Value  uint64
}

// PingView is the JSON output of g2g ping: all round trips and their summary.
type PingView struct {
	ID         string     `json:"id"`
	Name       string     `json:"name"`
	Sent       int        `json:"sent"`
	Answered   int        `json:"answered"`
	MinMS      *float64   `json:"min_ms"` // null where no answer came
	MedianMS   *float64   `json:"median_ms"`
	MaxMS      *float64   `json:"max_ms"`
	RoundTrips []TripView `json:"round_trips"`
	Via        string     `json:"via"` // the relay that the pings went through; empty if none
}
