package monitor

import (
	"context"
	"net/http"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/grpcx"
)

// watchEvery is how often Watch polls for a change.
const watchEvery = time.Second

// healthService implements the gRPC health service for the node as a whole.
type healthService struct {
	grpc_health_v1.UnimplementedHealthServer
	*reportCache
}

func healthServer(cache *reportCache) http.Handler {
	s := grpc.NewServer(grpc.ForceServerCodecV2(grpcx.Codec{}))
	s.RegisterService(grpcx.BySubtype(grpc_health_v1.Health_ServiceDesc), healthService{reportCache: cache})
	return s
}

// servingStatus returns the current status of a service. Only the empty name, which stands for the node, is known.
func (h healthService) servingStatus(service string) grpc_health_v1.HealthCheckResponse_ServingStatus {
	switch {
	case service != "":
		return grpc_health_v1.HealthCheckResponse_SERVICE_UNKNOWN
	case h.ready() != nil:
		return grpc_health_v1.HealthCheckResponse_NOT_SERVING
	}
	return grpc_health_v1.HealthCheckResponse_SERVING
}

// Check implements the health service.
func (h healthService) Check(_ context.Context, r *grpc_health_v1.HealthCheckRequest) (*grpc_health_v1.HealthCheckResponse, error) {
	if r.GetService() != "" {
		return nil, status.Error(codes.NotFound, `unknown service; use the empty service name to check the node`)
	}
	return &grpc_health_v1.HealthCheckResponse{Status: h.servingStatus("")}, nil
}

// Watch implements the health service. It sends the current status, and then each change.
func (h healthService) Watch(r *grpc_health_v1.HealthCheckRequest, stream grpc.ServerStreamingServer[grpc_health_v1.HealthCheckResponse]) error {
	ticker := time.NewTicker(watchEvery)
	defer ticker.Stop()
	sent := grpc_health_v1.HealthCheckResponse_UNKNOWN
	for {
		if current := h.servingStatus(r.GetService()); current != sent {
			if err := stream.Send(&grpc_health_v1.HealthCheckResponse{Status: current}); err != nil {
				return err
			}
			sent = current
		}
		select {
		case <-ticker.C:
		case <-stream.Context().Done():
			return status.FromContextError(stream.Context().Err()).Err()
		}
	}
}
