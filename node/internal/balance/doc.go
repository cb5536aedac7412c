// Package balance chooses the provider for each call to a service: the nearest one that can take it
// (B10). It also decides which providers need a connection. docs/reference/services.md describes the
// behavior that users see.
//
// The package is pure, so it must not perform I/O or read a clock. Package upstream drives it. To print
// the policy's results in a model of replicas and queues, run:
//
//	go test ./node/internal/balance -run . -v
//
// # Response times
//
// A caller keeps a moving average of the response time for each method at each provider (timing.go).
// A peak average, as in Finagle, would take every long request for a slow provider. Every comparison
// allows for a margin that grows with the method's noise, which is the mean difference between
// consecutive samples. Requests of varying cost raise the noise, while a queue, which delays
// consecutive calls alike, does not. Within a latency group, a call goes to the provider with the
// fewest calls in flight, weighted by its response time (group.go).
//
// # Queues
//
// A provider's baseline is the lowest that its response time has reliably been. Responses that stay
// above it show a queue. The calls in flight then predict the time of the next call, which goes to the
// group where that time is lowest (overflow.go). A farther provider is never assumed to do the work
// faster than the near one does without load. Once no queue is seen, the prediction fades, and the
// near provider is probed with more calls, as in TCP's congestion control.
//
// The baseline does not expire. Under a lasting overload, the queue would become the new baseline, and
// all calls would return to the full provider. Calls to a farther group correct it instead.
//
// Providers do not report their load. A count of calls in flight does not say whether they queue, and
// a provider could lie. The load of other callers shows in the response time. The price is that a new
// caller accepts an existing queue if the response time is within four times the extra round trip.
//
// # Slow start
//
// A queue shows only in responses, and a cold provider responds late. A new provider therefore has a
// window of calls in flight (slowstart.go). The window grows by half in each response time, which is
// slow enough for the detection of queues to take over.
//
// # Failures
//
// A G-test compares a method's failure rate at a provider with that of the rest of its group, and with
// each other group (failures.go). Rates are kept for each method, because a provider may lack one
// method during an upgrade, and long polls time out everywhere. A provider with a significantly higher
// rate is skipped. Its counts then fade, so no separate timer is needed for probes. A provider that
// does not take calls at all is ejected without that test (breaker.go).
package balance
