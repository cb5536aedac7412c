package e2e

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// nginx 1.22 reads only 107 bytes of a PROXY header before TLS. These are the two documented ways around that:
// a listener without TLS, and HAProxy in front, which removes the TLVs.
const (
	nginxConfig = `daemon off; master_process off; pid nginx.pid; events {}
http {
	access_log off;
	client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .; uwsgi_temp_path .; scgi_temp_path .;
	server {
		listen unix:$DIR/plain proxy_protocol;
		client_header_buffer_size 4k;
		return 200 $proxy_protocol_addr;
	}
	server {
		listen unix:$DIR/tls ssl proxy_protocol;
		ssl_certificate site.pem; ssl_certificate_key site.pem;
		return 200 $proxy_protocol_addr;
	}
}
`
	nginxFront = `global
	maxconn 100
listen site
	mode tcp
	bind $DIR/front accept-proxy
	server nginx $DIR/tls send-proxy-v2
`
)

// A caller with the longest list of roles reaches nginx, which learns its address.
func TestNginxReadsTheProxyHeader(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	testenv.NeedPrograms(t, "nginx", "haproxy")
	dir := t.TempDir()
	certificate, client := siteCertificate(t)
	for name, text := range map[string]string{"nginx.conf": nginxConfig, "haproxy.cfg": nginxFront, "site.pem": certificate} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(strings.ReplaceAll(text, "$DIR", dir)), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for socket, command := range map[string][]string{
		"tls":   {"nginx", "-e", "stderr", "-p", dir, "-c", "nginx.conf"},
		"front": {"haproxy", "-db", "-f", filepath.Join(dir, "haproxy.cfg")},
	} {
		startServer(t, func(string) *exec.Cmd { return exec.Command(command[0], command[1:]...) },
			func(string) *exec.Cmd { return exec.Command("test", "-S", filepath.Join(dir, socket)) })
	}

	far, near := newSite(t, "far"), newSite(t, "near")
	far.found()
	far.start()
	// The caller gets 16 roles of 63 characters each, which makes its PROXY header as long as possible.
	nominate := []string{"-q"}
	for i := range 16 {
		nominate = append(nominate, "--role", fmt.Sprintf("r%062d", i))
	}
	near.start("--name", "near", "--join", far.run("nominate", nominate...))
	for scheme, socket := range map[string]string{"http": "plain", "https": "front"} {
		// nominate[2] is the caller's first role.
		far.run("route", "add", scheme, "--protocol", "tcp", "--backend", "unix:"+filepath.Join(dir, socket), "--proxy-protocol", "--allow", "role:"+nominate[2])
		near.awaitProviders(scheme, 1)
		address := near.run("forward", "add", scheme, "--protocol", "tcp", "--listen", "127.0.0.1:0", "--allow", "far", "-o", "name")
		response, err := client.Get(scheme + "://" + address)
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(response.Body)
		_ = response.Body.Close()
		if err != nil || !strings.HasPrefix(string(body), "127.") {
			t.Errorf("%s: got %q (%v), want the caller's loopback address", scheme, body, err)
		}
	}
}

// siteCertificate returns a certificate for 127.0.0.1 with its key, and a client that trusts it.
func siteCertificate(t *testing.T) (string, *http.Client) {
	t.Helper()
	s := httptest.NewTLSServer(nil)
	defer s.Close()
	key, err := x509.MarshalPKCS8PrivateKey(s.TLS.Certificates[0].PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AddCert(s.Certificate())
	text := append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...)
	return string(text), &http.Client{Timeout: clitest.Timeout, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}}
}
