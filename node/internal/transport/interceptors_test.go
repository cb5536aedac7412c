package transport

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

// descWithoutInterceptor describes the echo service with handlers that ignore the interceptor, and with a stream that is
// declared as streaming in neither direction.
func descWithoutInterceptor(name string) *grpc.ServiceDesc {
	desc := echoDesc(name)
	desc.Methods[0].Handler = func(impl any, ctx context.Context, decode func(any) error, _ grpc.UnaryServerInterceptor) (any, error) {
		in := new(wrapperspb.BytesValue)
		if err := decode(in); err != nil {
			return nil, err
		}
		return impl.(echoServer).echo(ctx, in)
	}
	desc.Streams[0].ClientStreams, desc.Streams[0].ServerStreams = false, false
	desc.Streams[0].Handler = func(impl any, s grpc.ServerStream) error {
		in := new(wrapperspb.BytesValue)
		if err := s.RecvMsg(in); err != nil {
			return err
		}
		out, err := impl.(echoServer).echo(s.Context(), in)
		if err != nil {
			return err
		}
		return s.SendMsg(out)
	}
	return desc
}

// wrapped is a registrar that replaces the interceptor with its own.
type wrapped struct{ grpc.ServiceRegistrar }

func (w wrapped) RegisterService(desc *grpc.ServiceDesc, impl any) {
	for i, m := range desc.Methods {
		desc.Methods[i].Handler = func(impl any, ctx context.Context, decode func(any) error, _ grpc.UnaryServerInterceptor) (any, error) {
			return m.Handler(impl, ctx, decode, func(ctx context.Context, in any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
				return handle(ctx, in)
			})
		}
	}
	w.ServiceRegistrar.RegisterService(desc, impl)
}

// A registerFunc turns a function that registers services into a Program.
type registerFunc func(register func(grpc.ServiceRegistrar)) Program

// eachWay runs a test with Program.Register and with Program.Server.
func eachWay(t *testing.T, name string, test func(*testing.T, registerFunc)) {
	t.Run(name+" with a registrar", func(t *testing.T) {
		test(t, func(register func(grpc.ServiceRegistrar)) Program { return Program{Register: register} })
	})
	t.Run(name+" with a server", func(t *testing.T) {
		test(t, func(register func(grpc.ServiceRegistrar)) Program {
			return Program{Server: func(s *grpc.Server) { register(s) }}
		})
	})
}

// Whatever a service descriptor does with its interceptor, no handler runs for a non-member, and every handler knows its
// caller. The call is rejected before any message is decoded.
func TestDescriptorsCannotBypassAuthorization(t *testing.T) {
	for name, register := range map[string]func(grpc.ServiceRegistrar, any){
		"as generated":        func(r grpc.ServiceRegistrar, e any) { r.RegisterService(echoDesc("test.Echo"), e) },
		"no interceptor":      func(r grpc.ServiceRegistrar, e any) { r.RegisterService(descWithoutInterceptor("test.Echo"), e) },
		"a wrapped registrar": func(r grpc.ServiceRegistrar, e any) { wrapped{r}.RegisterService(echoDesc("test.Echo"), e) },
	} {
		eachWay(t, name, func(t *testing.T, program registerFunc) {
			testutil.Bubble(t, func(t *testing.T) {
				nw := newNetwork(t)
				var callers []pki.ID
				e := &echo{before: func(ctx context.Context) error {
					caller, _ := MemberFrom(ctx)
					callers = append(callers, caller.ID)
					return nil
				}}
				services, err := collectAll(program(func(r grpc.ServiceRegistrar) { register(r, e) }))
				if err != nil {
					t.Fatal(err)
				}
				nw.root.serveGossip(stubGossipServer{}, func(c *ServerConfig) { c.Services = services })
				nonMember, member := nw.newNonMember("10.0.2.1"), nw.newMember("10.0.0.2", pki.Client)
				for _, method := range []string{echoUnary, echoStream} {
					expectStatus(t, callMethod(nonMember.dialUnverified(nw.root), method), codes.PermissionDenied,
						"refused "+method+": not a member of this network: its leaf is for another network")
					expectStatus(t, callMethod(member.dialUnverified(nw.root), method), codes.OK, "")
				}
				if len(callers) == 0 || slices.ContainsFunc(callers, func(id pki.ID) bool { return id != member.ID() }) {
					t.Errorf("handlers were called by %v, want only the member", callers)
				}
			})
		})
	}
}

// An application's interceptors run after authorization, in order, and only for the application's own services.
func TestApplicationInterceptors(t *testing.T) { eachWay(t, "echo", testInterceptors) }

func testInterceptors(t *testing.T, program registerFunc) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		var seen []string
		record := func(ctx context.Context, interceptor, method string) {
			if _, ok := MemberFrom(ctx); !ok {
				t.Errorf("%s: %s has no caller", interceptor, method)
			}
			seen = append(seen, interceptor+method)
		}
		var unary []grpc.UnaryServerInterceptor
		var streams []grpc.StreamServerInterceptor
		for _, interceptor := range []string{"a", "b"} {
			unary = append(unary, func(ctx context.Context, in any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
				record(ctx, interceptor, info.FullMethod)
				return handle(ctx, in)
			})
			streams = append(streams, func(impl any, s grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
				record(s.Context(), interceptor, info.FullMethod)
				return handle(impl, s)
			})
		}
		nw.root.serveEcho(&echo{}, func(c *ServerConfig) {
			p := program(c.Services.Register)
			p.Unary, p.Streams = unary, streams
			var err error
			if c.Services, err = collectAll(p); err != nil {
				t.Error(err)
			}
		})
		// The calls of non-members must reach no interceptor.
		_ = callMethod(nw.newNonMember("10.0.2.1").dialUnverified(nw.root), echoUnary)
		_ = callMethod(nw.newNonMember("10.0.2.2").dialUnverified(nw.root), echoStream)
		// Of a member's calls, only the two to the echo service reach the interceptors.
		conn := nw.newMember("10.0.0.2", pki.Server).dialUnverified(nw.root)
		for _, method := range []string{"/g2g.gossip.v1.Gossip/Join", "/test.Other/Unary", echoUnary, echoStream} {
			_ = callMethod(conn, method)
		}
		if want := []string{"a" + echoUnary, "b" + echoUnary, "a" + echoStream, "b" + echoStream}; !slices.Equal(seen, want) {
			t.Errorf("got %q, want %q", seen, want)
		}
	})
	if _, err := collectAll(Program{Unary: []grpc.UnaryServerInterceptor{nil}}); err == nil {
		t.Error("a nil unary interceptor was accepted")
	}
	if _, err := collectAll(Program{Streams: []grpc.StreamServerInterceptor{nil}}); err == nil {
		t.Error("a nil stream interceptor was accepted")
	}
}

// panickingMessage is a message whose ProtoReflect panics after a given number of calls.
type panickingMessage struct {
	*wrapperspb.BytesValue
	callsLeft *int
}

func (b panickingMessage) ProtoReflect() protoreflect.Message {
	if *b.callsLeft--; *b.callsLeft < 0 {
		panic("a brittle message")
	}
	return b.BytesValue.ProtoReflect()
}

// noText is an error whose Error method panics on a nil pointer.
type noText struct{ text string }

func (e *noText) Error() string { return e.text }

// A panic in an application's handler fails only that call. This includes a panic in the returned error or response, which
// gRPC would hit after the handler has returned.
func TestApplicationPanicsFailOnlyTheCall(t *testing.T) { eachWay(t, "panics", testPanics) }

func testPanics(t *testing.T, program registerFunc) {
	var nilError *noText
	callsLeft := 0
	handlers := map[string]func() (any, error){
		"panic":        func() (any, error) { panic("no such luck") },
		"nil in error": func() (any, error) { return nil, nilError },
		// This response panics when its size is computed, and the next one when it is encoded.
		"answer counts": func() (any, error) {
			callsLeft = 0
			return panickingMessage{new(wrapperspb.BytesValue), &callsLeft}, nil
		},
		"answer encodes": func() (any, error) {
			callsLeft = 1
			return panickingMessage{new(wrapperspb.BytesValue), &callsLeft}, nil
		},
	}
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		var log bytes.Buffer
		// Offer each handler both as a unary method and as a stream.
		desc := &grpc.ServiceDesc{ServiceName: "test.Bad"}
		for name, handler := range handlers {
			name = strings.ReplaceAll(name, " ", "")
			desc.Methods = append(desc.Methods, grpc.MethodDesc{MethodName: name, Handler: func(any, context.Context, func(any) error, grpc.UnaryServerInterceptor) (any, error) {
				return handler()
			}})
			desc.Streams = append(desc.Streams, grpc.StreamDesc{StreamName: name + "Stream", ServerStreams: true, Handler: func(_ any, s grpc.ServerStream) error {
				out, err := handler()
				return errors.Join(err, s.SendMsg(out))
			}})
		}
		services, err := collectAll(program(func(r grpc.ServiceRegistrar) { r.RegisterService(desc, nil) }))
		if err != nil {
			t.Fatal(err)
		}
		nw.root.serveGossip(stubGossipServer{}, func(c *ServerConfig) {
			c.Services, c.Log = services, slog.New(slog.NewTextHandler(&log, nil))
		})
		conn := nw.newMember("10.0.0.2", pki.Server).dialUnverified(nw.root)
		for name := range handlers {
			for _, kind := range []string{"", "Stream"} {
				method := fmt.Sprintf("/test.Bad/%s%s", strings.ReplaceAll(name, " ", ""), kind)
				expectStatus(t, callMethod(conn, method), codes.Internal, method+": internal error")
				if !strings.Contains(log.String(), "in="+method) {
					t.Errorf("the log does not mention the panic in %s", method)
				}
			}
		}
	})
}
