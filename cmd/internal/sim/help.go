package sim

// overviewHelp is the part of the help that precedes the list of built-in scenarios.
const overviewHelp = `Simulates a network in virtual time. Simulated nodes run the same gossip and failure detection code
as real nodes, but the network between them is a model. The same scenario and random seed always
produce the same output.

The report contains these tables:

  SETTLED          How long the network takes to converge after each change. It has converged when
                   every node lists the running peers as alive, and no others. A node needs to list
                   only as many peers as fit in its view (the set of peers that it tracks).
  DETECTION        How long a failed node takes to be detected, in four stages: until any node
                   marks it dead, until its active peers (those it gossips with directly) drop it,
                   until the nodes that track it mark it late, and until they mark it dead. Each
                   time is shown as median/99th percentile/maximum.
  FALSE POSITIVES  How often a healthy node was marked dead or late, or its leave was reported as a
                   death. The BY HEALTHY columns count only the cases in which the observer was
                   healthy too.
  COST PER NODE    Messages sent, bytes sent and state machine steps, each per second. The traffic
                   figures count requests and responses, but not headers.
  OVERLAY          The shape of the gossip graph, whose edges are the links between active peers.
                   REACH is the percentage of nodes that receive a message flooded over these
                   links, and HOPS is the path length. ONE-SIDED counts the links that only one end
                   knows about. IN-DEGREE is the number of views that contain a node.
                   COMPONENTS counts the connected components of three graphs: the gossip graph,
                   the graph of views, and the graph of views plus cached member addresses.
                   MUTUAL COMPONENTS counts those of the gossip graph without its one-sided links.
                   It is 1 if the running nodes are one network.
  QUERY ORDERS     For each region, its running nodes, the percentage of query orders that contain
                   any of its members, and how many of them an order contains. A failed member
                   counts until it is removed from the order.
  CHECKS           Invariant checks on versions, heartbeat ages and size limits. If any check
                   fails, the command exits with status 1.

Built-in scenarios:`
