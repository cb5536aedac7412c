package doctor

import (
	"os"
	"slices"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/config"
)

// sandbox reports the forwards and handlers that the node's systemd unit breaks. The other checks pass them, because a
// forward can listen in a private /tmp, and doctor itself can see a program that the node cannot.
func (d *doctor) sandbox(c config.Config, p api.Snapshot) {
	for _, f := range p.Self.Forwards {
		if hidden, ok := p.HiddenSocket(f.Listen); ok {
			d.problem("forward", hidden.ForwardAdvice(), "other programs cannot see the socket of the forward for %s: %s", f.Service, hidden)
		}
	}

	for _, h := range c.On {
		hidden, ok := hiddenProgram(h, p)
		if !ok {
			continue
		}

		// The count of the handlers that can run includes this one.
		d.found = slices.DeleteFunc(d.found, func(f Finding) bool { return f.Check == "on" && f.Level == LevelOK })
		d.problem("on", "move the program to a directory such as /usr/local/bin, and correct the handler's run setting",
			"the node cannot run the handler for %s events: %s", cli.List(h.Event), hidden)
	}
}

// hiddenProgram reports whether the node's systemd unit hides a handler's program, or the script that it interprets.
func hiddenProgram(h config.Handler, p api.Snapshot) (api.HiddenPath, bool) {
	for _, arg := range h.Run {
		info, err := os.Stat(arg)
		isFile := err == nil && info.Mode().IsRegular()
		if hidden, ok := p.Hidden(arg); ok && isFile {
			return hidden, true
		}
	}
	return api.HiddenPath{}, false
}
