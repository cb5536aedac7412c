package core

import (
	"github.com/g2g-net/g2g/node/internal/access"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/pki"
)

// A RevocationRequest asks to evict or reinstate a peer or token. See EvictRequest in admin.proto.
type RevocationRequest struct {
	gossip.RevocationRequest
	DryRun bool     // return the plan without carrying it out
	Signed [][]byte // records that the founder key has signed, to be applied as they are

	SignedGrants [][]byte // the same for the grants of the plan
}

// A RolesRequest asks to replace the roles of a peer or token. See SetRolesRequest in admin.proto.
type RolesRequest struct {
	access.RoleRequest
	DryRun bool     // return the plan without carrying it out
	Signed [][]byte // grants that the founder key has signed, to be applied as they are
}

// RevocationResult is the result of a [RevocationRequest]. If the founder key is to sign, the plan has not been
// carried out.
type RevocationResult struct {
	access.Plan
	Network pki.NetworkID
}

// Admissions is a list of members that may be absent. See lookup.Admissions for Gap and Incomplete.
type Admissions struct {
	Grants     map[pki.ID][]access.Grant // about each member
	Members    []access.Member
	Gap        string
	Incomplete []string
}
