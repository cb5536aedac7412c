package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"time"

	"github.com/g2g-net/g2g/node/internal/resume"
)

// This file is the provider's side of attaching a carrier.

const (
	// attachTimeout limits an attach after its handshake. It allows for both ends to catch up, one after the other.
	attachTimeout = 45 * time.Second

	// postponeEvery is how often a provider that is catching up asks the caller to keep waiting.
	postponeEvery = time.Second
)

// attach continues one of a member's resumable connections on conn, whose handshake has announced a hello. After an
// error, the caller must close conn.
func (c serverCredentials) attach(conn *tls.Conn, open *connection) error {
	hello, err := resume.ReadHello(conn)
	if err != nil {
		return err
	}

	// Only the member's own connections are searched, so an ID is of no use to another.
	s := c.registry.findResumable(open.claims.ID, hello.ID)
	if s == nil || !open.isMember() {
		return errors.Join(resume.ErrEnded, resume.Refuse(conn))
	}

	defer s.beginAttach()()

	next := &carrier{Conn: conn, entry: open, of: s}
	_ = conn.SetDeadline(time.Now().Add(attachTimeout)) // gRPC clears it; a failure shows in the next write
	if err := c.awaitAdmission(next); errors.Is(err, resume.ErrEnded) {
		return errors.Join(err, resume.Refuse(conn))
	} else if err != nil {
		return err
	}

	silence := time.Since(time.Unix(0, s.entry.onPath().lastRead.Load()))
	if err := s.Accept(next, hello); err != nil {
		return err
	}
	s.attached()
	c.registry.Resumer.Resumed(open.verdict.Load().member.Chain, conn.RemoteAddr(), silence)
	return nil
}

// awaitAdmission returns the result of [resumable.admit], and keeps the caller waiting meanwhile.
func (c serverCredentials) awaitAdmission(next *carrier) error {
	ctx, cancel := context.WithTimeout(next.of.open, attachTimeout)
	defer cancel()
	admitted := make(chan error, 1)
	go func() { admitted <- next.of.admit(ctx, c.source, next.entry) }()

	for {
		select {
		case err := <-admitted:
			if next.of.open.Err() != nil {
				return resume.ErrEnded
			}
			return err
		case <-time.After(postponeEvery):
			if err := resume.Postpone(next); err != nil {
				return err
			}
		}
	}
}
