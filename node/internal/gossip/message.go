package gossip

import (
	"time"

	"github.com/g2g-net/g2g/node/internal/latency"
	"github.com/g2g-net/g2g/node/internal/liveness"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/view"
)

// Limits for one message. Package wire rejects more, and the machine never sends more.
const (
	MaxDigest            = view.MaxDigest
	MaxHeartbeats        = 64                // per response, request or push
	MaxMemberRecords     = 64                // per response
	MaxPushed            = 64                // per push
	MaxMemberRecordBytes = 48 << 10          // total size of the signed member records; leaves space for the other fields
	MaxIntroduced        = 8                 // other peers in the response to a join
	MaxHints             = liveness.MaxHints // per message
	MaxLeaveNotices      = 128               // per message
	MaxFullLeaves        = 2 * time.Minute   // see PushRequest.FullLeaves
)

// A Message is one of the requests and responses below. Package wire has validated its content.
type Message interface{ message() }

// IndexedHeartbeat is a heartbeat with the index of its peer. The index refers to the digest, and
// continues into the message's member records.
type IndexedHeartbeat struct {
	Index          int
	RecordSequence uint16 // low bits of its member record's sequence
	view.Heartbeat
}

// indexed returns a heartbeat of the owner of c, at an index.
func indexed(index int, c *view.MemberRecord, b view.Heartbeat) IndexedHeartbeat {
	return IndexedHeartbeat{Index: index, RecordSequence: uint16(c.Sequence), Heartbeat: b} //nolint:gosec // low bits are meant
}

// JoinRequest introduces the caller.
type JoinRequest struct {
	MemberRecord *view.MemberRecord
	Heartbeat    view.Heartbeat // Sequence 0 for none
	Active       bool           // asks to be an active peer
	Urgent       bool           // the caller has too few active peers
	Sample       bool           // a step of the walk that fills the caller's sample
	Parted       bool           // the caller is a client, and the responder is not to be one of its servers
	Observed     string         // the caller's host as seen by transport; not on the wire
}

// JoinResponse introduces the responder and some of its peers.
type JoinResponse struct {
	MemberRecord  *view.MemberRecord
	Heartbeat     view.Heartbeat
	Observed      string // the caller's host
	Active        bool
	MemberRecords []*view.MemberRecord
}

// ExchangeRequest carries the caller's digest and its newest heartbeats.
type ExchangeRequest struct {
	Salt        uint64
	Digest      []view.Version
	Heartbeats  []IndexedHeartbeat
	AliveHash   uint64
	Hashes      Hashes        // of the tables of signed records
	Hints       []Hint        // peers that the caller suspects or recently declared dead
	Summary     *view.Summary // the caller's data signature; nil if the responder has it
	SummaryHeld uint64        // hash of the caller's copy of the responder's; 0 for none
	Full        bool          // the caller has little space for members outside its digest
	Refill      int           // unless Full is set, how many of those it wants, up to MaxMemberRecords; 0 for any number
	Active      bool          // the caller has the responder as an active peer
	Returning   bool          // the caller has been away, and may still lack access records
	Gives       bool          // peers may replicate the sender's data
	DataHash    uint64        // 0 if unknown
}

// ExchangeResponse carries what the digest lacks.
type ExchangeResponse struct {
	Heartbeats    []IndexedHeartbeat
	MemberRecords []*view.MemberRecord
	AliveHash     uint64
	Hashes        Hashes        // of the tables of signed records
	Hints         []Hint        // as in a request
	Summary       *view.Summary // the responder's data signature; nil if the caller has it
	SummaryHeld   uint64        // hash of the responder's copy of the caller's; 0 for none
	Idle          bool          // the responder has slowed its exchanges, so its heartbeats are older
	Passive       bool          // the responder declines to be the caller's active peer
	Returning     bool          // as in a request
	Gives         bool          // peers may replicate the sender's data
	DataHash      uint64        // 0 if unknown

	LeaveNotices []view.LeaveNotice // of members that the digest lists as running
	FullLeaves   time.Duration      // as in a push
}

// ProbeRequest asks a peer for its newest heartbeat. It carries the caller's, so that one call
// serves both.
type ProbeRequest struct {
	RecordSequence uint16           // low bits of the sequence of the peer's member record, as the caller has it
	Heartbeat      IndexedHeartbeat // the caller's, at index 0; Sequence 0 for none
}

// ProbeResponse carries the probed peer's own heartbeat.
type ProbeResponse struct {
	Heartbeat    IndexedHeartbeat   // at index 0; Sequence 0 for none
	MemberRecord *view.MemberRecord // nil if the caller has it

	Suspected bool // the responder suspects the caller, or cannot reach it
}

// HintRequest reports suspected peers.
type HintRequest struct {
	Hints []Hint
}

// HintResponse refutes hints. A heartbeat's Index refers to the hints, and continues into MemberRecords.
type HintResponse struct {
	Heartbeats    []IndexedHeartbeat
	MemberRecords []*view.MemberRecord
	Hints         []Hint // the responder's other suspicions

	LeaveNotices []view.LeaveNotice // of the suspects that have left
}

// PushRequest spreads updates immediately. Each heartbeat's Index refers to MemberRecords.
type PushRequest struct {
	MemberRecords []*view.MemberRecord
	Heartbeats    []IndexedHeartbeat
	Reached       bool // the caller has just reached these members, which the receiver suspected
	Parted        bool // the caller has dropped the receiver as an active peer
	Absences      []records.AbsenceReport
	Hashes        Hashes // with broadcasts, those of the caller's revocation records and grants
	Records

	LeaveNotices []view.LeaveNotice
	FullLeaves   time.Duration // for how much longer leaves must spread as member records, in whole seconds
}

// PushResponse acknowledges.
type PushResponse struct{}

// PullRequest asks for the records of one kind that the caller lacks. Each kind has its own RPC.
type PullRequest struct {
	Kind     RecordKind
	Held     []uint64                    // the hashes of the caller's records
	Versions []records.NominationVersion // replaces Held for Nominations
	Offered  Records                     // records that the responder cannot pull
	Hashes   Hashes                      // as in a push
	Saved    bool                        // the response must wait until the responder's access records are on disk

	// In an offer of access records, which asks for none in return.
	Offset int // records in its earlier requests
	Total  int // records in all of its requests
}

// PullResponse carries one batch of the requested records.
type PullResponse struct {
	Kind RecordKind
	Records

	// Wanted has a bit for each hash in Held, which is set if the caller should offer that record. In the
	// response to an offer, it is empty unless the responder has accepted the batch.
	Wanted []byte
}

// SignatureRequest asks for a peer's full data signature.
type SignatureRequest struct{}

// SignatureResponse carries the data signature, or nil if none has been published.
type SignatureResponse struct {
	Full *view.Summary
}

// ReachRequest asks a peer to dial an address and check that it leads to the caller.
type ReachRequest struct {
	Address  string
	Observed string // the caller's host as seen by transport; not on the wire
}

// ReachResponse reports the result of that dial.
type ReachResponse struct {
	Error string // empty if the peer reached the caller
	Slow  bool   // TCP connected, but the handshake timed out
}

// PingRequest asks the driver to time Count consecutive empty calls over an open connection. The
// peer's machine is not involved.
type PingRequest struct {
	Count int
}

// PingResponse holds the round-trip times, none of which includes a handshake.
type PingResponse struct {
	RTTs []time.Duration
}

func (PingRequest) message()       {}
func (PingResponse) message()      {}
func (ProbeRequest) message()      {}
func (ProbeResponse) message()     {}
func (HintRequest) message()       {}
func (HintResponse) message()      {}
func (SignatureRequest) message()  {}
func (SignatureResponse) message() {}
func (ReachRequest) message()      {}
func (ReachResponse) message()     {}
func (JoinRequest) message()       {}
func (JoinResponse) message()      {}
func (ExchangeRequest) message()   {}
func (ExchangeResponse) message()  {}
func (PushRequest) message()       {}
func (PushResponse) message()      {}
func (PullRequest) message()       {}
func (PullResponse) message()      {}

// maxSpare limits the buffers of each type in a Spare.
const maxSpare = 1 << 10

// A Spare is a pool of message buffers and scratch memory. All machines of a simulation share one,
// which keeps the memory in the processor's cache. A nil Spare recycles nothing. Real nodes use
// nil, because the machine cannot know when their messages have been sent.
type Spare struct {
	digests        [][]view.Version
	heartbeatLists [][]IndexedHeartbeat
	held           [][]*view.Entry // the peers of digests
	sends          [][]Send
	work           scratch
}

// scratch is working memory whose content does not outlast a turn.
type scratch struct {
	latencies latency.TrackerScratch
	indexes   []int // view indexes of the peers that may be joined
	ids       []byte
	free      []int // indexes of active peers, to draw a partner from
	warm      []int
	fresh     []IndexedHeartbeat
	me        view.Entry // this node's own record
}

// Done recycles a turn's list of sends, once the driver has copied each of them.
func (s *Spare) Done(sends []Send) {
	if s == nil {
		return
	}
	clear(sends)
	s.sends = withBuffer(s.sends, sends)
}

// Take recycles the buffers of a completed exchange. No copy of either message may remain.
func (s *Spare) Take(req ExchangeRequest, resp ExchangeResponse) {
	if s == nil {
		return
	}
	s.digests = withBuffer(s.digests, req.Digest)
	s.heartbeatLists = withBuffer(withBuffer(s.heartbeatLists, req.Heartbeats), resp.Heartbeats)
}

// withBuffer returns the pool with buf added and emptied, unless buf has no capacity or the pool is full.
func withBuffer[T any](pool [][]T, buf []T) [][]T {
	if cap(buf) == 0 || len(pool) >= maxSpare {
		return pool
	}
	return append(pool, buf[:0])
}

// takeBuffer removes and returns the most recently used buffer in the pool, or nil if the pool is empty.
func takeBuffer[T any](pool *[][]T) (buf []T) {
	if n := len(*pool) - 1; n >= 0 {
		buf, *pool = (*pool)[n], (*pool)[:n]
	}
	return buf
}

// recycle takes back the buffer that held the view entries of a digest.
func (s *Spare) recycle(held []*view.Entry) {
	if s != nil {
		s.held = withBuffer(s.held, held)
	}
}

// heartbeats returns an empty buffer for n heartbeats.
func (s *Spare) heartbeats(n int) []IndexedHeartbeat {
	if s == nil {
		return make([]IndexedHeartbeat, 0, n)
	}
	if b := takeBuffer(&s.heartbeatLists); cap(b) >= n {
		return b
	}
	return make([]IndexedHeartbeat, 0, MaxHeartbeats)
}
