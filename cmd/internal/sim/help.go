package sim

// overviewHelp is the part of the help that precedes the list of built-in scenarios.
const overviewHelp = `Simulates a network in virtual time. Simulated nodes run the same gossip and failure detection code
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
