package setup

import (
	"encoding/base64"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/local"
)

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
