package local

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/host"
)

// PortHint explains a gossip, registration or forward port that is in use. The hint covers everything
// that a second node on one machine needs, so that the next attempt works. Other errors are not changed.
func PortHint(err error, dir string, c config.Config) error {
	op, ok := errors.AsType[*net.OpError](err)
	if !ok || !host.AddressInUse(err) {
		return err
	}
	address, ok := op.Addr.(*net.TCPAddr)
	if !ok {
		return err
	}
	// The node's own settings may conflict, for example by using one port twice.
	if _, conflict := StartingMembership(context.Background(), dir).CheckConfig(c); conflict != nil {
		return errors.Join(err, conflict)
	}
	port := ":" + strconv.Itoa(address.Port)
	if !strings.HasSuffix(c.Gossip.Listen, port) && !strings.HasSuffix(c.Register.Listen, port) {
		return forwardHint(err, port, c.Forwards)
	}
	listen, register := anyPort(c.Gossip.Listen), anyPort(c.Register.Listen)
	hint := fmt.Sprintf("if another node runs on this machine, give this one its own ports and name: "+
		"add --listen %s --register %s --name %s (port 0 picks a free port)", listen, register, ownName(dir, c))
	if _, err := os.Stat(filepath.Join(dir, config.FileName)); err == nil {
		hint += "; to keep them, set gossip.listen, register.listen and name with g2g config set"
	}
	return &cli.Failure{Why: err, Hint: hint, Code: cli.ExitFailed}
}

// forwardHint adds a hint to err if one of the forwards listens on the port, which is given as ":N".
func forwardHint(err error, port string, forwards []config.Rule) error {
	for _, f := range forwards {
		if strings.HasSuffix(f.Address, port) {
			return &cli.Failure{
				Why: err, Code: cli.ExitFailed,
				Hint: "stop the program that uses the port, or remove the rule with g2g forward remove " + cli.ShellWord(f.Name()) +
					" --listen " + cli.ShellWord(f.Address),
			}
		}
	}
	return err
}

// anyPort returns address with port 0, quoted for a shell.
func anyPort(address string) string {
	host, _, _ := net.SplitHostPort(address)
	return cli.ShellWord(net.JoinHostPort(host, "0"))
}

// ownName suggests a name that differs from the host name, which all nodes on a machine default to.
func ownName(dir string, c config.Config) string {
	if c.Name != config.Default().Name {
		return c.Name
	}
	c.Name += "-" + strings.ToLower(strings.Trim(filepath.Base(dir), "."))
	if c.Validate() != nil {
		return "NAME"
	}
	return c.Name
}
