package query

import (
	"fmt"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/proto/health"
)

// reportCutOff prints the answers of a query whose end the command did not see. It returns an error that says that they
// are incomplete, with the hint and the exit status of cause.
func reportCutOff(a *cli.App, v api.QueryView, o queryOptions, cause error) error {
	if o.links {
		buildGraph(&v)
	}
	// A program that asks for a JSON document gets one even if it is empty.
	if v.Answered() > 0 || o.summary || o.format == cli.AsJSON {
		if err := printQuery(a, v, o); err != nil {
			return err
		}
	}
	return fmt.Errorf("the result is incomplete, with %s so far: %w", health.Count(v.Answered(), "answer"), cause)
}
