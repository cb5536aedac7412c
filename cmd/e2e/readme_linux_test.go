package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/tui/ptytest"
)

// A zshWindow is an interactive zsh with its default options, as in a Mac's Terminal. It exits at the
// first command that fails.
type zshWindow struct{ *ptytest.Terminal }

// zshPrompt matches the prompt that openZsh sets, but not the command that sets it.
const zshPrompt = `ready\d+>`

// openZsh opens a window in dir on the host. Everything that runs in it ends with the test.
func (h *host) openZsh(t *testing.T, dir string, env ...string) zshWindow {
	t.Helper()
	w := zshWindow{ptytest.Open(t, 120, 36)}
	c := h.site("zsh").command("unshare", "--pid", "--fork", "--kill-child", "zsh", "--no-rcs", "--interactive")
	c.Dir = dir
	c.Env = append(append(c.Env, "TERM=xterm-256color", "G2G_DIR="), env...)
	c.Stdin, c.Stdout, c.Stderr = w.Inner, w.Inner, w.Inner
	c.SysProcAttr = w.Attach()
	c.SysProcAttr.Pdeathsig = syscall.SIGKILL
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = c.Process.Kill()
		_ = c.Wait()
	})
	w.Type("PS1='ready%!> '; setopt err_exit pipe_fail\r")
	w.Until(zshPrompt, terminalTime)
	return w
}

// paste pastes commands as a terminal does, presses Enter, and waits for output that matches want.
func (w zshWindow) paste(commands, want string) {
	w.Type("\x1b[200~" + strings.TrimSpace(commands) + "\x1b[201~\r")
	w.Until(want, untilTime)
}

// TestReadmeInZsh pastes the README's commands into zsh, in the windows that it describes on two
// hosts. The README's test command is the first step of .ci/run.
func TestReadmeInZsh(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	l, homes := newLab(t, 0), t.TempDir()
	needShells(t, "zsh", "go", "redis-server", "redis-cli")
	testenv.DependOn(t, "../../main.go")
	blocks := recipes(t, "README.md", "")
	if len(blocks) != 6 {
		t.Fatalf("the README has %d blocks of commands, but this test knows 6", len(blocks))
	}
	// Block 1 is the test command, which is not run here.
	demo, create, join, top, service := blocks[0], blocks[2], blocks[3], blocks[4], blocks[5]
	one, two := l.add(), l.add()

	installed := t.TempDir() // stands for ~/go/bin
	inClone := one.openZsh(t, "../..", "TMPDIR="+t.TempDir(), "GOBIN="+installed, "PATH="+installed+":"+os.Getenv("PATH"))
	inClone.paste(demo, "11 peers alive")
	inClone.Type("q")
	inClone.Until(zshPrompt, terminalTime)

	// Each host has its own home directory and name, and ssh enters the second host.
	open := func(h *host, name string) zshWindow {
		home := filepath.Join(homes, name)
		if err := os.MkdirAll(home, 0o700); err != nil {
			t.Fatal(err)
		}
		w := h.openZsh(t, home, "HOME="+home, "G2G_NAME="+name)
		w.Type(fmt.Sprintf(`ssh() { [[ $1 != -[nt] ]] || shift; HOME=${HOME:h}/$1 G2G_NAME=$1 %s "${@:2}"; }`+"\r", strings.Join(two.enter(), " ")))
		w.Until(zshPrompt, terminalTime)
		return w
	}
	open(two, "machine-2").paste("redis-server --bind 127.0.0.1", "Ready to accept connections")

	// A reader moves on to the next window once the node has started. The test uses the third window to wait for that.
	third := open(one, "machine-1")
	open(one, "machine-1").paste(create, "founder.key")
	third.paste("g2g wait --for joined && print -l node ready", `node\r\nready`)
	open(one, "machine-1").paste(join, "joined")
	third.paste("g2g wait --for peer:machine-2=alive && print -l peer ready", `peer\r\nready`)
	third.paste(top, "1 peer alive")
	third.Type("q")
	third.Until(zshPrompt, terminalTime)
	third.paste(service, "PONG")
}
