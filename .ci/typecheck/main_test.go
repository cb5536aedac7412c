package main

import (
	"os"
	"strings"
	"testing"
	"testing/fstest"
)

func TestCheckFindsCallsThatATargetLacks(t *testing.T) {
	dir := t.TempDir()
	err := os.CopyFS(dir, fstest.MapFS{
		"go.mod":  {Data: []byte("module example.com/kill\n\ngo 1.27\n")},
		"kill.go": {Data: []byte("package kill\n\nimport \"syscall\"\n\nfunc probe() error { return syscall.Kill(1, 0) }\n")},
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := check(dir, "darwin/arm64"); err != nil {
		t.Errorf("darwin: %v", err)
	}
	if err := check(dir, "windows/amd64"); err == nil || !strings.Contains(err.Error(), "undefined: syscall.Kill") {
		t.Errorf("windows: got %v, want syscall.Kill to be undefined", err)
	}
}
