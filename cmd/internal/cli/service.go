package cli

import (
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"
)

// ServiceDir is the data directory of the packaged service. Only tests change it.
var ServiceDir = "/var/lib/g2g"

// ownDir is the default data directory, unless [App.usesService].
const ownDir = "~" + string(os.PathSeparator) + ".g2g"

// discardingCommands maps the commands that discard a node's network or samples to the flag that makes
// them do so, or to "" if they always do.
var discardingCommands = map[string]string{
	"init": "force", "join": "leave-network", "restore": "force", "data load": "replace", "data clear": "",
}

// usesService reports whether the data directory defaults to ServiceDir. It does for root and for
// the service's user, unless they have a data directory of their own.
func (a *App) usesService() bool {
	owner, installed := serviceOwner()
	return a.DirFlag == "" && a.Getenv("G2G_DIR") == "" && installed && !hasOwnDir() && (os.Geteuid() == 0 || os.Geteuid() == owner)
}

// hasOwnDir reports whether the user's own data directory, ~/.g2g, exists. Without HOME it reports false, so that a
// script that has always reached the service's node that way does not switch to another node.
func hasOwnDir() bool {
	if _, err := os.UserHomeDir(); err != nil {
		return false
	}

	dir, err := ExpandHome(ownDir)
	if err == nil {
		_, err = os.Lstat(dir)
	}
	return err == nil
}

// GuardService returns a usage error if root runs c on the service's node without having selected
// it, and c would discard its data or run it as root. The service's user can edit g2g.toml, so
// its handlers must not run as root by accident.
func (a *App) GuardService(c *cobra.Command) error {
	name := strings.TrimPrefix(c.CommandPath(), c.Root().Name()+" ")
	flag, discards := discardingCommands[name]
	if flag != "" {
		discards, _ = c.Flags().GetBool(flag) // each of these commands defines its flag
	}
	guarded := discards || name == "serve"
	if !guarded || os.Geteuid() != 0 || !a.usesService() {
		return nil
	}

	files, err := os.ReadDir(ServiceDir)
	hint := "to confirm, add --dir " + ServiceDir
	switch empty := err == nil && len(files) == 0; {
	case empty && discards:
		return nil
	case empty:
		a.DirFlag = ownDir // the service is not in use, so root gets a node of its own
		return nil
	case !discards:
		hint = "start that node with " + startService + ", or as the service's user"
	}

	return &Failure{
		Why:  fmt.Errorf("no data directory was given, and %s belongs to the g2g service", ServiceDir),
		Hint: hint + "; for a separate node, add --dir " + ownDir, Code: ExitUsage,
	}
}

const startService = "systemctl enable --now g2g"

// ServeCommand returns the command that starts the node in dir. The argument atDir is its --dir, if any.
func ServeCommand(dir, atDir string) string {
	if _, installed := serviceOwner(); installed && dir == ServiceDir {
		return startService
	}
	return "g2g serve" + atDir
}

// OrService returns the hint for a data directory without a running node. If dir is the user's default and the service
// is installed, the result also says how to reach the service's node.
func OrService(dir, hint string) string {
	own, _ := ExpandHome(ownDir) // "" matches no directory
	switch _, installed := serviceOwner(); {
	case !installed || dir != own:
		return hint
	case os.Geteuid() == 0:
		return hint + "; for the node of the g2g service, add --dir " + ServiceDir
	}
	return fmt.Sprintf("for the g2g service in %s, run this command with sudo; otherwise, %s", ServiceDir, hint)
}
