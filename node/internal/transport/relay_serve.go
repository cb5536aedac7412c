package transport

import (
	"errors"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/relay"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// Relaying is what the gossip service needs to act as a relay.
type Relaying struct {
	Hub          *relay.Hub
	Source       Source
	RegisterPort uint16

	// Attached and Detached are called when a member starts and stops using this node as its relay.
	Attached func(*view.MemberRecord)
	Detached func(pki.ID)
}

// Relay passes connections on to the caller until either end closes the stream.
func (s *GossipService) Relay(stream gossippb.Gossip_RelayServer) error {
	member, ok := MemberFrom(stream.Context())
	if !ok || s.Relaying.Hub == nil {
		return status.Error(codes.FailedPrecondition, relay.ErrNotOffered.Error())
	}

	first, err := stream.Recv()
	if err != nil {
		return err
	}
	record, err := s.Gate.MemberRecord(time.Now(), first.GetContact())
	if err != nil {
		return status.Error(codes.InvalidArgument, err.Error())
	}
	if record.ID != member.ID {
		return status.Error(codes.InvalidArgument, "read relay request: the member record is not the caller's")
	}
	if err := record.CheckRelease(); err != nil {
		return refuse(gossippb.Gossip_Relay_FullMethodName, err.Error())
	}

	open := connectionFrom(stream.Context())
	session, err := s.Relaying.Hub.Attach(relay.Credentials{ID: member.ID, Epoch: open.claims.Epoch, Member: func() bool {
		_, err := open.verifyMember(s.Relaying.Source.Trust(), time.Now())
		return !lostMembership(err)
	}})
	if err != nil {
		return relayError(err)
	}

	session.Drop(first.GetLost())
	if len(first.GetLost()) > 0 {
		// The edge has lost an address, so this node's own connections to it are dead too. The hub does not track
		// those, but they have the same local address as this stream, because the edge picked them up there.
		localAddress := open.raw.LocalAddr().String()
		s.Registry.end(func(c *connection) bool {
			return c.claims.ID == member.ID && !c.inbound && c.raw.LocalAddr().String() == localAddress
		})
	}

	s.Relaying.Attached(record)
	defer func() {
		if session.Close() {
			s.Relaying.Detached(member.ID)
		}
	}()
	defer session.AwaitRestart()
	return s.Relaying.serve(stream, session)
}

// serve sends the session's offers to the edge and receives its proofs, until the stream or the session ends.
func (r Relaying) serve(stream gossippb.Gossip_RelayServer, session *relay.Session) error {
	// A member that does not read can block a send, which must not keep the stream from ending.
	ended := make(chan error, 2)
	go func() { ended <- receiveProofs(stream, session) }()
	go func() { ended <- r.sendOffers(stream, session) }()
	select {
	case err := <-ended:
		return err
	case <-session.Done:
		return relayError(session.Err)
	}
}

// receiveProofs passes the tickets of the callers that the edge has authenticated on to the session.
func receiveProofs(stream gossippb.Gossip_RelayServer, session *relay.Session) error {
	for {
		req, err := stream.Recv()
		if err != nil {
			return err
		}
		if req.GetRestarting() {
			session.Hold()
		}
		for _, ticket := range req.GetProven() {
			if len(ticket) != len(relay.Ticket{}) {
				return status.Error(codes.InvalidArgument, "read relay request: a ticket has the wrong length")
			}
			session.Prove(relay.Ticket(ticket))
		}
	}
}

// sendOffers first sends the registration port, and then a message for each waiting caller and for each change of the
// session's state.
func (r Relaying) sendOffers(stream gossippb.Gossip_RelayServer, session *relay.Session) error {
	for next := (&gossippb.RelayResponse{RegisterPort: uint32(r.RegisterPort)}); ; {
		next.Throttled = session.Throttled()
		if err := stream.Send(next); err != nil {
			return err
		}
		select {
		case offer := <-session.Offers:
			next = &gossippb.RelayResponse{Ticket: offer.Ticket[:], Caller: offer.Caller.AsSlice(), CallerPort: uint32(offer.Port)}
		case <-session.Changed:
			next = &gossippb.RelayResponse{}
		case <-session.Held: // the offers wait for the next session
			<-session.Done
			return relayError(session.Err)
		case <-session.Done:
			return relayError(session.Err)
		}
	}
}

func relayError(err error) error {
	if errors.Is(err, relay.ErrFull) {
		return status.Error(codes.ResourceExhausted, err.Error())
	}
	if errors.Is(err, relay.ErrRestarting) { // the edge reopens a stream that ends like a broken one
		return status.Error(codes.Unavailable, err.Error())
	}
	return status.Error(codes.FailedPrecondition, err.Error())
}
