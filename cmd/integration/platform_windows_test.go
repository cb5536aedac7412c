package integration

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/host"
	"github.com/g2g-net/g2g/node/store"
)

// handler add and doctor accept only programs that Windows can start, and say how to run a script.
func TestHandlerMustBeStartable(t *testing.T) {
	programs := t.TempDir()
	for name, c := range map[string]struct{ content, remedy string }{
		"batch.cmd":   {"@echo hello", ""},
		"renamed.bin": {"MZ", ""},
		"script.PS1":  {"echo hello", "powershell -NoProfile -File "},
		"script.py":   {"#!/usr/bin/python3", "name its interpreter first"},
	} {
		dir := founderDir(t)
		program := filepath.Join(programs, name)
		if err := clitest.WriteFile(programs, name, c.content); err != nil {
			t.Fatal(err)
		}

		got := run(t, "", nil, "handler", "add", "dead", "--dir", dir, "--", program)
		if (got.code == cli.ExitDone) != (c.remedy == "") || !strings.Contains(got.err, c.remedy) {
			t.Errorf("handler add %s: got %+v, want the remedy %q", name, got, c.remedy)
		}

		if err := clitest.WriteFile(dir, config.FileName, "[[on]]\nevent = ['dead']\nrun = ['"+program+"']\n"); err != nil {
			t.Fatal(err)
		}
		got = run(t, "", nil, "doctor", "--dir", dir, "-o", "json")
		if strings.Contains(got.out, "1 handler can run") != (c.remedy == "") || !strings.Contains(got.out, c.remedy) {
			t.Errorf("doctor with %s: got %+v, want the remedy %q", name, got, c.remedy)
		}
	}
}

// A backend's socket can have a drive letter and either kind of slash. A forward cannot have a socket.
func TestSocketsWithDriveLetters(t *testing.T) {
	dir := founderDir(t)
	add := func(kind, flag, address string) call {
		return run(t, "", nil, kind, "add", "db", "--protocol", "tcp", flag, address, "--allow", "*", "--replace", "--dir", dir)
	}

	for given, want := range map[string]string{
		`unix:C:\run\app.sock`:      "unix:C:/run/app.sock",
		`unix:d:/run/x/../app.sock`: "unix:d:/run/app.sock",
	} {
		got := add("route", "--backend", given)
		file, err := config.LoadFile(filepath.Join(dir, config.FileName))
		if got.code != cli.ExitDone || err != nil || file.Config.Routes[0].Address != want {
			t.Errorf("%s: got %+v and %+v, %v; want the backend %s", given, got, file.Config.Routes, err, want)
		}
	}

	adminSocket := host.AdminSocket(dir)
	for _, path := range []string{adminSocket, strings.ToUpper(adminSocket), filepath.ToSlash(adminSocket)} {
		clitest.WantContains(t, add("route", "--backend", "unix:"+path).err, "is this node's admin socket")
	}

	got := add("forward", "--listen", `unix:C:\run\db.sock`)
	if got.code == cli.ExitDone || !strings.Contains(got.err, "cannot listen on a Unix socket on Windows") {
		t.Errorf("forward add: got %+v, want an error that names Windows", got)
	}
}

// Windows cannot replace a file that an ordinary reader has open, so an edit waits for that reader.
func TestEditOutlastsAReader(t *testing.T) {
	dir := founderDir(t)
	reader, err := os.Open(filepath.Join(dir, config.FileName))
	if err != nil {
		t.Fatal(err)
	}

	// The reader leaves some time after the new file has been written.
	go func() {
		defer reader.Close()
		var written []string
		for poll := time.Tick(100 * time.Millisecond); len(written) == 0 && t.Context().Err() == nil; <-poll {
			written, _ = filepath.Glob(filepath.Join(dir, config.FileName+".*.new"))
		}
	}()
	if got := run(t, "", nil, "config", "set", "log.level", "debug", "--dir", dir); got.code != cli.ExitDone {
		t.Errorf("config set: %+v", got)
	}
}

func TestPercentVariableIsNotADirectory(t *testing.T) {
	dir := filepath.Join(t.TempDir(), `%USERPROFILE%\g2g`)
	got := run(t, "", nil, "init", "--dir", dir)
	_, err := os.Stat(filepath.Join(dir, store.IdentityFile))
	if got.code != cli.ExitUsage || !errors.Is(err, os.ErrNotExist) {
		t.Errorf("got %+v and %v, want a usage error and no identity", got, err)
	}
	clitest.WantContains(t, got.err, "the path contains an unexpanded variable; PowerShell writes %NAME% as $env:NAME")
}
