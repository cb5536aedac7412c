// Command admin lists the peers of a running node. Its argument is the node's data directory.
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/g2g-net/g2g/proto/adminpb"
)

func main() {
	if err := list(context.Background(), os.Args[1]); err != nil {
		log.Fatal(err)
	}
}

func list(ctx context.Context, dir string) error {
	conn, err := grpc.NewClient("unix:"+dir+"/admin.sock", grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return err
	}
	defer conn.Close()
	snapshot, err := adminpb.NewAdminClient(conn).Show(ctx, &adminpb.ShowRequest{})
	for _, peer := range snapshot.GetPeers() {
		fmt.Println(peer.GetName(), peer.GetState())
	}
	return err
}
