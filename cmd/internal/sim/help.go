package sim

// overviewHelp is the part of the help that precedes the list of built-in scenarios.
const overviewHelp = `Simulate a network in virtual time. Simulated nodes run the same gossip and failure detection code
as real nodes, over a model of the network. A given scenario and seed always produce the same
output.

The report contains these tables:

  SETTLED          Time after each change until every node lists only running peers as alive and
                   is not missing any, within the limits of its view.
  DETECTION        Time until a failed node is first marked dead, is dropped by its active peers,
                   and is marked late and dead by the nodes that track it. Each time is shown as
                   median/99th percentile/maximum.
  FALSE POSITIVES  How often a healthy node was marked dead or late, in total and by observers
                   that were healthy themselves.
  COST PER NODE    Messages and bytes sent per second, counting requests and responses but not
                   headers, and state machine steps per second.
  OVERLAY          The shape of the gossip graph. REACH is the percentage of nodes that receive a
                   message flooded over active links, and HOPS is the path length. COMPONENTS
                   counts the connected components formed by active links, by views, and by views
                   plus address caches. ONE-SIDED counts active links that only one end knows
                   about. IN-DEGREE is the number of views that contain a node.
  CHECKS           Invariant checks on versions, heartbeat ages and size limits. If any check
                   fails, the command exits with status 1.

Built-in scenarios:`

// scenarioHelp documents the file format that sim.Parse accepts.
const scenarioHelp = `A scenario file has one setting or action per line, and # starts a comment. Settings come first, in
any order:

  nodes 1000          number of nodes (1 to 100000)
  length 5m           simulated duration
  start 30s           period over which the nodes start; each joins through its nominator
  joined              skip joining: nodes start within 1 s, with random views and active links
  interval 1s         value of gossip.interval
  period 1s           value of signature.period
  strict              enable stale.strict (failure threshold of mean + 2 standard deviations)
  view 256            value of view.size, the number of peers that a node tracks
  region a 0.5        define a region and its share of the nodes; replaces the default a, b and c
  rtt a b 30ms        round-trip time between two regions, or within a region (default 1ms)
  jitter 10%          mean extra latency, exponentially distributed
  loss 0.1%           percentage of messages to drop
  each P 10% 50% 90%  run the scenario once per value, substituting the value for $P

Actions follow in chronological order. Times are relative to the start of the simulation:

  at 1m kill WHO           kill the nodes; calls to them are refused
  at 1m stop WHO           suspend the nodes, like SIGSTOP; incoming messages are queued
  at 1m block WHO          hold the nodes' incoming and outgoing messages; their timers keep running
  at 1m close WHO          drop calls to the nodes; their outgoing calls still work
  at 1m stall WHO          stop the nodes' heartbeats; they still respond to calls
  at 2m continue WHO       resume stopped, blocked or stalled nodes and cancel any repetition
  at 2m restart WHO        restart nodes that were killed or left, using their saved state
  at 2m leave WHO          shut the nodes down gracefully
  at 1m join 10            add 10 new nodes
  at 1m split WHO          partition the nodes, as a group, from the rest of the network
  at 1m cut WHO            isolate each of the nodes from every other node
  at 2m heal               undo all split, cut, close and loss actions
  at 1m loss 30% [WHO]     drop 30% of all messages, or of the messages to and from the nodes
  at 0s skew WHO 90s [1%]  set the nodes' clocks 90 s ahead (-90s for behind) and optionally run
                           them 1% fast; takes effect when each node next starts
  at 1m broadcast WHO      send a broadcast from each of the nodes
  at 1m measure            add a row to the OVERLAY table

WHO is a node selector: a percentage (10%), a count (5), "all" or "region NAME". The simulator uses
the seed to choose among the nodes to which the action can apply.

The stop, block and close actions accept a duration and a repeat interval. For example, this line
suspends five nodes for 3 out of every 4 seconds:

  at 1m stop 5 for 3s every 4s`
