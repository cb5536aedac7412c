package pki

import (
	"fmt"
	"slices"
	"strings"
)

const (
	// MaxRoles is the maximum number of roles in each list of a [Grant].
	MaxRoles = 16

	// AnyRole stands for every role in the list of those that a member may grant. It cannot be held. Without it, the
	// founder key could never undo narrowing a root.
	AnyRole = "*"
)

// Roles is an immutable, comparable set of role names. The zero value is empty.
type Roles struct {
	names string // sorted, and separated by commas
}

// NewRoles returns a set of at most [MaxRoles] names. Each is [AnyRole] or follows [CheckName].
func NewRoles(names ...string) (Roles, error) {
	for _, name := range names {
		if err := CheckName(name); err != nil && name != AnyRole {
			return Roles{}, fmt.Errorf("role %w", err)
		}
	}
	r := rolesOf(slices.Clone(names))
	return r, r.checkLength()
}

// rolesOf returns the set of the given names without validating them. It reorders names. A list that
// contains AnyRole is reduced to that one name.
func rolesOf(names []string) Roles {
	if slices.Contains(names, AnyRole) {
		return Roles{AnyRole}
	}
	slices.Sort(names)
	return Roles{strings.Join(slices.Compact(names), ",")}
}

func (r Roles) checkLength() error {
	if n := len(r.Names()); n > MaxRoles {
		return fmt.Errorf("too many roles: %d (maximum %d)", n, MaxRoles)
	}
	return nil
}

// Has reports whether the set contains a role.
func (r Roles) Has(role string) bool {
	for name := range strings.SplitSeq(r.names, ",") {
		if name == AnyRole {
			return true
		}
		if name == role && role != "" { // splitting an empty set yields one empty name
			return true
		}
	}
	return false
}

// IsZero reports whether the set is empty.
func (r Roles) IsZero() bool { return r.names == "" }

// Names returns the roles in sorted order.
func (r Roles) Names() []string {
	if r.IsZero() {
		return nil
	}
	return strings.Split(r.names, ",")
}

// String returns the roles in sorted order, separated by commas.
func (r Roles) String() string { return r.names }

// Union returns the roles that are in either set.
func (r Roles) Union(other Roles) Roles { return rolesOf(append(r.Names(), other.Names()...)) }

// Intersect returns the roles that are in both sets.
func (r Roles) Intersect(other Roles) Roles {
	if r.names == AnyRole { // Without cannot remove single roles from AnyRole
		return other
	}
	return r.Without(r.Without(other))
}

// Without returns the roles that are not in other. [AnyRole] remains unless other contains it too.
func (r Roles) Without(other Roles) Roles { return rolesOf(slices.DeleteFunc(r.Names(), other.Has)) }
