package setup

import (
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/cli"
)

// The parts of the unit template that unitFor replaces.
const (
	unitBinary = "/usr/local/bin/g2g"
	unitDir    = "/var/lib/g2g"
	unitState  = "StateDirectory=g2g\nStateDirectoryMode=0700\n"
)

// A sandboxRule is a line of the unit that hides directories from the service. See systemd.exec(5).
type sandboxRule struct {
	setting string
	hidden  []string
}

var sandboxRules = []sandboxRule{
	{"ProtectHome=yes", []string{"/home", "/root", "/run/user"}},
	{"PrivateTmp=yes", []string{"/tmp", "/var/tmp"}},
}

// hides reports whether the named file, or the one that it links to, is in one of the hidden directories.
func (r sandboxRule) hides(name string) bool {
	return slices.ContainsFunc(r.hidden, func(dir string) bool {
		return strings.HasPrefix(name+"/", dir+"/") || strings.HasPrefix(resolveLinks(name)+"/", resolveLinks(dir)+"/")
	})
}

// resolveLinks follows symbolic links. A path that does not exist is returned unchanged, because
// the unit may be meant for another machine.
func resolveLinks(name string) string {
	if target, err := filepath.EvalSymlinks(name); err == nil {
		return filepath.ToSlash(target)
	}
	return name
}

func (g generator) generateSystemdCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "systemd",
		Short: "Generate a systemd unit",
		Long: `Prints a systemd unit that runs g2g as the user g2g, with the data directory given by --dir (default
` + unitDir + `). The command does not install or start the unit.

The unit runs this binary unless you pass --binary. The unit's sandbox hides home directories and
temporary directories, so the command refuses a binary that is in one of them.`,
		Example: `  g2g generate systemd > g2g.service && install -m 644 g2g.service /etc/systemd/system/
  systemctl daemon-reload && systemctl enable --now g2g`,
		Args: cli.ExactArgs(0),
	}
	binary := c.Flags().String("binary", "", "absolute path of the g2g binary that the unit runs (default: this binary)")
	c.RunE = func(*cobra.Command, []string) (err error) {
		if *binary == "" {
			if *binary, err = os.Executable(); err != nil {
				return fmt.Errorf("locate the g2g executable: %w", err)
			}
		}
		dir, err := g.dirOfUnit()
		if err != nil {
			return err
		}
		unit, err := g.unitFor(path.Clean(*binary), dir)
		if err != nil {
			return err
		}
		return g.Print(unit)
	}
	return c
}

// dirOfUnit returns the data directory that the unit names.
func (g generator) dirOfUnit() (string, error) {
	switch {
	case g.DirFlag == "":
		return unitDir, nil
	case path.IsAbs(g.DirFlag) && !filepath.IsAbs(g.DirFlag):
		return path.Clean(g.DirFlag), nil // on Windows, this is a path of the Linux machine that will run the unit
	}
	return cli.ResolveDir(g.DirFlag, "--dir")
}

// unitFor returns the unit for a binary and a data directory. It drops a sandbox rule that would
// hide the data directory, and fails if a remaining rule hides the binary.
func (g generator) unitFor(binary, dir string) (string, error) {
	needsEscaping := func(r rune) bool { return r <= ' ' || strings.ContainsRune("\"'\\$%", r) }
	for _, name := range []string{binary, dir} {
		if !path.IsAbs(name) || strings.ContainsFunc(name, needsEscaping) {
			return "", cli.WrongUsage(fmt.Sprintf("cannot use path %q in a systemd unit", name),
				"use an absolute path without spaces, quotes, backslashes, $ or %")
		}
	}
	dirSettings := "ReadWritePaths=" + dir + "\n"
	if name, ok := strings.CutPrefix(dir, "/var/lib/"); ok {
		dirSettings = strings.Replace(unitState, "=g2g", "="+name, 1) // systemd creates the directory
	}
	unit := strings.NewReplacer(unitBinary, binary, unitDir, dir, unitState, dirSettings).Replace(g.template("g2g.service"))
	for _, rule := range sandboxRules {
		if rule.hides(dir) {
			unit = strings.Replace(unit, rule.setting+"\n", "", 1)
		} else if rule.hides(binary) {
			return "", cli.WrongUsage(fmt.Sprintf("the unit could not execute %s, because %s hides it", binary, rule.setting),
				fmt.Sprintf("run install -m 755 %s %s, then pass --binary %[2]s", cli.ShellWord(binary), unitBinary))
		}
	}
	return unit, nil
}
