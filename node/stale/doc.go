// Package stale computes the failure threshold from the heartbeat ages of all peers.
// This package is not meant for programs to import.
//
// A peer's age is the time since its latest known heartbeat, measured on the observer's clock. The
// basic rule (Config.Strict) suspects any peer whose age exceeds the mean of all ages plus two
// standard deviations. That rule fails in four ways:
//
//   - With few peers. The largest of n ages is at most sqrt(n-1) standard deviations above the
//     mean, so no failure is ever detected among five or fewer nodes, including the observer.
//   - With simultaneous failures. If k of n peers fail together, their ages are sqrt((n-k)/k)
//     standard deviations above the mean, so the loss of a fifth of the network goes undetected.
//   - With healthy peers. If ages are exponentially distributed, about 5% exceed the threshold at
//     every check.
//   - After a removal. Removing the oldest age lowers the threshold, which the next age then exceeds.
//
// The rule works when it is applied only to the ages of healthy peers. A Detector proceeds as follows:
//
//  1. It samples a peer's age just before each new heartbeat arrives, so dead peers contribute no
//     samples. The median is the peer's typical heartbeat interval ("pace" in the code). Samples
//     include gossip delay, as do the ages that they are compared with.
//  2. It divides each sample by the peer's interval. The tolerance factor ("stretch") is 1.25 times
//     the largest of these ratios. Whatever their distribution, a new ratio exceeds the largest of w
//     earlier ones with probability 1/(w+1), which bounds the false positive rate.
//  3. It sets a floor for the threshold: the tolerance factor times the median interval of all
//     peers. This makes the rule work with as few as two nodes.
//  4. It treats ages up to the floor as healthy, then adds ages in increasing order while each is
//     within the threshold computed from those before it. Dead peers are outliers and stay excluded
//     however many there are, but the threshold rises if all peers slow down together.
//  5. It suspects a peer only if its age also exceeds the tolerance factor times the peer's own
//     interval, so a consistently slow peer is not compared with faster ones.
//
// A peer may always use its declared interval in full. Samples within that interval do not raise the
// tolerance factor, and package liveness adds the part that a peer rarely uses to its threshold.
//
// An age that a peer reports about itself includes no gossip delay. Direct applies steps 1 and 2 to
// those ages alone, which yields a lower threshold.
//
// Three rules limit the influence of malicious members. The tolerance factor ignores the 10% of
// peers with the largest ratios, so a few deliberately slow peers cannot raise the threshold. Each
// peer has its own quota of stored ratios, so frequent heartbeats displace only that peer's
// history. An age reported by a third party is sampled only if it arrived in response to the
// observer's own call, and only as the median of several reports.
//
// The package also dampens flapping; see [Past]. It only computes: it must not perform I/O, read a
// clock or change a peer's state. Package liveness acts on its results.
package stale
