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
		Short: "Print files for a deployment",
	},
		a.generateSystemdCommand(),
		a.generateWithImage("kubernetes", "kubernetes.yaml", "Print manifests for Kubernetes",
			`Prints a StatefulSet of three nodes with a Service. Pods wait for a standing token in the Secret g2g-token, as
key token. Whichever of them is told g2g init first founds the network.`,
			`  g2g generate kubernetes --image registry.example/g2g | kubectl apply -f -
  kubectl exec g2g-0 -- /g2g init --founder-key-out - > founder.key
  kubectl exec g2g-0 -- /g2g nominate -q --standing --ttl 90d --at g2g:7402 |
    kubectl create secret generic g2g-token --from-file=token=/dev/stdin`),
		plain("container", "Dockerfile", "Print a Dockerfile",
			"Prints a Dockerfile for an image with nothing but this binary, which has to be built with CGO_ENABLED=0.",
			"  CGO_ENABLED=0 go build . && g2g generate container > Dockerfile && docker build -t g2g ."),
		a.generateWithImage("compose", "compose.yaml", "Print a file for Docker Compose",
			"Prints a compose.yaml for the one node of a host, which uses the host's network.",
			"  g2g generate compose --image g2g > compose.yaml\n  docker compose up -d\n  docker compose exec -T g2g /g2g join - < token"),
		plain("alerts", "alerts.yaml", "Print alert rules for Prometheus",
			"Prints a file of alert rules for the metrics of monitor.listen, scraped by a job called g2g.",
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
	image := c.Flags().String("image", "", "image with g2g as its entry point; g2g generate container prints how to make one")
	cli.MustComplete(c, "image", cobra.NoFileCompletions)
	c.RunE = func(*cobra.Command, []string) error {
		if !imageName.MatchString(*image) {
			return cli.WrongUsage(fmt.Sprintf("--image is %q, which is no image", *image), "such as --image registry.example/g2g:v1")
		}
		return a.print(strings.ReplaceAll(template(file), anImage, *image))
	}
	return c
}

func (a *app) generateSystemdCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "systemd",
		Short: "Print a unit for systemd",
		Long: `Prints a unit that runs this binary as the user g2g, in the folder of --dir (default ` + unitDir + `). It starts nothing by
itself: the node needs a network first.`,
		Example: `  g2g generate systemd > /etc/systemd/system/g2g.service
  systemctl daemon-reload
  systemctl enable --now g2g`,
		Args: cli.ExactArgs(0),
	}
	c.RunE = func(*cobra.Command, []string) error {
		binary, err := os.Executable()
		if err != nil {
			return fmt.Errorf("find this binary: %w", err)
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
			return "", cli.WrongUsage(fmt.Sprintf("%q cannot stand in a unit", path), "take a folder without spaces, quotes, $ and %")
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
