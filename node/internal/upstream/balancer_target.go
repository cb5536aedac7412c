package upstream

import (
	"fmt"
	"net/url"
	"strings"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/pki"
)

// Names in targets and service configs. docs/reference/go.md documents them.
const (
	Scheme    = "g2g"
	PickNear  = "near"
	PickOrder = "order"

	Policy        = "g2g_query_order"
	ServiceConfig = `{"loadBalancingConfig":[{"` + Policy + `":{}}]}`
)

// applicationPrefix precedes the name in a target for all services of an application, as in g2g:///grpc-app/NAME.
const applicationPrefix = "grpc-app/"

// A Target is a parsed target of the form g2g:///pkg.Service.
type Target struct {
	Service     string // a selector, in its canonical form
	Pick        string // the balancing strategy
	Application bool   // Service names the routes to all services of an application
}

// ParseTarget parses a target.
func ParseTarget(target string) (Target, error) {
	rest, ok := strings.CutPrefix(target, Scheme+":///")
	if !ok {
		return Target{}, fmt.Errorf("target %q: expected the form %s:///pkg.Service", target, Scheme)
	}

	rest, application := strings.CutPrefix(rest, applicationPrefix)
	name, query, _ := strings.Cut(rest, "?")
	parameters, err := url.ParseQuery(query)
	if err != nil {
		return Target{}, fmt.Errorf("target %q: %w", target, err)
	}

	pick := PickNear
	if values, given := parameters["pick"]; given { // any other parameter is a tag
		valid := len(values) == 1 && (values[0] == PickNear || values[0] == PickOrder)
		if !valid {
			return Target{}, fmt.Errorf("target %q: invalid pick value %q (valid values: %s, %s)",
				target, strings.Join(values, " and "), PickNear, PickOrder)
		}
		pick = values[0]
		delete(parameters, "pick")
	}

	if len(parameters) > 0 {
		name += "?" + parameters.Encode()
	}
	selector, err := pki.ParseSelector(name)
	if err != nil {
		return Target{}, fmt.Errorf("target %q: %w", target, err)
	}
	return Target{Service: selector.String(), Pick: pick, Application: application}, nil
}

// name returns the service without its tags.
func (t Target) name() string {
	name, _, _ := strings.Cut(t.Service, "?")
	return name
}

// Filter returns the filter for the target's providers that a list allows.
func (t Target) Filter(list config.AllowList) Filter {
	f := ForService(t.Service, list)
	if t.Application { // a namesake with another protocol would refuse the calls
		f.Protocol = config.ProtocolGRPCApp
	}
	return f
}
