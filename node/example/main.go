// Command example runs a node that serves the gRPC health check service and calls it on a peer.
package main

import (
	"context"
	"fmt"
	"log"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"

	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	pb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/g2g-net/g2g/node"
)

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: example DATA-DIRECTORY")
	}
	if err := run(os.Args[1]); err != nil {
		log.Fatal(err)
	}
}

func run(dir string) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()

	cfg := node.DefaultConfig()
	cfg.Name = filepath.Base(dir) // defaults to the hostname
	// Use free loopback ports. The defaults are 7401 and 7402 on all interfaces.
	cfg.Gossip.Listen, cfg.Register.Listen = "127.0.0.1:0", "127.0.0.1:0"
	members := node.Allow("*") // every member; or name them, as in "role:web"
	n, err := node.Start(ctx, dir, cfg, node.Options{
		Token: os.Getenv("TOKEN"), Found: os.Getenv("FOUND"), // used only on the first start
		Services: func(r grpc.ServiceRegistrar) { pb.RegisterHealthServer(r, health.NewServer()) },
		Allow:    map[string]node.AllowList{"*": members}, // who may call them
		Log:      slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn})),
	})
	if err != nil {
		return err
	}
	defer n.Close()

	// Each call goes to the nearest allowed peer that can take it.
	peers, err := n.NewClientAllowing("g2g:///"+pb.Health_ServiceDesc.ServiceName, members)
	if err != nil {
		return err
	}
	answer, err := pb.NewHealthClient(peers).Check(ctx, &pb.HealthCheckRequest{}, grpc.WaitForReady(true))
	fmt.Println("a peer answers:", answer.GetStatus(), err)

	for _, peer := range n.Order() { // alternates between far and near peers
		fmt.Println("next in query order:", peer.Name)
	}

	<-ctx.Done()
	return nil
}
