// Command app is the application in the pods of the kubernetes step.
//
//	app                  serves shop.Cart and shop.Stock on port 9000
//	app call SERVICE     makes one call through the forward on port 9100, and prints who answered
//	app load SERVICE     makes calls until it is stopped, and prints a line for each
//	app slow SERVICE     starts 60 endless downloads, and does not read them for 20 s
//	app bulk SERVICE     reads 12 MiB from each of 20 concurrent downloads
//	app samples N DIM    prints random samples in the format .fvecs
//
// Before it serves, it waits for the duration in DELAY, and for an answer from the service in NEEDS.
package main

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log"
	"math/rand/v2"
	"net"
	"os"
	"os/signal"
	"strconv"
	"sync"
	"syscall"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

const chunk = 64 << 10

func main() {
	if err := run(os.Args[1:]); err != nil {
		log.Fatal(err)
	}
}

func run(args []string) error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	conn, err := grpc.NewClient("passthrough:///127.0.0.1:9100", grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return err
	}
	if len(args) == 0 {
		return serve(ctx, conn)
	}
	switch args[0] {
	case "call":
		return call(conn, args[1])
	case "load":
		return together(4, func() error {
			for ; ctx.Err() == nil; time.Sleep(70 * time.Millisecond) {
				if err := call(conn, args[1]); err != nil {
					fmt.Println("FAILED", time.Now().Format(time.TimeOnly), err)
				}
			}
			return nil
		})
	case "slow":
		err := together(60, func() error { return download(ctx, conn, args[1], 1) })
		time.Sleep(20 * time.Second)
		return err
	case "bulk":
		return together(20, func() error { return download(ctx, conn, args[1], 12<<20/chunk) })
	case "samples":
		return samples(args[1], args[2])
	}
	return fmt.Errorf("unknown command %q", args[0])
}

func together(count int, f func() error) error {
	var all sync.WaitGroup
	errs := make([]error, count)
	for i := range errs {
		all.Go(func() { errs[i] = f() })
	}
	all.Wait()
	return errors.Join(errs...)
}

func serve(ctx context.Context, conn *grpc.ClientConn) error {
	delay, _ := time.ParseDuration(os.Getenv("DELAY"))
	time.Sleep(delay)
	for needs := os.Getenv("NEEDS"); needs != "" && ctx.Err() == nil && call(conn, needs) != nil; {
		time.Sleep(time.Second)
	}
	l, err := net.Listen("tcp", "127.0.0.1:9000")
	if err != nil {
		return err
	}
	host, _ := os.Hostname()
	s := grpc.NewServer()
	for _, name := range []string{"shop.Cart", "shop.Stock"} {
		s.RegisterService(&grpc.ServiceDesc{ServiceName: name, Streams: []grpc.StreamDesc{
			{StreamName: "Get", Handler: func(_ any, stream grpc.ServerStream) error {
				time.Sleep(30 * time.Millisecond) // so that calls are in flight when the pod stops
				return stream.SendMsg(wrapperspb.String(host))
			}},
			{StreamName: "Download", ServerStreams: true, Handler: func(_ any, stream grpc.ServerStream) (err error) {
				for data := wrapperspb.Bytes(make([]byte, chunk)); err == nil; {
					err = stream.SendMsg(data)
				}
				return err
			}},
		}}, nil)
	}
	context.AfterFunc(ctx, s.GracefulStop)
	return s.Serve(l)
}

func call(conn *grpc.ClientConn, service string) error {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	var host wrapperspb.StringValue
	err := conn.Invoke(ctx, "/"+service+"/Get", &host, &host)
	if err == nil {
		fmt.Println("answered by", host.GetValue())
	}
	return err
}

// download reads some chunks of an endless download, and leaves it open until ctx is done.
func download(ctx context.Context, conn *grpc.ClientConn, service string, chunks int) error {
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, "/"+service+"/Download")
	if err == nil {
		err = stream.SendMsg(&wrapperspb.StringValue{})
	}
	for ; err == nil && chunks > 0; chunks-- {
		err = stream.RecvMsg(&wrapperspb.BytesValue{})
	}
	return err
}

func samples(countText, dimensionText string) error {
	count, err := strconv.Atoi(countText)
	dimension, err2 := strconv.ParseUint(dimensionText, 10, 16)
	if err := errors.Join(err, err2); err != nil {
		return err
	}
	out, values := bufio.NewWriter(os.Stdout), make([]float32, dimension)
	for range count {
		for i := range values {
			values[i] = rand.Float32()
		}
		if err := errors.Join(binary.Write(out, binary.LittleEndian, uint32(dimension)), binary.Write(out, binary.LittleEndian, values)); err != nil {
			return err
		}
	}
	return out.Flush()
}
