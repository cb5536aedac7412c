package proxy

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/inflight"
)

const watchEvery = time.Second

type servingStatus = grpc_health_v1.HealthCheckResponse_ServingStatus

// onSplitPort reports whether the other services on the port of an auxiliary forward belong to different servers.
func (f *forward) onSplitPort() bool {
	up := f.upstreams.Current()
	return len(up.Filter().Siblings) > 1 && up.Providers().SplitPort() // the first test spares most calls the scan
}

// health answers a health check from the state of the port's forwards.
func (s *grpcServer) health(in grpc.ServerStream, method string) error {
	watch := method == grpc_health_v1.Health_Watch_FullMethodName
	if !watch && method != grpc_health_v1.Health_Check_FullMethodName {
		return status.Errorf(codes.Unimplemented, "unknown method %s", inflight.Truncate(method, 300))
	}

	var request grpc_health_v1.HealthCheckRequest
	if err := in.RecvMsg(&request); err != nil {
		return err
	}

	ticker := time.NewTicker(watchEvery)
	defer ticker.Stop()
	// Check sends the status once, and Watch whenever it changes. No status equals -1, so the first is always sent.
	for lastSent := servingStatus(-1); ; {
		current := s.serving(in.Context(), request.GetService())
		if !watch && current == grpc_health_v1.HealthCheckResponse_SERVICE_UNKNOWN {
			return status.Error(codes.NotFound, "this port does not forward the service")
		}
		if current != lastSent {
			if err := in.SendMsg(&grpc_health_v1.HealthCheckResponse{Status: current}); err != nil || !watch {
				return err
			}
			lastSent = current
		}

		select {
		case <-ticker.C:
		case <-s.closing.Done():
			return status.Error(codes.Unavailable, "the forward is closing")
		case <-in.Context().Done():
			return status.FromContextError(in.Context().Err()).Err()
		}
	}
}

// serving reports whether a provider of the service is connected. The empty name stands for all the
// services on the port other than health and reflection, of which a server may lack one version.
func (s *grpcServer) serving(ctx context.Context, service string) servingStatus {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	result := grpc_health_v1.HealthCheckResponse_SERVICE_UNKNOWN
	for name, f := range *s.table.Load() {
		// Skip the forward unless it is the named one, or the name is empty and it is not auxiliary to other services.
		if service != name && (service != "" || len(f.upstreams.Current().Filter().Siblings) > 0) {
			continue
		}
		if !f.connected(ctx) {
			return grpc_health_v1.HealthCheckResponse_NOT_SERVING
		}
		result = grpc_health_v1.HealthCheckResponse_SERVING
	}
	return result
}

// connected reports whether the forward has a connection to a provider. It connects if necessary, and waits until ctx
// ends at most.
func (f *forward) connected(ctx context.Context) bool {
	up := f.upstreams.Acquire()
	defer f.upstreams.Release(up)
	return up.Connect(ctx)
}
