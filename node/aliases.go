package node

import (
	"strings"

	"github.com/g2g-net/g2g/node/admin"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/transport"
	"github.com/g2g-net/g2g/pki"
)

// The names below are what the methods of a Node take and give. A program that uses them imports no other package of g2g.

// A Config is everything that can be settled about a node; DefaultConfig gives one.
type Config = config.Config

// An ID names a node for ever: the hash of its identity key.
type ID = pki.ID

// A Mode says whether a member serves others: ServerMode or ClientMode.
type Mode = pki.Mode

// A Token lets its holder join. Reveal writes it, ParseToken reads it.
type Token = pki.Token

// A Nomination is the public half of a token.
type Nomination = pki.Nomination

// A NominateRequest says for which joiners a token shall be good.
type NominateRequest = gossip.NominateRequest

// A Service is a shared address, behind which some member answers.
type Service = gossip.Service

// A Query is a question to the network.
type Query = fanout.Query

// A QueryHandler answers the queries of one name.
type QueryHandler = fanout.Handler

// An Answer is one node's to a Query.
type Answer = fanout.Answer

// Answers are what a Query brought.
type Answers = fanout.Result

// A Picture is all that a node knows at one moment.
type Picture = admin.Picture

// A Counter says how often a node did something.
type Counter = admin.Counter

// DataStat says how much data a folder has.
type DataStat = admin.DataStat

// Loaded is what became of the samples that LoadData was given.
type Loaded = admin.Loaded

// Rotated is what became of a Rotate.
type Rotated = admin.Rotated

// A Signature is the summary of a node's data.
type Signature = admin.Signature

// A Dialer opens a raw connection to host:port.
type Dialer = transport.Dialer

// The modes of a member. One in client mode opens no port, and serves, decides and passes on nothing.
const (
	ServerMode = pki.Server
	ClientMode = pki.Client
)

// The states of a Peer.
const (
	StateAlive = "alive"
	StateLate  = "late" // it shows no progress, and is not called
	StateDead  = "dead"
	StateLeft  = "left" // it said goodbye

	StateEvicted = "evicted" // it is no member any more, and still calls
)

// DefaultConfig is the configuration of a node that was told nothing. It is named as its host, and listens on all interfaces, on port 7401 for
// members and 7402 for strangers with a token.
func DefaultConfig() Config { return config.Default() }

// ParseToken reads a token, as g2g nominate and Token.Reveal write it, and passes over white space around it. Its errors never quote the text.
func ParseToken(text string) (Token, error) { return pki.ParseToken(strings.TrimSpace(text)) }
