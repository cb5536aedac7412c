// Package grpcx extends grpc-go with what a node needs and the library lacks: codecs that a program cannot replace,
// receive windows that share a memory budget, a scanner for HTTP/2 frames, and machine-readable reasons for refusals.
// It must not know about services, or decide who is a member.
package grpcx
