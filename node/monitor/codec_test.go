package monitor_test

import (
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/node/monitor"
)

func init() { encoding.RegisterCodec(jsonCodec{}) }

type jsonCodec struct{}

func (jsonCodec) Name() string                    { return "json" }
func (jsonCodec) Marshal(v any) ([]byte, error)   { return protojson.Marshal(v.(proto.Message)) }
func (jsonCodec) Unmarshal(b []byte, v any) error { return protojson.Unmarshal(b, v.(proto.Message)) }

// The health service answers a client that uses a codec that the program has registered, here the JSON codec above.
func TestHealthCheckWithARegisteredCodec(t *testing.T) {
	s := &source{}
	s.show(memberSnapshot())
	client := healthClient(t, monitor.HandlerOf(s))
	got, err := client.Check(t.Context(), &grpc_health_v1.HealthCheckRequest{}, grpc.CallContentSubtype("json"))
	if got.GetStatus() != grpc_health_v1.HealthCheckResponse_SERVING {
		t.Errorf("got %v, %v; want SERVING", got, err)
	}
}
