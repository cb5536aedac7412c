package e2e

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"slices"
	"testing"
	"time"
)

// BenchmarkHTTPProxyCPU compares the CPU time per request through an HTTP proxy port, on both nodes, with that of the g2g
// binary at the absolute path BASELINE_BINARY. The builds take turns in each iteration, so use -benchtime 10x.
func BenchmarkHTTPProxyCPU(b *testing.B) {
	baseline := os.Getenv("BASELINE_BINARY")
	if baseline == "" {
		b.Skip("BASELINE_BINARY is not set")
	}

	for _, load := range []struct {
		name             string
		upload, download int
	}{{"small", 0, 100}, {"download", 0, 1 << 20}, {"upload", 1 << 20, 100}} {
		b.Run(load.name, func(b *testing.B) {
			download := make([]byte, load.download)
			backend := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				_, _ = io.Copy(io.Discard, r.Body)
				_, _ = w.Write(download)
			}))
			defer backend.Close()
			current := httpProxyOf(b, buildG2G(b), backend)
			old := httpProxyOf(b, baseline, backend)

			var micros, ratios []float64
			for b.Loop() {
				cost := current.measureHTTP(b, load.upload)
				micros = append(micros, cost)
				ratios = append(ratios, cost/old.measureHTTP(b, load.upload))
			}
			b.Logf("%.0f µs CPU per request, ratio to the baseline %.2f (%.2f to %.2f)",
				median(micros), median(ratios), slices.Min(ratios), slices.Max(ratios))
		})
	}
}

// httpProxyOf starts a provider of the service web and a caller with a proxy port, which both run the given binary.
func httpProxyOf(b *testing.B, binary string, backend *httptest.Server) *proxyPair {
	sites := pairOf(b, copyOfBinary(b, binary))
	far, near := sites[0], sites[1]
	far.addTCPRoute("web", backend.Listener.Addr().String(), near)
	return &proxyPair{
		address: near.addForward("*", "--protocol", "http-proxy"),
		pids:    []int{far.process.Process.Pid, near.process.Process.Pid},
	}
}

// measureHTTP sends requests with a body of the given size over one connection, and returns the µs of CPU time for each.
func (p *proxyPair) measureHTTP(b *testing.B, size int) float64 {
	client := http.Client{Transport: &http.Transport{Proxy: http.ProxyURL(&url.URL{Host: p.address})}}
	defer client.CloseIdleConnections()
	body := make([]byte, size)

	requests := 0
	before := p.cpu()
	for began := time.Now(); time.Since(began) < time.Second/2; requests++ {
		response, err := client.Post("http://web.g2g/", "", bytes.NewReader(body))
		if err != nil {
			b.Fatal(err)
		}
		_, err = io.Copy(io.Discard, response.Body)
		_ = response.Body.Close()
		if err != nil || response.StatusCode != http.StatusOK {
			b.Fatalf("got %s, %v; want a whole response with status 200", response.Status, err)
		}
	}
	return float64((p.cpu() - before).Microseconds()) / float64(requests)
}
