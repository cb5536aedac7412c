package setup

import (
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/local"
)

// anImage is the placeholder for the container image in the templates.
const anImage = "IMAGE"

type generator struct {
	*cli.App
	templates fs.FS
}

// NewGenerateCommand returns the generate command. It reads the directory "generate" in templates.
func NewGenerateCommand(a *cli.App, templates fs.FS) *cobra.Command {
	g := generator{a, templates}
	// staticCommand returns a command that prints a template unchanged.
	staticCommand := func(use, file, short, long, example string) *cobra.Command {
		return &cobra.Command{
			Use: use, Short: short, Long: long, Example: example, Args: cli.ExactArgs(0),
			RunE: func(*cobra.Command, []string) error { return g.Print(g.template(file)) },
		}
	}

	return cli.Group(&cobra.Command{
		Use:   "generate",
		Short: "Generate deployment files",
	},
		g.generateSystemdCommand(),
		g.generateKubernetesCommand(),
		g.generateSecretCommand(),
		staticCommand("container", "Dockerfile", "Generate a Dockerfile",
			`Prints a Dockerfile for a minimal g2g image. Build the binary for the image with CGO_ENABLED=0,
GOOS=linux and the GOARCH of the machines that will run it. The image has no base, so building it
needs no registry. Use Podman, or Docker with BuildKit.`,
			`  mkdir -p image && g2g generate container > image/Dockerfile &&
    CGO_ENABLED=0 GOOS=linux GOARCH=amd64 go build -o image/g2g . &&
    docker build --platform linux/amd64 -t g2g image`),
		g.generateComposeCommand(),
		staticCommand("alerts", "alerts.yaml", "Generate Prometheus alerting rules",
			`Prints Prometheus alerting rules for the metrics that nodes serve at monitor.listen. The rules
assume that the scrape job is named g2g.`,
			"  g2g generate alerts > /etc/prometheus/g2g.yml"),
	)
}

// template returns the contents of a template file.
func (g generator) template(file string) string {
	text, err := fs.ReadFile(g.templates, path.Join("generate", file))
	if err != nil {
		panic(err) // the files are embedded, so this is a bug
	}
	return string(text)
}

// imageName matches the image names that need no quoting in YAML.
var imageName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._/:@-]*$`)

// imageFlag adds --image to c. The returned function validates the flag and returns a template with
// the image filled in.
func (g generator) imageFlag(c *cobra.Command) (withImage func(file string) (string, error)) {
	image := c.Flags().String("image", "",
		"container image with g2g as its entry point (required; see g2g generate container)")
	cli.MustComplete(c, "image", cobra.NoFileCompletions)
	return func(file string) (string, error) {
		if !imageName.MatchString(*image) {
			return "", cli.WrongUsage(fmt.Sprintf("--image must be a container image name, got %q", *image),
				"try --image registry.example/g2g:v1")
		}
		return strings.ReplaceAll(g.template(file), anImage, *image), nil
	}
}

func (g generator) generateComposeCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "compose",
		Short: "Generate a Docker Compose file",
		Long: `Prints a compose.yaml file that runs a single node with host networking. Docker restarts the node
whenever it exits, even after "g2g leave". To stop it, run "docker compose stop".`,
		Example: `  g2g generate compose --image g2g > compose.yaml
  docker compose up -d
  ssh member g2g nominate --role web | docker compose exec -T g2g g2g join -`,
		Args: cli.ExactArgs(0),
	}
	withImage := g.imageFlag(c)
	c.RunE = func(*cobra.Command, []string) error {
		file, err := withImage("compose.yaml")
		if err != nil {
			return err
		}
		return g.Print(file)
	}
	return c
}

// The values in the manifest template that flags replace. Kubernetes rejects any change to the
// volume size of an existing StatefulSet, so defaultStorage must never change.
const (
	defaultReplicas = 3
	defaultStorage  = "1Gi"
)

// storageSize matches the Kubernetes quantities that make sense as the size of a volume.
var storageSize = regexp.MustCompile(`^[1-9][0-9]{0,5}[MGT]i?$`)

func (g generator) generateKubernetesCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "kubernetes",
		Short: "Generate Kubernetes manifests",
		Long: `Prints Kubernetes manifests for a StatefulSet, its headless Service and a disruption budget. The
image must contain this version of g2g or a later one.

After applying the manifests, run "g2g init" in one pod to create the network, and move the founder
key out of that pod with "g2g founder-key". Then store a standing token in a Secret with
"g2g generate secret". The other pods use that token to join. Give each application a token of its
own, with --role. For the complete steps, see docs/kubernetes.md in the source repository.

Applying the manifests sets the number of pods, so scale with --replicas instead of kubectl scale.
Kubernetes does not allow --storage to change once the StatefulSet exists.`,
		Example: "  g2g generate kubernetes --image registry.example/g2g:v1 --replicas 5 | kubectl apply -f -",
		Args:    cli.ExactArgs(0),
	}

	withImage := g.imageFlag(c)
	replicas := c.Flags().Int32("replicas", defaultReplicas, "number of pods")
	storage := c.Flags().String("storage", defaultStorage, "size of each pod's volume")
	cli.MustComplete(c, "storage", cobra.NoFileCompletions)

	c.RunE = func(*cobra.Command, []string) error {
		manifest, err := withImage("kubernetes.yaml")
		switch {
		case err != nil:
			return err
		case *replicas < 1:
			return cli.WrongUsage(fmt.Sprintf("invalid --replicas %d: must be at least 1", *replicas), "")
		case !storageSize.MatchString(*storage):
			return cli.WrongUsage(fmt.Sprintf("invalid --storage %q: must be a whole number followed by Mi, Gi, Ti, M, G or T",
				*storage), "try --storage 5Gi")
		}

		return g.Print(strings.NewReplacer(
			fmt.Sprint("replicas: ", defaultReplicas), fmt.Sprint("replicas: ", *replicas),
			"storage: "+defaultStorage, "storage: "+*storage,
		).Replace(manifest))
	}
	return c
}

// secretManifest ends with the kind, so that kubectl rejects a copy that was truncated in transit.
const secretManifest = `apiVersion: v1
metadata:
  name: %q
data:
  token: %s
kind: Secret
`

// objectName matches the name of a Kubernetes object, which is a DNS name of up to maxObjectName bytes.
var objectName = regexp.MustCompile(`^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$`)

const maxObjectName = 253

func (g generator) generateSecretCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "secret",
		Short: "Generate a Kubernetes Secret for a standing token",
		Long: `Reads a standing token from standard input and prints a Kubernetes Secret that contains it under the
key "token". Anyone who can read the Secret can join with the token's roles.

If the input is not a complete, unexpired standing token, the command prints nothing. In a pipeline,
kubectl then fails and leaves the existing Secret unchanged. The command does not contact a node, so
it cannot tell whether the token has been revoked.`,
		Example: `  g2g nominate --standing --label web --role web --at mesh.example:7402 |
    g2g generate secret --name web-token | kubectl apply -f -`,
		Args: cli.ExactArgs(0),
	}

	name := c.Flags().String("name", "g2g-token", "name of the Secret")
	cli.MustComplete(c, "name", cobra.NoFileCompletions)

	c.RunE = func(c *cobra.Command, _ []string) error {
		if len(*name) > maxObjectName || !objectName.MatchString(*name) {
			return cli.WrongUsage(fmt.Sprintf("invalid --name %q: must be a lowercase DNS name", *name), "")
		}

		text, err := g.TokenText(c.Context(), "-")
		if err != nil {
			return err
		}

		token, err := local.ParseToken(text)
		switch {
		case err != nil:
			return err
		case !token.Standing:
			return cli.WrongUsage("the token is not a standing token", "issue one with g2g nominate --standing")
		case token.Expired:
			return cli.BadToken(errors.New("the token has expired"))
		}

		return g.Print(fmt.Sprintf(secretManifest, *name, base64.StdEncoding.EncodeToString([]byte(text))))
	}
	return c
}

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
