package transport

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/transfers"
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

var errTransferTimeout = status.FromContextError(context.DeadlineExceeded).Err()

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

// Transfer handles the Transfer RPC. It receives a request and sends the items. If they fit in one message, it then
// waits for the requester's acknowledgment.
func (s *GossipService) Transfer(stream grpc.BidiStreamingServer[gossippb.TransferRequest, gossippb.TransferResponse]) error {
	member, ok := MemberFrom(stream.Context())
	if !ok {
		return status.Error(codes.PermissionDenied, "members only")
	}

	ctx, cancel := context.WithCancel(stream.Context())
	defer cancel()

	var req *gossippb.TransferRequest
	receive := func() (err error) {
		if req, err = stream.Recv(); err != nil {
			return status.Error(codes.Canceled, "the caller went away")
		}
		return nil
	}
	if err := within(responseTime(MaxHave), errTransferTimeout, receive); err != nil {
		return err
	}
	if n, limit := len(req.GetHave()), req.GetRoom(); n > MaxHave || limit > transfers.MaxBulk {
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
		return within(TransferTime, errTransferTimeout, func() error { return sendBulk(stream, items) })
	}

	if err := stream.Send(&gossippb.TransferResponse{Items: items}); err != nil {
		return err
	}
	if err := within(responseTime(itemBytes(items)), errTransferTimeout, receive); err != nil {
		return err
	}
	taken = req.GetAccepted()
	return nil
}

// firstMessage returns how many of the items fit in one message.
func firstMessage(items [][]byte) int {
	size := -itemFrame // the first item may use all of MaxRoom
	for i, item := range items {
		if size += len(item) + itemFrame; size > MaxRoom && i > 0 {
			return i
		}
	}
	return len(items)
}

// sendBulk sends items in several messages. It waits for no acknowledgment, which saves a round trip
// per batch.
func sendBulk(stream gossippb.Gossip_TransferServer, items [][]byte) (err error) {
	for err == nil && len(items) > 0 {
		n := firstMessage(items)
		err = stream.Send(&gossippb.TransferResponse{Items: items[:n], More: n < len(items)})
		items = items[n:]
	}
	return err
}

// AskTransfer pulls up to limit bytes of items from the peer on conn, and passes them to take. If
// take succeeds, it acknowledges the items to the peer.
func AskTransfer(ctx context.Context, conn grpc.ClientConnInterface, have []byte, limit int, take func(items [][]byte) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	// A bulk response must arrive within TransferTime. A small one gets enough time for the slowest link.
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

		items = append(items, resp.GetItems()...)
		more = resp.GetMore() && limit > MaxRoom // only a bulk response may have several messages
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

	// The items have been taken, so a failure to acknowledge them is not an error.
	deadline.Reset(TransferTime)
	_ = stream.Send(&gossippb.TransferRequest{Accepted: true})
	_ = stream.CloseSend()
	_, _ = stream.Recv() // wait until the peer has read the acknowledgment
	return nil
}

// transferError classifies the failure of a request whose deadline is enforced by a timer.
func transferError(err error, deadline *time.Timer) error {
	switch {
	// Stop returns false if the timer has fired and canceled the call.
	case !deadline.Stop(), status.Code(err) == codes.DeadlineExceeded:
		return fmt.Errorf("request data: %w", context.DeadlineExceeded)
	case status.Code(err) == codes.Aborted:
		return fmt.Errorf("%w: %s", ErrOffer, status.Convert(err).Message())
	case status.Code(err) == codes.ResourceExhausted: // the peer is busy rather than failing
		return errors.Join(ErrBusy, err)
	}
	return err
}
