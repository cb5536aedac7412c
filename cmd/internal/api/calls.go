package api

import (
	"context"
	"time"

	"github.com/g2g-net/g2g/proto/adminpb"
)

const (
	// rotateTime is longer than a node takes to make new handshakes with all its active peers.
	rotateTime = 30 * time.Second
	// pingTime is longer than a node waits for one round trip.
	pingTime = 5 * time.Second
)

// Rotate renews the node's certificate. With revoke, all members reject the older ones.
func (c *Client) Rotate(ctx context.Context, revoke bool) (RotatedView, error) {
	reply, err := within(ctx, rotateTime, c.RPC.Rotate, &adminpb.RotateRequest{Revoke: revoke})
	if err != nil {
		return RotatedView{}, err
	}
	cert := certSummaryOf(reply.GetLeaf())
	return RotatedView{
		Epoch: cert.Epoch, NotBefore: cert.NotBefore, NotAfter: cert.NotAfter, Fingerprint: cert.Fingerprint,
		Revoked: revoke, MinEpoch: reply.GetMinEpoch(), Shown: reply.GetRedialled(),
	}, nil
}

// Ping pings the peer with the given ID count times, and calls visit for each round trip.
func (c *Client) Ping(ctx context.Context, id string, count uint32, visit func(TripView) error) error {
	ctx, cancel := context.WithTimeout(ctx, pingTime*time.Duration(count+1))
	defer cancel()
	return each(ctx, c.RPC.Ping, &adminpb.PingRequest{Peer: id, Count: count}, func(trip *adminpb.PingResponse) error { return visit(tripOf(trip)) })
}

// Counters returns the node's counters.
func (c *Client) Counters(ctx context.Context) ([]CounterView, error) {
	reply, err := within(ctx, CallTimeout, c.RPC.Counters, &adminpb.CountersRequest{})
	views := make([]CounterView, 0, len(reply.GetCounters()))
	for _, n := range reply.GetCounters() {
		views = append(views, CounterView{Name: n.GetName(), Method: n.GetMethod(), Value: n.GetValue()})
	}
	return views, err
}

func tripOf(p *adminpb.PingResponse) TripView {
	t := TripView{Seq: p.GetSeq(), Error: p.GetError(), NotMember: p.GetNotMember()}
	if t.Error == "" {
		rtt := float64(p.GetRttUs()) / 1000
		t.RttMS = &rtt
	}
	return t
}

// Broadcast sends a small named message to all members.
func (c *Client) Broadcast(ctx context.Context, name string, payload []byte) error {
	_, err := within(ctx, CallTimeout, c.RPC.Broadcast, &adminpb.BroadcastRequest{Name: name, Payload: payload})
	return err
}

// TripView is one round trip to a peer.
type TripView struct {
	Seq   uint32   `json:"seq"`
	RttMS *float64 `json:"rtt_ms"` // null if there was no answer
	Error string   `json:"error"`

	NotMember bool `json:"-"` // Error is that one node does not accept the other as a member
}

// CounterView is a counter that starts at zero when the node starts.
type CounterView struct {
	Name   string
	Method string // the gRPC method; empty if none applies
	Value  uint64
}

// PingView is the JSON output of g2g ping: all round trips and their summary.
type PingView struct {
	ID         string     `json:"id"`
	Name       string     `json:"name"`
	Sent       int        `json:"sent"`
	Answered   int        `json:"answered"`
	MinMS      *float64   `json:"min_ms"` // null if there was no answer
	MedianMS   *float64   `json:"median_ms"`
	MaxMS      *float64   `json:"max_ms"`
	RoundTrips []TripView `json:"round_trips"`
	Via        string     `json:"via"` // the relay that the pings went through; empty if none
}
