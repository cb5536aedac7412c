package transport

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/transfers"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// Limits on a transfer.
const (
	MaxHave = 4 << 10            // bytes in the requester's summary of its data
	MaxRoom = transfers.MaxBatch // bytes of items in one message
	// MaxBulkItems limits the items in a response of several messages. Small items would otherwise
	// take many times their size in memory.
	MaxBulkItems = 1 << 14
	// TransferTime limits each step of a transfer: building the request, offering and accepting. It
	// also limits the whole response to a bulk request, which would fill a link that has become slow.
	TransferTime = 2 * time.Second

	slowestLink = 8 << 10 // bytes per second
	itemFrame   = 4       // bytes that an item adds to a message
)

// ErrOffer means that the peer was reached but could not provide its data.
var ErrOffer = errors.New("the peer failed to offer its data")

// responseTime returns how long to allow for one step and for sending size bytes.
func responseTime(size int) time.Duration {
	return TransferTime + time.Second/2 + time.Duration(size)*time.Second/slowestLink
}

func itemBytes(items [][]byte) (size int) {
	for _, item := range items {
		size += len(item)
	}
	return size
}

// A Giver serves a node's data to the members that pull it.
type Giver interface {
	// Give returns items that total at most limit bytes. If it succeeds, done must be called
	// exactly once, with true if the requester accepted the items, which is never known if they
	// take several messages. ErrBusy means that the node is already serving too many transfers.
	Give(ctx context.Context, from pki.ID, have []byte, limit int) (items [][]byte, done func(taken bool), err error)
}

// Transfer handles the Transfer RPC.
func (s *GossipService) Transfer(stream grpc.BidiStreamingServer[gossippb.TransferRequest, gossippb.TransferResponse]) error {
	member, ok := MemberFrom(stream.Context())
	if !ok {
		return status.Error(codes.PermissionDenied, "members only")
	}
	ctx, cancel := context.WithCancel(stream.Context())
	defer cancel()
	requests := make(chan *gossippb.TransferRequest)
	go func() { // it ends with the call
		defer close(requests)
		for {
			req, err := stream.Recv()
			if err != nil {
				return
			}
			select {
			case requests <- req:
			case <-ctx.Done():
				return
			}
		}
	}()
	next := func(timeout time.Duration) (*gossippb.TransferRequest, error) {
		select {
		case req, open := <-requests:
			if !open {
				return nil, status.Error(codes.Canceled, "the caller went away")
			}
			return req, nil
		case <-ctx.Done():
			return nil, status.FromContextError(ctx.Err()).Err()
		case <-time.After(timeout):
			return nil, status.FromContextError(context.DeadlineExceeded).Err()
		}
	}
	req, err := next(responseTime(MaxHave))
	if err != nil {
		return err
	}
	if n, limit := len(req.GetHave()), int(req.GetRoom()); n > MaxHave || limit > transfers.MaxBulk {
		return status.Errorf(codes.InvalidArgument, "read transfer: %d bytes and room for %d are over the bounds of %d and %d", n, limit, MaxHave, transfers.MaxBulk)
	}
	items, done, err := s.Giver.Give(ctx, member.ID, req.GetHave(), int(req.GetRoom()))
	if errors.Is(err, ErrBusy) {
		return handlerError(err)
	}
	if err != nil {
		return status.Error(codes.Aborted, err.Error())
	}
	taken := false
	defer func() { done(taken) }()
	if firstMessage(items) < len(items) {
		return sendBulk(stream, items)
	}
	if err := stream.Send(&gossippb.TransferResponse{Items: items}); err != nil {
		return err
	}
	if req, err = next(responseTime(itemBytes(items))); err != nil {
		return err
	}
	taken = req.GetAccepted()
	return nil
}

// firstMessage returns how many of the items fit in one message.
func firstMessage(items [][]byte) int {
	size := -itemFrame
	for i, item := range items {
		if size += len(item) + itemFrame; size > MaxRoom && i > 0 {
			return i
		}
	}
	return len(items)
}

// sendBulk sends items in several messages, and fails if the caller does not read them in time. It
// waits for no acknowledgment, which saves a round trip per batch.
func sendBulk(stream gossippb.Gossip_TransferServer, items [][]byte) error {
	sent := make(chan error, 1)
	go func() { // it ends with the call
		var err error
		for err == nil && len(items) > 0 {
			n := firstMessage(items)
			err = stream.Send(&gossippb.TransferResponse{Items: items[:n], More: n < len(items)})
			items = items[n:]
		}
		sent <- err
	}()
	select {
	case err := <-sent:
		return err
	case <-time.After(TransferTime):
		return status.FromContextError(context.DeadlineExceeded).Err()
	}
}

// AskTransfer pulls up to limit bytes of items from the peer on conn, and passes them to take. If
// take succeeds, it acknowledges the items to the peer. A limit above MaxRoom needs a peer with
// view.FeatureBulk.
func AskTransfer(ctx context.Context, conn grpc.ClientConnInterface, have []byte, limit int, take func(items [][]byte) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	timeout := TransferTime
	if limit <= MaxRoom {
		timeout = responseTime(len(have) + limit)
	}
	deadline := time.AfterFunc(timeout, cancel)
	defer deadline.Stop()
	stream, err := gossippb.NewGossipClient(conn).Transfer(ctx, ownCodec, grpc.MaxCallRecvMsgSize(MaxMessage))
	if err != nil {
		return transferError(err, deadline)
	}
	_ = stream.Send(&gossippb.TransferRequest{Have: have, Room: uint32(limit)}) //nolint:gosec // at most MaxBulk; Recv reports any error
	var items [][]byte
	for size, more := 0, true; more; {
		resp, err := stream.Recv()
		if err != nil {
			return transferError(err, deadline)
		}
		items, more = append(items, resp.GetItems()...), resp.GetMore() && limit > MaxRoom
		if size += itemBytes(resp.GetItems()); size > limit {
			return fmt.Errorf("request data: the peer sent %d bytes, more than the requested maximum of %d", size, limit)
		}
		if limit > MaxRoom && len(items) > MaxBulkItems {
			return fmt.Errorf("request data: the peer sent more than %d items", MaxBulkItems)
		}
	}
	deadline.Stop()
	if err := take(items); err != nil {
		return err
	}
	deadline.Reset(TransferTime)
	_ = stream.Send(&gossippb.TransferRequest{Accepted: true})
	_ = stream.CloseSend()
	_, _ = stream.Recv() // wait until the peer has read the acknowledgment
	return nil
}

// busy adds ErrBusy to err if the peer is busy rather than failing.
func busy(err error) error {
	if status.Code(err) == codes.ResourceExhausted {
		return errors.Join(ErrBusy, err)
	}
	return err
}

// transferError classifies the failure of a request whose deadline is enforced by a timer.
func transferError(err error, deadline *time.Timer) error {
	switch {
	case !deadline.Stop(), status.Code(err) == codes.DeadlineExceeded:
		return fmt.Errorf("request data: %w", context.DeadlineExceeded)
	case status.Code(err) == codes.Aborted:
		return fmt.Errorf("%w: %s", ErrOffer, status.Convert(err).Message())
	}
	return busy(err)
}
