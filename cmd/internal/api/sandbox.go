package api

import (
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/proto/health"
)

// ProcDir is where Linux describes its processes. Only tests change it.
var ProcDir = "/proc"

// A HiddenPath is a file of this host that systemd hides from the node.
type HiddenPath struct {
	Dir     string // the hidden directory that contains it
	Setting string // of the unit
}

// String returns the cause, as a clause for a message.
func (h HiddenPath) String() string {
	return fmt.Sprintf("%s in the node's systemd unit hides %s from it", h.Setting, h.Dir)
}

// BackendAdvice returns what to do about a backend whose socket is hidden.
func (h HiddenPath) BackendAdvice() string {
	return h.String() + "; move the backend's socket to a directory such as /run/NAME, or use a TCP port"
}

// ForwardAdvice returns what to do about a forward whose socket is hidden.
func (h HiddenPath) ForwardAdvice() string {
	return "run systemctl edit g2g, add RuntimeDirectory=g2g under [Service], run systemctl restart g2g and listen in /run/g2g; or use a TCP port"
}

// Hidden reports whether the node's systemd unit hides a file from the node.
func (p Snapshot) Hidden(name string) (HiddenPath, bool) { return hiddenFrom(p.Self.Status.PID, name) }

// HiddenSocket is like Hidden for the address of a rule, which need not be a Unix socket.
func (p Snapshot) HiddenSocket(address string) (HiddenPath, bool) {
	return p.Hidden(config.Rule{Address: address}.Socket())
}

// HiddenBackend reports whether the route fails because the node's systemd unit hides the backend's socket.
func (r RouteView) HiddenBackend() (HiddenPath, bool) {
	if r.Error == "" {
		return HiddenPath{}, false
	}
	return hiddenFrom(r.pid, config.Rule{Address: r.Backend}.Socket())
}

// hiddenFrom reports whether systemd hides a file from a process. It reads the mounts of the process instead of a unit
// file, so it accounts for drop-ins and for exceptions such as BindPaths. It reports false if they cannot be read, or if
// pid is 0, as for a node on another machine.
func hiddenFrom(pid uint32, name string) (HiddenPath, bool) {
	if pid == 0 || !path.IsAbs(name) {
		return HiddenPath{}, false
	}

	mounts, err := os.ReadFile(filepath.Join(ProcDir, fmt.Sprint(pid), "mountinfo"))
	if err != nil {
		return HiddenPath{}, false
	}

	// A link can be hidden itself, or lead to a hidden file.
	hidden := hiddenBy(string(mounts), name)
	if target, err := filepath.EvalSymlinks(name); err == nil && hidden.Setting == "" {
		hidden = hiddenBy(string(mounts), target)
	}
	return hidden, hidden.Setting != ""
}

// hiddenBy returns the mount that hides a file, or the zero value. See proc_pid_mountinfo(5) for the format of mounts.
func hiddenBy(mounts, name string) HiddenPath {
	// The innermost mount decides and, of those at one directory, the latest.
	var dir, source string
	for line := range strings.Lines(mounts) {
		fields := strings.Fields(line)
		if len(fields) < 5 {
			continue
		}

		containsFile := strings.HasPrefix(name+"/", fields[4]+"/")
		if containsFile && len(fields[4]) >= len(dir) {
			source = fields[3]
			dir = fields[4]
		}
	}

	inaccessible := strings.Contains(source, "/systemd/inaccessible/")
	switch {
	case strings.Contains(source, "/systemd-private-"):
		return HiddenPath{Dir: dir, Setting: "PrivateTmp"}
	case inaccessible && slices.Contains([]string{"/home", "/root", "/run/user"}, dir):
		return HiddenPath{Dir: dir, Setting: "ProtectHome"}
	case inaccessible:
		return HiddenPath{Dir: dir, Setting: "InaccessiblePaths"}
	}
	return HiddenPath{}
}

// explainHiddenBackend corrects the advice of the finding for a backend that is down, which is about the first such
// route.
func (p Snapshot) explainHiddenBackend() {
	down := cli.Matching(p.Self.Routes, func(r RouteView) bool { return r.Down() && !r.Drain })
	finding := slices.IndexFunc(p.Self.Status.Findings, func(f FindingView) bool { return f.Kind == health.Backend })
	if len(down) == 0 || finding < 0 {
		return
	}

	if hidden, ok := down[0].HiddenBackend(); ok {
		p.Self.Status.Findings[finding].Advice = hidden.BackendAdvice()
	}
}
