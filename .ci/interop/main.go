// Interop runs the cases of grpc-go's interoperability suite. It prints each case's name before running it, and exits with
// status 1 at the first failure. TestInteroperabilitySuite in cmd/e2e builds and runs it.
//
// It leaves out the cases that need cloud credentials, and pick_first_unary, which the suite's own server does not support.
//
// The suite's own client would do the same, but it also compiles all of xDS. This is a separate module, because g2g must not
// depend on the suite's libraries.
//
// Usage:
//
//	interop ADDRESS
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/interop"
	testgrpc "google.golang.org/grpc/interop/grpc_testing"
)

const timeout = 2 * time.Minute

// orcaBalancer selects the suite's balancer, which collects the server's load reports.
const orcaBalancer = `{"loadBalancingConfig": [{"test_backend_metrics_load_balancer": {}}]}`

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: interop ADDRESS")
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	address := os.Args[1]
	conn := dial(address)
	client := testgrpc.NewTestServiceClient(conn)
	shared := func() (*grpc.ClientConn, func()) { return conn, func() {} }
	fresh := func() (*grpc.ClientConn, func()) {
		conn := dial(address)
		return conn, func() { _ = conn.Close() }
	}
	orcaClient := func() testgrpc.TestServiceClient {
		return testgrpc.NewTestServiceClient(dial(address, grpc.WithDefaultServiceConfig(orcaBalancer)))
	}
	for _, c := range []struct {
		name string
		run  func()
	}{
		{"empty_unary", func() { interop.DoEmptyUnaryCall(ctx, client) }},
		{"large_unary", func() { interop.DoLargeUnaryCall(ctx, client) }},
		{"client_streaming", func() { interop.DoClientStreaming(ctx, client) }},
		{"server_streaming", func() { interop.DoServerStreaming(ctx, client) }},
		{"ping_pong", func() { interop.DoPingPong(ctx, client) }},
		{"empty_stream", func() { interop.DoEmptyStream(ctx, client) }},
		{"timeout_on_sleeping_server", func() { interop.DoTimeoutOnSleepingServer(ctx, client) }},
		{"cancel_after_begin", func() { interop.DoCancelAfterBegin(ctx, client) }},
		{"cancel_after_first_response", func() { interop.DoCancelAfterFirstResponse(ctx, client) }},
		{"status_code_and_message", func() { interop.DoStatusCodeAndMessage(ctx, client) }},
		{"special_status_message", func() { interop.DoSpecialStatusMessage(ctx, client) }},
		{"custom_metadata", func() { interop.DoCustomMetadata(ctx, client) }},
		{"unimplemented_method", func() { interop.DoUnimplementedMethod(ctx, conn) }},
		{"unimplemented_service", func() { interop.DoUnimplementedService(ctx, testgrpc.NewUnimplementedServiceClient(conn)) }},
		{"rpc_soak", func() { soak(ctx, address, shared) }},
		{"channel_soak", func() { soak(ctx, address, fresh) }},
		{"orca_per_rpc", func() { interop.DoORCAPerRPCTest(ctx, orcaClient()) }},
		{"orca_oob", func() { interop.DoORCAOOBTest(ctx, orcaClient()) }},
	} {
		fmt.Println(c.name)
		c.run()
	}
}

func dial(address string, options ...grpc.DialOption) *grpc.ClientConn {
	conn, err := grpc.NewClient(address, append(options, grpc.WithTransportCredentials(insecure.NewCredentials()))...)
	if err != nil {
		log.Fatal(err)
	}
	return conn
}

// soak runs a soak case with the suite's default sizes, but without its limit on latency.
func soak(ctx context.Context, address string, channel func() (*grpc.ClientConn, func())) {
	interop.DoSoakTest(ctx, interop.SoakTestConfig{
		RequestSize:                      271828,
		ResponseSize:                     314159,
		PerIterationMaxAcceptableLatency: timeout,
		OverallTimeout:                   timeout,
		ServerAddr:                       address,
		NumWorkers:                       1,
		Iterations:                       10,
		ChannelForTest:                   channel,
	})
}
