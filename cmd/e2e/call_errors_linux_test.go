package e2e

import (
	"fmt"
	"regexp"
	"strings"
	"sync"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// One method fails on one of three providers. The commands in docs/troubleshooting.md name the provider, the method and the
// code, and then the backend as the cause.
func TestGuideFindsTheFailingMethod(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	testenv.NeedPrograms(t, "cat", "grep", "sh")
	const page, command = "docs/troubleshooting.md", "g2g why shop"
	n := startShopNetwork(t, newSite(t, "laptop"), []shopRule{{"shop", "grpc-app", "call"}})
	client := n.client("customer", n.rules[0])
	canary := n.replicaOf(client)
	canary.backend.deny("/shop.Cart/Pay")
	callUntilDenied(t, client)

	output := n.caller.follow(t, page, command)
	t.Log(output)
	shown := regexp.MustCompile("(?s)" + command + "\n```\n.*?```text\n(.*?)…\n```").FindStringSubmatch(readRepoFile(t, page))
	if shown == nil {
		t.Fatalf("%s does not show the output of %s", page, command)
	}
	want := strings.Join(strings.Fields(strings.ReplaceAll(shown[1], "shop-2", canary.name)), " ")
	if !regexp.MustCompile(regexp.QuoteMeta(want) + ` \d+ methods `).MatchString(strings.Join(strings.Fields(output), " ")) {
		t.Errorf("the output lacks the table %q, or that has further rows", want)
	}

	// The node logs a call after it has answered.
	canary.stop()
	log := canary.follow(t, page, "'call failed'")
	t.Log(log)
	if !regexp.MustCompile(`method=/shop.Cart/Pay .*name=laptop code=PermissionDenied .*by=backend`).MatchString(log) {
		t.Error("the log does not name the method, the caller, the code and the backend")
	}
	if strings.Contains(log, "secret") {
		t.Error("the log contains the backend's message")
	}
}

// replicaOf makes a call, and returns the replica that has served it.
func (n *shopNetwork) replicaOf(client shopClient) shopReplica {
	n.t.Helper()
	err := client.call("Get")
	for _, r := range n.replicas {
		if r.backend.takeClients()[client.name] && err == nil {
			return r
		}
	}
	n.t.Fatalf("no replica has served the call: %v", err)
	return shopReplica{}
}

// callUntilDenied calls Get and Pay concurrently, so that the calls spread over the providers, until one of Pay is denied.
func callUntilDenied(t *testing.T, client shopClient) {
	t.Helper()
	pollUntil(t, clitest.Timeout, func() error {
		var calls sync.WaitGroup
		payments := make([]error, 12)
		for i := range payments {
			calls.Go(func() {
				if err := client.call("Get"); err != nil {
					t.Errorf("Get: %v", err)
				}
				payments[i] = client.call("Pay")
			})
		}
		calls.Wait()
		for _, err := range payments {
			if status.Code(err) == codes.PermissionDenied {
				return nil
			}
		}
		return fmt.Errorf("no call of Pay was denied: %v", payments)
	})
}
