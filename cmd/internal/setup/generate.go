package setup

import (
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/cli"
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
