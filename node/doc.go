// Package node embeds a g2g node in a Go program. Nodes form a network, detect failed members
// through gossip, and connect to each other by name, ID or role over mutual TLS (mTLS).
//
// Most programs need only these names:
//
//   - [Start] runs a node, which creates a network or joins one with a token.
//   - [Node.Close] shuts the node down gracefully.
//   - [Node.Nominate] issues a token with which another node can join.
//   - [Node.Listen] returns a net.Listener that accepts connections from members.
//   - [Node.DialContext] returns a net.Conn to such a listener.
//   - [CallerFrom] tells an HTTP or gRPC handler which member is calling.
//   - [Node.NewClientAllowing] calls the gRPC services that members register in Options.Services.
//   - [Node.Members] lists the members that are running.
//   - [Node.Events] reports membership changes and broadcasts.
//   - [Node.SetTags] labels the node for other members.
//   - [Node.Query] asks every member a question, which they answer through [Node.HandleQuery].
//   - [Node.Broadcast] sends a small message to every member.
//
// # HTTP between two members
//
// In this program, the node that creates the network serves HTTP, and any other fetches a page:
//
//	package main
//
//	import (
//		"context"
//		"fmt"
//		"io"
//		"log"
//		"net/http"
//		"os"
//
//		"github.com/g2g-net/g2g/node"
//	)
//
//	func main() {
//		ctx, cfg := context.Background(), node.DefaultConfig()
//		cfg.Name = os.Args[1]
//		cfg.Gossip.Listen, cfg.Register.Listen = "127.0.0.1:0", "127.0.0.1:0"
//		opt := node.Options{Found: os.Getenv("FOUND"), Token: os.Getenv("TOKEN")}
//		n, err := node.Start(ctx, cfg.Name+".data", cfg, opt)
//		check(err)
//		defer n.Close()
//
//		if opt.Found != "" {
//			l, err := n.Listen("80", node.Allow("*")) // every member may connect
//			check(err)
//			token, _, err := n.Nominate(ctx, node.NominateRequest{})
//			check(err)
//			fmt.Println(token.Reveal())
//			http.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
//				caller, _ := node.CallerFrom(r.Context())
//				fmt.Fprintln(w, "hello,", caller.ID)
//			})
//			server := http.Server{ConnContext: node.ConnContext}
//			check(server.Serve(l))
//		}
//
//		client := http.Client{Transport: &http.Transport{DialContext: n.DialContext}}
//		resp, err := client.Get("http://alder/")
//		check(err)
//		defer resp.Body.Close()
//		io.Copy(os.Stdout, resp.Body)
//	}
//
//	func check(err error) {
//		if err != nil {
//			log.Fatal(err)
//		}
//	}
//
// Run it in two terminals:
//
//	FOUND=forest go run . alder   # prints a token, which admits one node
//	TOKEN=... go run . birch      # prints "hello," and birch's ID
//
// Each node keeps its private keys and its membership in its own data directory, here NAME.data, so
// it needs a token only once. To run the nodes on different hosts, delete the line that selects
// loopback ports, and open TCP ports 7401 and 7402. The guide docs/libraries.md in g2g's repository
// does the same for Raft, memberlist and a database driver.
//
// # Other tasks
//
//   - Change settings: [Config], [Node.Reload]. A name such as stop.timeout in these comments is a
//     key of g2g.toml, and stands for the corresponding field of Config.
//   - Control access: [Allow], [Node.SetAllow], [Node.SetRoles].
//   - Remove members and tokens: [Node.Evict], [Node.Revoke].
//   - Choose a peer yourself: [Node.Peers], [Node.AllPeers], [Node.Near], [Node.Dial].
//   - Replicate data: [Items] and [Node.PublishSummary], or [Node.LoadData] for vectors.
//   - Notice that the node has stopped or lost its membership: [Node.Done], [Node.Membership].
//   - Serve metrics: [github.com/g2g-net/g2g/node/monitor].
//   - Start a network in a test: [github.com/g2g-net/g2g/node/nodetest].
//
// # Names that are easy to confuse
//
// Options.Listen and Options.Dial replace the network underneath the node, and are unrelated to
// [Node.Listen] and [Node.DialContext]. Config.Services, [Node.Services], [Node.AddService] and
// [Node.RemoveService] manage seed addresses, which nodes dial to discover each other. They are
// unrelated to the services that members call.
//
// # Names that serve the g2g command
//
// Other programs can ignore [Found], [Event.SenderChain], [Node.Counters], [Node.HandlerFailed],
// [Node.HoldDir], [Node.JoinUntil], [Node.Leave], [Node.Picture], [Node.RestoreEvent],
// [Node.SetQueryHandlers] and the last four fields of [Options].
package node

// This package holds the public API, and starts, wires and stops a node's subsystems. It must not
// hold a feature's state or logic. Those belong in node/internal, and the protocol's decisions in
// the state machine in package gossip.
