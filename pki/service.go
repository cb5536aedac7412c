package pki

import (
	"errors"
	"fmt"
	"strings"
)

// MaxServiceName is the maximum length of a fully qualified gRPC service name.
const MaxServiceName = 128

// maxHyphenated is the maximum length of a service name with a hyphen. Such a name is escaped in
// member records, where it must still fit into MaxServiceName.
const maxHyphenated = 60

// CheckServiceName returns an error unless name is a fully qualified gRPC service name that a node
// may advertise. As in protobuf, a name consists of dot-separated identifiers that contain only
// letters, digits and underscores and do not start with a digit. Names in the protobuf package g2g
// and its subpackages are reserved.
func CheckServiceName(name string) error { return checkService(name, false) }

// checkService validates a service name. If tcp is set, the name may be that of a TCP service, which
// can also have hyphens inside its parts.
func checkService(name string, tcp bool) error {
	if tcp && len(name) > maxHyphenated && strings.Contains(name, "-") {
		return fmt.Errorf("service name has %d characters, must have at most %d if it contains a hyphen", len(name), maxHyphenated)
	}
	if name == "" || len(name) > MaxServiceName {
		return fmt.Errorf("service name has %d characters, must have 1 to %d", len(name), MaxServiceName)
	}
	if tcp && strings.Trim(name, "0123456789") == "" {
		return fmt.Errorf("service name %q must not start with a digit; a Go listener on that number is named port_%s", name, name)
	}
	parts := strings.Split(name, ".")
	if parts[0] == "g2g" {
		return fmt.Errorf("service name %q: the packages g2g and g2g.* are reserved", name)
	}
	for _, part := range parts {
		if err := checkIdentifier(part, tcp); err != nil {
			return fmt.Errorf("service name %q: %w", name, err)
		}
	}
	return nil
}

// checkIdentifier validates one dot-separated part of a service name. If tcp is set, the part may
// contain hyphens, except at its start and end.
func checkIdentifier(part string, tcp bool) error {
	const rule = "each part must contain only letters, digits and underscores, and must not start with a digit"
	if part == "" {
		return errors.New("must not have leading, trailing or consecutive dots")
	}
	for i, c := range []byte(part) {
		switch {
		case c >= 'a' && c <= 'z', c >= 'A' && c <= 'Z', c == '_', i > 0 && c >= '0' && c <= '9':
			// Allowed in every service name.
		case !tcp:
			return errors.New(rule)
		case c != '-':
			return errors.New(rule + " (a TCP service name can also contain hyphens)")
		case i == 0 || i == len(part)-1:
			return errors.New("no part may start or end with a hyphen")
		}
	}
	return nil
}
