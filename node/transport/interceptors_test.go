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

// alone is the echo service by a description that ignores the interceptor, and that says of its stream that it is none.
func alone(name string) *grpc.ServiceDesc {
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

// wrapped is a registrar that puts something of its own in the place of the interceptor.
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

// A way turns a function that registers services into a program's options.
type way func(register func(grpc.ServiceRegistrar)) Program

// eachWay runs a test with Program.Register and with Program.Server.
func eachWay(t *testing.T, name string, test func(*testing.T, way)) {
	t.Run(name+" with a registrar", func(t *testing.T) {
		test(t, func(register func(grpc.ServiceRegistrar)) Program { return Program{Register: register} })
	})
	t.Run(name+" with a server", func(t *testing.T) {
		test(t, func(register func(grpc.ServiceRegistrar)) Program {
			return Program{Server: func(s *grpc.Server) { register(s) }}
		})
	})
}

// Whatever a program's description does with the interceptor that it is given, no method of it begins for a stranger, and none is without
// its caller for a member.
func TestDescriptorsLetNoStrangerIn(t *testing.T) {
	for name, register := range map[string]func(grpc.ServiceRegistrar, any){
		"as generated":        func(r grpc.ServiceRegistrar, e any) { r.RegisterService(echoDesc("test.Echo"), e) },
		"no interceptor":      func(r grpc.ServiceRegistrar, e any) { r.RegisterService(alone("test.Echo"), e) },
		"a wrapped registrar": func(r grpc.ServiceRegistrar, e any) { wrapped{r}.RegisterService(echoDesc("test.Echo"), e) },
	} {
		eachWay(t, name, func(t *testing.T, program way) {
			testutil.Bubble(t, func(t *testing.T) {
				nw := newNetwork(t)
				var callers []pki.ID
				e := &echo{before: func(ctx context.Context) error {
					caller, _ := MemberFrom(ctx)
					callers = append(callers, caller.ID)
					return nil
				}}
				services, err := CollectServices(program(func(r grpc.ServiceRegistrar) { register(r, e) }))
				if err != nil {
					t.Fatal(err)
				}
				nw.root.serveGossip(stubGossipServer{}, func(c *ServerConfig) { c.Services = services })
				stranger, member := nw.newNonMember("10.0.2.1"), nw.newMember("10.0.0.2", pki.Client)
				for _, method := range []string{echoUnary, echoStream} {
					expectStatus(t, callMethod(stranger.dialUnverified(nw.root), method), codes.PermissionDenied,
						"refused "+method+": not a member of this network: its leaf is for another network")
					expectStatus(t, callMethod(member.dialUnverified(nw.root), method), codes.OK, "")
				}
				if len(callers) == 0 || slices.ContainsFunc(callers, func(id pki.ID) bool { return id != member.ID() }) {
					t.Errorf("called by %v", callers)
				}
			})
		})
	}
}

// A program's interceptors run once the caller was judged, in order, and before its own services only.
func TestInterceptorsOfPrograms(t *testing.T) { eachWay(t, "echo", testInterceptors) }

func testInterceptors(t *testing.T, program way) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		var seen []string
		note := func(ctx context.Context, who, method string) {
			if _, ok := MemberFrom(ctx); !ok {
				t.Errorf("%s: %s has no caller", who, method)
			}
			seen = append(seen, who+method)
		}
		var unary []grpc.UnaryServerInterceptor
		var streams []grpc.StreamServerInterceptor
		for _, who := range []string{"a", "b"} {
			unary = append(unary, func(ctx context.Context, in any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
				note(ctx, who, info.FullMethod)
				return handle(ctx, in)
			})
			streams = append(streams, func(impl any, s grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
				note(s.Context(), who, info.FullMethod)
				return handle(impl, s)
			})
		}
		nw.root.serves(&echo{}, func(c *ServerConfig) {
			p := program(c.Services.Register)
			p.Unary, p.Streams = unary, streams
			var err error
			if c.Services, err = CollectServices(p); err != nil {
				t.Error(err)
			}
		})
		_ = callMethod(nw.newNonMember("10.0.2.1").dialUnverified(nw.root), echoUnary)
		_ = callMethod(nw.newNonMember("10.0.2.2").dialUnverified(nw.root), echoStream)
		conn := nw.newMember("10.0.0.2", pki.Server).dialUnverified(nw.root)
		for _, method := range []string{"/g2g.gossip.v1.Gossip/Join", "/test.Other/Unary", echoUnary, echoStream} {
			_ = callMethod(conn, method)
		}
		if want := []string{"a" + echoUnary, "b" + echoUnary, "a" + echoStream, "b" + echoStream}; !slices.Equal(seen, want) {
			t.Errorf("got %q, want %q", seen, want)
		}
	})
	if _, err := CollectServices(Program{Unary: []grpc.UnaryServerInterceptor{nil}}); err == nil {
		t.Error("an interceptor that is nil was taken")
	}
	if _, err := CollectServices(Program{Streams: []grpc.StreamServerInterceptor{nil}}); err == nil {
		t.Error("an interceptor of streams that is nil was taken")
	}
}

// brittle is a message that panics when it is looked at for the nth time.
type brittle struct {
	*wrapperspb.BytesValue
	looks *int
}

func (b brittle) ProtoReflect() protoreflect.Message {
	if *b.looks--; *b.looks < 0 {
		panic("a brittle message")
	}
	return b.BytesValue.ProtoReflect()
}

type noText struct{ text string }

func (e *noText) Error() string { return e.text }

// What a program's method does wrong costs the call: also where gRPC would meet it only after the method has returned.
func TestPanicsOfProgramsEndTheCallOnly(t *testing.T) { eachWay(t, "panics", testPanics) }

func testPanics(t *testing.T, program way) {
	var none *noText
	looks := 0
	bad := map[string]func() (any, error){
		"panic":          func() (any, error) { panic("no such luck") },
		"nil in error":   func() (any, error) { return nil, none },
		"answer counts":  func() (any, error) { looks = 0; return brittle{new(wrapperspb.BytesValue), &looks}, nil },
		"answer encodes": func() (any, error) { looks = 1; return brittle{new(wrapperspb.BytesValue), &looks}, nil },
	}
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		var log bytes.Buffer
		desc := &grpc.ServiceDesc{ServiceName: "test.Bad"}
		for name, does := range bad {
			name = strings.ReplaceAll(name, " ", "")
			desc.Methods = append(desc.Methods, grpc.MethodDesc{MethodName: name, Handler: func(any, context.Context, func(any) error, grpc.UnaryServerInterceptor) (any, error) {
				return does()
			}})
			desc.Streams = append(desc.Streams, grpc.StreamDesc{StreamName: name + "Stream", ServerStreams: true, Handler: func(_ any, s grpc.ServerStream) error {
				out, err := does()
				return errors.Join(err, s.SendMsg(out))
			}})
		}
		services, err := CollectServices(program(func(r grpc.ServiceRegistrar) { r.RegisterService(desc, nil) }))
		if err != nil {
			t.Fatal(err)
		}
		nw.root.serveGossip(stubGossipServer{}, func(c *ServerConfig) {
			c.Services, c.Log = services, slog.New(slog.NewTextHandler(&log, nil))
		})
		conn := nw.newMember("10.0.0.2", pki.Server).dialUnverified(nw.root)
		for name := range bad {
			for _, kind := range []string{"", "Stream"} {
				method := fmt.Sprintf("/test.Bad/%s%s", strings.ReplaceAll(name, " ", ""), kind)
				expectStatus(t, callMethod(conn, method), codes.Internal, method+": internal error")
				if !strings.Contains(log.String(), "in="+method) {
					t.Errorf("%s: the log has nothing of it", method)
				}
			}
		}
	})
}
