package checks

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// commentedRPC matches the comment lines before an RPC, if it has any, and the RPC's name.
var commentedRPC = regexp.MustCompile(`(?m)^((?:[ \t]*//.*\n)*)[ \t]*rpc\s+(\w+)`)

// TestEveryAdminRPCHasAComment checks admin.proto, which is the only reference for the methods of the admin API.
func TestEveryAdminRPCHasAComment(t *testing.T) {
	proto, err := os.ReadFile(filepath.Join(root, "proto", "adminpb", "admin.proto"))
	if err != nil {
		t.Fatal(err)
	}

	rpcs := commentedRPC.FindAllStringSubmatch(string(proto), -1)
	if len(rpcs) < 25 {
		t.Errorf("found only %d RPCs in admin.proto, want at least 25", len(rpcs))
	}

	for _, rpc := range rpcs {
		comment, name := strings.TrimSpace(rpc[1]), rpc[2]
		if !strings.HasPrefix(comment, "// "+name+" ") {
			t.Errorf("the comment of the RPC %s in admin.proto is %q, want one that starts with its name", name, comment)
		}
	}
}
