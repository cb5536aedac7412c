package pki

import (
	"errors"
	"fmt"
	"strings"
)

// MaxServiceName is the maximum length of a fully qualified gRPC service name.
const MaxServiceName = 128

// CheckServiceName returns an error unless name is a fully qualified gRPC service name that a node
// may advertise. As in protobuf, a name consists of dot-separated identifiers that contain only
// letters, digits and underscores and do not start with a digit. Names in the protobuf package g2g
// and its subpackages are reserved.
func CheckServiceName(name string) error {
	if name == "" || len(name) > MaxServiceName {
		return fmt.Errorf("service name has %d characters, must have 1 to %d", len(name), MaxServiceName)
	}
	parts := strings.Split(name, ".")
	if parts[0] == "g2g" {
		return fmt.Errorf("service name %q: the packages g2g and g2g.* are reserved", name)
	}
	for _, part := range parts {
		if err := checkIdentifier(part); err != nil {
			return fmt.Errorf("service name %q: %w", name, err)
		}
	}
	return nil
}

func checkIdentifier(part string) error {
	if part == "" {
		return errors.New("must not have leading, trailing or consecutive dots")
	}
	for i, c := range []byte(part) {
		letter := c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c == '_'
		if !letter && (i == 0 || c < '0' || c > '9') {
			return errors.New("each part must contain only letters, digits and underscores, and must not start with a digit")
		}
	}
	return nil
}
