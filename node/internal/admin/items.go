package admin

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// Items replicates the data of an application in any language until it closes the stream.
func (s *service) Items(stream grpc.BidiStreamingServer[adminpb.ItemsAnswer, adminpb.ItemsTask]) error {
	if first, err := stream.Recv(); err != nil || first.GetNumber() != 0 {
		return errors.Join(err, invalidf("items: the first message must have number 0"))
	}
	p := &remoteItems{stream: stream, open: map[uint64]chan *adminpb.ItemsAnswer{}}
	detach, err := s.node.Replicator.Attach(p)
	if err != nil {
		return err
	}
	defer detach()
	ended := make(chan error, 1)
	go func() { ended <- p.read() }() // returns when the stream ends
	select {
	case err := <-ended:
		return err
	case <-s.node.Events.Closed():
		return nil
	}
}

// remoteItems implements [replication.Items] by forwarding each call to an application over a stream.
type remoteItems struct {
	stream grpc.BidiStreamingServer[adminpb.ItemsAnswer, adminpb.ItemsTask]

	sending sync.Mutex // serializes stream.Send

	mu   sync.Mutex
	last uint64                               // the number of the latest task
	open map[uint64]chan *adminpb.ItemsAnswer // by task number, where to deliver an awaited answer
}

// read delivers the application's answers until the stream ends. It drops those that no call awaits.
func (p *remoteItems) read() error {
	for {
		answer, err := p.stream.Recv()
		if err != nil {
			return nil //nolint:nilerr // the application disconnected
		}
		p.mu.Lock()
		answered := p.open[answer.GetNumber()]
		delete(p.open, answer.GetNumber())
		p.mu.Unlock()
		if answered != nil {
			answered <- answer
		}
	}
}

// send sends a task to the application. Its answer arrives on answered, unless that is nil.
func (p *remoteItems) send(task *adminpb.ItemsTask, answered chan *adminpb.ItemsAnswer) error {
	p.mu.Lock()
	p.last++
	task.Number = p.last
	if answered != nil {
		p.open[task.GetNumber()] = answered
	}
	p.mu.Unlock()
	p.sending.Lock()
	defer p.sending.Unlock()
	return p.stream.Send(task)
}

// ask sends a task to the application and waits for the answer. It returns ErrBusy if the application
// reports that it is busy, or disconnects during the wait.
func (p *remoteItems) ask(ctx context.Context, task *adminpb.ItemsTask) (*adminpb.ItemsAnswer, error) {
	answered := make(chan *adminpb.ItemsAnswer, 1)
	if err := p.send(task, answered); err != nil {
		return nil, err
	}
	defer func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.open, task.GetNumber())
	}()
	select {
	case answer := <-answered:
		if answer.GetBusy() {
			return nil, fmt.Errorf("%w: %s", core.ErrBusy, answer.GetError())
		}
		if answer.GetError() != "" {
			return nil, errors.New(answer.GetError())
		}
		return answer, nil
	case <-p.stream.Context().Done():
		return nil, fmt.Errorf("the application disconnected: %w", core.ErrBusy)
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// Have implements [replication.Items].
func (p *remoteItems) Have(ctx context.Context, from pki.ID) ([]byte, error) {
	answer, err := p.ask(ctx, &adminpb.ItemsTask{Call: "have", Peer: from.String()})
	return answer.GetHave(), err
}

// Offer implements [replication.Items].
func (p *remoteItems) Offer(ctx context.Context, to pki.ID, have []byte, capacity int) ([][]byte, error) {
	answer, err := p.ask(ctx, &adminpb.ItemsTask{Call: "offer", Peer: to.String(), Have: have, Room: count(capacity)})
	return answer.GetItems(), err
}

// Accept implements [replication.Items].
func (p *remoteItems) Accept(ctx context.Context, from pki.ID, items [][]byte) (int, error) {
	answer, err := p.ask(ctx, &adminpb.ItemsTask{Call: "accept", Peer: from.String(), Items: items})
	return int(answer.GetFresh()), err
}

// Accepted implements [replication.Items]. It does not wait for an answer.
func (p *remoteItems) Accepted(to pki.ID, items [][]byte) {
	_ = p.send(&adminpb.ItemsTask{Call: "accepted", Peer: to.String(), Items: items}, nil) // fails only if the application disconnected
}
