// Command http serves HTTP to other members, or fetches a URL from one of them.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"github.com/g2g-net/g2g/node"
)

func main() {
	if len(os.Args) != 4 || commands[os.Args[2]] == nil {
		log.Fatal("usage: http DIRECTORY serve ALLOW | http DIRECTORY get URL")
	}
	cfg := node.DefaultConfig()
	cfg.Name = filepath.Base(os.Args[1])
	cfg.Gossip.Listen, cfg.Register.Listen = "127.0.0.1:0", "127.0.0.1:0"
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second) // Start retries until ctx ends
	n, err := node.Start(ctx, os.Args[1], cfg, node.Options{Found: os.Getenv("FOUND"), Token: os.Getenv("TOKEN")})
	cancel()
	if err != nil {
		log.Fatal(err)
	}
	if err := errors.Join(commands[os.Args[2]](n, os.Args[3]), n.Close()); err != nil {
		log.Fatal(err)
	}
}

var commands = map[string]func(*node.Node, string) error{"serve": serve, "get": get}

func serve(n *node.Node, allow string) error {
	listener, err := n.Listen("80", node.Allow(allow))
	if err != nil {
		return err
	}
	fmt.Println("listening on", listener.Addr())
	http.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		caller, _ := node.CallerFrom(r.Context())
		fmt.Fprintln(w, "hello,", caller.ID)
	})
	server := http.Server{ConnContext: node.ConnContext, ReadHeaderTimeout: 10 * time.Second}
	if err := server.Serve(listener); !errors.Is(err, net.ErrClosed) { // the listener closes when the node stops
		return err
	}
	return nil
}

func get(n *node.Node, url string) error {
	client := http.Client{Transport: &http.Transport{DialContext: n.DialContext}, Timeout: 10 * time.Second}
	response, err := client.Get(url) //nolint:gosec // the user chooses the URL
	if err != nil {
		return err
	}
	defer response.Body.Close()
	return response.Write(os.Stdout)
}
