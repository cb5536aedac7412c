package node_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/g2g-net/g2g/node"
)

// The first node creates a network. Its data directory keeps its identity and membership, so a
// later start needs no options.
func ExampleStart() {
	ctx := context.Background()
	dir, remove := tempDir()
	defer remove()
	cfg := node.DefaultConfig()
	cfg.Gossip.Listen, cfg.Register.Listen = "127.0.0.1:0", "127.0.0.1:0"

	first, err := node.Start(ctx, dir, cfg, node.Options{Found: "forest"})
	check(err)
	check(first.Close())

	again, err := node.Start(ctx, dir, cfg, node.Options{})
	check(err)
	defer again.Close()
	fmt.Println("same member:", again.ID() == first.ID())
	// Output: same member: true
}

func ExampleNode_Close() {
	alder, _, stop := pair(node.Options{})
	defer stop()

	check(alder.Close())
	_, err := alder.Peers(context.Background())
	fmt.Println("stopped:", errors.Is(err, node.ErrStopped))
	// Output: stopped: true
}

// A program that only makes calls can join in client mode, in which it opens no ports.
func ExampleNode_Nominate() {
	ctx := context.Background()
	alder, _, stop := pair(node.Options{})
	defer stop()
	dir, remove := tempDir()
	defer remove()

	token, _, err := alder.Nominate(ctx, node.NominateRequest{Mode: node.ClientMode, Life: time.Hour})
	check(err)
	cherry, err := node.Start(ctx, dir, loopback("cherry"), node.Options{Token: token.Reveal()})
	check(err)
	defer cherry.Close()
	fmt.Printf("member: %v, listens on: %q\n", cherry.Info().Member, cherry.Info().Gossip)
	// Output: member: true, listens on: ""
}

// Only birch may connect to this listener.
func ExampleNode_Listen() {
	ctx := context.Background()
	alder, birch, stop := pair(node.Options{})
	defer stop()

	l, err := alder.Listen("greeting", node.Allow(birch.ID().String()))
	check(err)
	defer l.Close()
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			fmt.Fprintln(conn, "hello")
			conn.Close()
		}
	}()

	conn, err := birch.DialContext(ctx, "tcp", "alder:greeting")
	check(err)
	defer conn.Close()
	_, err = io.Copy(os.Stdout, conn)
	check(err)
	_, err = alder.DialContext(ctx, "tcp", "alder:greeting")
	fmt.Println("alder is refused:", errors.Is(err, node.ErrRefused))
	// Output:
	// hello
	// alder is refused: true
}

// The host of a URL names a member, and the port names a service.
func ExampleNode_DialContext() {
	alder, birch, stop := pair(node.Options{})
	defer stop()
	l, err := alder.Listen("80", node.Allow("*"))
	check(err)
	server := http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "hello") })}
	go server.Serve(l)
	defer server.Close()

	client := http.Client{Transport: &http.Transport{DialContext: birch.DialContext}}
	resp, err := client.Get("http://alder/")
	check(err)
	defer resp.Body.Close()
	_, err = io.Copy(os.Stdout, resp.Body)
	check(err)
	// Output: hello
}

// An HTTP server needs ConnContext for CallerFrom to work. A gRPC handler needs nothing.
func ExampleCallerFrom() {
	alder, birch, stop := pair(node.Options{})
	defer stop()

	whoami := func(w http.ResponseWriter, r *http.Request) {
		caller, _ := node.CallerFrom(r.Context())
		fmt.Fprintf(w, "birch: %v, admin: %v\n", caller.ID == birch.ID(), caller.Roles.Has("admin"))
	}
	server := http.Server{Handler: http.HandlerFunc(whoami), ConnContext: node.ConnContext}
	l, err := alder.Listen("80", node.Allow("*"))
	check(err)
	go server.Serve(l)
	defer server.Close()

	client := http.Client{Transport: &http.Transport{DialContext: birch.DialContext}}
	resp, err := client.Get("http://alder/")
	check(err)
	defer resp.Body.Close()
	_, err = io.Copy(os.Stdout, resp.Body)
	check(err)
	// Output: birch: true, admin: false
}

// Each call goes to a nearby peer that provides the gRPC service.
func ExampleNode_NewClientAllowing() {
	_, birch, stop := pair(node.Options{
		Services: func(r grpc.ServiceRegistrar) { healthpb.RegisterHealthServer(r, health.NewServer()) },
		Allow:    map[string]node.AllowList{"grpc.health.v1.Health": node.Allow("*")},
	})
	defer stop()

	conn, err := birch.NewClientAllowing("g2g:///grpc.health.v1.Health", node.Allow("*"))
	check(err)
	defer conn.Close()
	reply, err := healthpb.NewHealthClient(conn).Check(context.Background(), &healthpb.HealthCheckRequest{}, grpc.WaitForReady(true))
	check(err)
	fmt.Println(reply.GetStatus())
	// Output: SERVING
}

func ExampleNode_Providers() {
	const service = "grpc.health.v1.Health"
	alder, birch, stop := pair(withHealth)
	defer stop()

	list, err := alder.Providers(context.Background(), service, node.Allow("*"))
	check(err)
	fmt.Println("providers:", len(list.Peers))

	check(birch.Close())
	for len(list.Peers) == 2 {
		<-list.Changed
		list, err = alder.Providers(context.Background(), service, node.Allow("*"))
		check(err)
	}
	fmt.Println("providers:", len(list.Peers))
	// Output:
	// providers: 2
	// providers: 1
}

// A node calls itself as it calls any other member.
func ExampleNode_Dial() {
	ctx := context.Background()
	alder, _, stop := pair(withHealth)
	defer stop()

	for _, name := range []string{"alder", "birch"} {
		conn, err := alder.Dial(ctx, name)
		check(err)
		answer, err := healthpb.NewHealthClient(conn).Check(ctx, &healthpb.HealthCheckRequest{})
		check(err)
		fmt.Println(name, answer.GetStatus())
	}
	// Output:
	// alder SERVING
	// birch SERVING
}

func ExampleNode_Members() {
	alder, _, stop := pair(node.Options{})
	defer stop()

	members, _, err := alder.Members(context.Background())
	check(err)
	var names []string
	for _, m := range members {
		names = append(names, m.Name)
	}
	slices.Sort(names)
	fmt.Println(names)
	// Output: [alder birch]
}

func ExampleNode_Events() {
	alder, birch, stop := pair(node.Options{})
	defer stop()

	events := alder.Events(context.Background())
	check(birch.Close())
	for e := range events {
		if e.Kind == node.EventLeft {
			fmt.Println(e.Name, "has left")
			break
		}
	}
	// Output: birch has left
}

func ExampleNode_SetTags() {
	ctx := context.Background()
	alder, birch, stop := pair(node.Options{})
	defer stop()

	events := alder.Events(ctx)
	check(birch.SetTags(ctx, map[string]string{"zone": "eu"}))
	for e := range events {
		if e.Kind == node.EventTags {
			break
		}
	}
	peers, err := alder.Peers(ctx)
	check(err)
	fmt.Println(peers[0].Name, peers[0].Tags)
	// Output: birch map[zone:eu]
}

// Each node knows only its own stock. One query collects all answers, the sender's own first.
func ExampleNode_Query() {
	alder, birch, stop := pair(node.Options{})
	defer stop()
	for n, count := range map[*node.Node]int{alder: 3, birch: 12} {
		check(n.HandleQuery("stock", node.Allow("*"), func(_ context.Context, question []byte) ([]byte, error) {
			return fmt.Appendf(nil, "%d %s", count, question), nil
		}))
	}

	query := node.Query{Name: "stock", Question: []byte("apples"), Budget: 20 * time.Second}
	result, err := alder.Query(context.Background(), query)
	check(err)
	for _, a := range result.Answers {
		fmt.Printf("%s has %s\n", a.Name, a.Body)
	}
	// Output:
	// alder has 3 apples
	// birch has 12 apples
}

// Only the nodes that have a handler for a query answer it.
func ExampleNode_HandleQuery() {
	alder, birch, stop := pair(node.Options{})
	defer stop()

	check(birch.HandleQuery("greet", node.Allow("*"), func(_ context.Context, name []byte) ([]byte, error) {
		return fmt.Appendf(nil, "hello, %s", name), nil
	}))
	query := node.Query{Name: "greet", Question: []byte("alder"), Budget: 20 * time.Second}
	result, err := alder.Query(context.Background(), query)
	check(err)
	for _, a := range result.Answers {
		fmt.Printf("%s says %s\n", a.Name, a.Body)
	}
	// Output: birch says hello, alder
}

func ExampleNode_Broadcast() {
	ctx := context.Background()
	alder, birch, stop := pair(node.Options{})
	defer stop()

	events := birch.Events(ctx)
	check(alder.Broadcast(ctx, "deploy", []byte("v2")))
	for e := range events {
		if e.Kind == node.EventBroadcast {
			fmt.Printf("%s %s, from %s\n", e.Broadcast, e.Payload, e.Name)
			break
		}
	}
	// Output: deploy v2, from alder
}
