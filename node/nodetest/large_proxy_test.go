package nodetest_test

import (
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
)

// proxy checks that the proxy port of a node that does not list a member reaches it by its name and by its service, and
// that a forward finds its application.
func (f *fleet) proxy(provider *node.Node) {
	host := f.net.Host("127.0.0.1")
	listen := func() net.Listener {
		l, err := host.Listen(anyLoopback)
		if err != nil {
			f.Fatal(err)
		}
		return l
	}
	site, application := listen(), listen()
	web, stock := &http.Server{Handler: http.NotFoundHandler(), ReadHeaderTimeout: time.Hour}, grpc.NewServer()
	serveStock(stock)
	go func() { _ = web.Serve(site) }()
	go func() { _ = stock.Serve(application) }()
	defer web.Close()
	defer stock.Stop()
	reload := func(n *node.Node, routes, forwards []config.Rule) {
		cfg := f.configs[n]
		cfg.Routes, cfg.Forwards = routes, forwards
		if err := n.Reload(f.Context(), cfg); err != nil {
			f.Fatal(err)
		}
	}
	everyone := config.Allow("*")
	reload(provider, []config.Rule{
		{Service: "stock-site", Address: site.Addr().String(), Protocol: config.ProtocolTCP, Allow: everyone},
		{Service: "stock-app", Address: application.Addr().String(), Protocol: config.ProtocolGRPCApp, Allow: everyone},
	}, nil)
	defer reload(provider, nil, nil)

	for _, name := range []string{"stock-site." + f.configs[provider].Name + ".g2g", "stock-site.g2g"} {
		n := f.nodesNotListing(1, provider)[0]
		reload(n, nil, []config.Rule{{Service: "*", Address: anyLoopback, Protocol: config.ProtocolHTTPProxy, Allow: everyone}})
		conn, err := host.Dial(f.Context(), n.Info().Forwards[0])
		if err != nil {
			f.Fatal(err)
		}
		_, _ = io.WriteString(conn, "GET http://"+name+"/ HTTP/1.0\r\n\r\n")
		if got, _ := io.ReadAll(conn); !strings.HasSuffix(string(got), "404 page not found\n") {
			f.Errorf("%s: got %q, want the site's answer", name, got)
		}
		_ = conn.Close()
	}
	conn, err := f.nodesNotListing(1, provider)[0].NewClientAllowing("g2g:///grpc-app/stock-app", node.Allow("*"))
	if err != nil {
		f.Fatal(err)
	}
	defer conn.Close()
	if err := callStock(f.Context(), conn); err != nil {
		f.Errorf("a call to an application beyond the view: %v", err)
	}
}
