package cmd

import (
	"embed"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/cli"
)

//go:embed generate
var templates embed.FS

// What stands in the templates for what a person settles. They are whole files as they are, which tests and pages show.
const (
	unitBinary = "/usr/local/bin/g2g"
	unitDir    = "/var/lib/g2g"
	unitState  = "StateDirectory=g2g\nStateDirectoryMode=0700\n"
	anImage    = "IMAGE"
)

func (a *app) generateCommand() *cobra.Command {
	plain := func(use, file, short, long, example string) *cobra.Command {
		return &cobra.Command{
			Use: use, Short: short, Long: long, Example: example, Args: cli.ExactArgs(0),
			RunE: func(*cobra.Command, []string) error { return a.print(template(file)) },
		}
	}
	return cli.Group(&cobra.Command{
		Use:   "generate",
		Short: "Generate deployment files",
	},
		a.generateSystemdCommand(),
		a.generateWithImage("kubernetes", "kubernetes.yaml", "Generate Kubernetes manifests",
			`Prints Kubernetes manifests for a three-node StatefulSet and its Service. After applying them, run
"g2g init" in one pod to create the network. Then create a reusable token with
"g2g nominate --standing" and store it in the Secret g2g-token, under the key "token". The other
pods use that token to join.`,
			`  g2g generate kubernetes --image registry.example/g2g | kubectl apply -f -
  kubectl exec g2g-0 -- /g2g init --founder-key-out - > founder.key
  kubectl exec g2g-0 -- /g2g nominate -q --standing --ttl 90d --at g2g:7402 |
    kubectl create secret generic g2g-token --from-file=token=/dev/stdin`),
		plain("container", "Dockerfile", "Generate a Dockerfile",
			"Prints a Dockerfile for a minimal g2g image. The g2g binary must be built with CGO_ENABLED=0.",
			"  CGO_ENABLED=0 go build . && g2g generate container > Dockerfile && docker build -t g2g ."),
		a.generateWithImage("compose", "compose.yaml", "Generate a Docker Compose file",
			"Prints a compose.yaml file that runs a single node with host networking.",
			"  g2g generate compose --image g2g > compose.yaml\n  docker compose up -d\n  docker compose exec -T g2g /g2g join - < token"),
		plain("alerts", "alerts.yaml", "Generate Prometheus alerting rules",
			`Prints Prometheus alerting rules for the metrics that nodes serve at monitor.listen. The rules
assume that the scrape job is named g2g.`,
			"  g2g generate alerts > /etc/prometheus/g2g.yml"),
	)
}

func (a *app) print(text string) error {
	_, err := fmt.Fprint(a.Out, text)
	return err
}

// template is an embedded file as it is.
func template(file string) string {
	text, err := templates.ReadFile(path.Join("generate", file))
	if err != nil {
		panic(err) // our own mistake
	}
	return string(text)
}

// imageName is what an image may be called, so that it stands in YAML as it is.
var imageName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._/:@-]*$`)

func (a *app) generateWithImage(use, file, short, long, example string) *cobra.Command {
	c := &cobra.Command{Use: use, Short: short, Long: long, Example: example, Args: cli.ExactArgs(0)}
	image := c.Flags().String("image", "",
		"container image with g2g as its entry point (required; see g2g generate container)")
	cli.MustComplete(c, "image", cobra.NoFileCompletions)
	c.RunE = func(*cobra.Command, []string) error {
		if !imageName.MatchString(*image) {
			return cli.WrongUsage(fmt.Sprintf("--image must be a container image name, got %q", *image),
				"try --image registry.example/g2g:v1")
		}
		return a.print(strings.ReplaceAll(template(file), anImage, *image))
	}
	return c
}

func (a *app) generateSystemdCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "systemd",
		Short: "Generate a systemd unit",
		Long: `Prints a systemd unit that runs this binary as the user g2g, with the data directory given by --dir
(default ` + unitDir + `). The command does not install or start the unit. Before you start the unit,
create a network with "g2g init" or join one with "g2g join".`,
		Example: `  g2g generate systemd > /etc/systemd/system/g2g.service
  systemctl daemon-reload
  systemctl enable --now g2g`,
		Args: cli.ExactArgs(0),
	}
	c.RunE = func(*cobra.Command, []string) error {
		binary, err := os.Executable()
		if err != nil {
			return fmt.Errorf("locate the g2g executable: %w", err)
		}
		dir := unitDir
		if a.DirFlag != "" {
			if dir, err = cli.ResolveDir(a.DirFlag, "--dir"); err != nil {
				return err
			}
		}
		unit, err := unitFor(binary, dir)
		if err != nil {
			return err
		}
		return a.print(unit)
	}
	return c
}

// unitFor is the unit for a binary and a folder.
func unitFor(binary, dir string) (string, error) {
	for _, path := range []string{binary, dir} {
		if !filepath.IsAbs(path) || strings.ContainsFunc(path, func(r rune) bool { return r <= ' ' || strings.ContainsRune("\"'\\$%", r) }) {
			return "", cli.WrongUsage(fmt.Sprintf("cannot use path %q in a systemd unit", path),
				"use an absolute path without spaces, quotes, backslashes, $ or %")
		}
	}
	state := unitState // systemd makes the folder
	if name, ours := strings.CutPrefix(dir, "/var/lib/"); ours {
		state = strings.Replace(state, "=g2g", "="+name, 1)
	} else {
		state = "ReadWritePaths=" + dir + "\n"
	}
	unit := strings.NewReplacer(unitBinary, binary, unitDir, dir, unitState, state).Replace(template("g2g.service"))
	if strings.HasPrefix(dir, "/home/") || strings.HasPrefix(dir, "/root/") {
		unit = strings.Replace(unit, "ProtectHome=yes\n", "", 1)
	}
	return unit, nil
}
