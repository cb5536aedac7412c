package api

import (
	"cmp"
	"context"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/naming"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// The states of an AdmissionView or OriginView whose node is a member.
const (
	StateRunning = "running"
	StateAbsent  = "absent"
)

// OriginView describes a node that loaded some of the stored samples.
type OriginView struct {
	ID      string `json:"id"`    // empty for the samples whose origin is unknown
	Name    string `json:"name"`  // empty if not known
	State   string `json:"state"` // as in AdmissionView; empty if not known
	Samples int    `json:"samples"`
}

// Label returns the origin's name, or its short ID if the name is not known.
func (v OriginView) Label() string { return cmp.Or(v.Name, cli.ShortID(v.ID), "(unknown)") }

// IsMember reports whether the origin is known to be neither evicted nor expired.
func (v OriginView) IsMember() bool { return v.State == StateRunning || v.State == StateAbsent }

// OriginList holds the origins of a node's samples.
type OriginList struct {
	Origins []OriginView
	Members []OriginView // all known members, with or without samples
	Gap     string       // why not all members could be asked, so that names and states may be wrong
}

// Unknown returns the samples whose origin is unknown.
func (l OriginList) Unknown() OriginView {
	if found := cli.Matching(l.Origins, func(o OriginView) bool { return o.ID == "" }); len(found) > 0 {
		return found[0]
	}
	return OriginView{}
}

// Origins lists the origins of the node's samples.
func (c *Client) Origins(ctx context.Context) (OriginList, error) {
	var origins, members []OriginView
	index := map[string]int{}
	err := each(ctx, c.RPC.DataOrigins, &adminpb.DataOriginsRequest{}, func(o *adminpb.DataOrigin) error {
		index[o.GetId()] = len(origins)
		origins = append(origins, OriginView{ID: o.GetId(), Samples: int(o.GetCount())})
		return nil
	})
	if err != nil {
		return OriginList{}, err
	}
	list, err := c.Admissions(ctx, "")
	for _, m := range list.Members {
		member := OriginView{ID: m.ID, Name: m.Name, State: m.State}
		if i, ok := index[m.ID]; ok {
			member.Samples = origins[i].Samples
			origins[i] = member
		}
		members = append(members, member)
	}
	return OriginList{origins, members, list.Gap}, err
}

// PurgeTarget finds the node that text names. Of several nodes with that name, such as a replaced
// machine and its replacement, it selects the only former member that has samples here.
func (c *Client) PurgeTarget(ctx context.Context, list OriginList, text string) (OriginView, error) {
	text = naming.FoldName(text)
	named := func(o OriginView) bool { return o.ID != "" && text != "" && (o.Name == text || beginsWith(o.ID, text)) }
	if found := cli.Matching(list.Origins, func(o OriginView) bool { return named(o) && !o.IsMember() }); len(found) == 1 {
		return found[0], nil
	}
	switch found := cli.Matching(list.Members, named); len(found) {
	case 0: // search the network below
	case 1:
		return found[0], nil
	default:
		peers := make([]AdmissionView, len(found))
		for i, o := range found {
			peers[i] = AdmissionView{ID: o.ID, Name: o.Name, State: o.State}
		}
		return OriginView{}, ambiguousMember(peers, text)
	}
	// As for a reinstatement, the node may be evicted, and an incomplete search will do.
	peer, err := c.Member(ctx, text, ToReinstate)
	return OriginView{ID: peer.ID}, err
}

// Purge deletes the samples of an origin, or those whose origin is unknown if its ID is empty. It returns how many
// the node has removed. Unless founder is nil, that key authorizes the purge.
func (c *Client) Purge(ctx context.Context, origin string, founder *pki.Identity) (removed int, err error) {
	request := &adminpb.PurgeDataRequest{Origin: origin, Unknown: origin == ""}
	if founder != nil {
		if request.FounderSignature, err = c.signPurge(ctx, origin, founder); err != nil {
			return 0, err
		}
	}
	reply, err := c.RPC.PurgeData(ctx, request)
	return int(reply.GetRemoved()), err
}

func (c *Client) signPurge(ctx context.Context, origin string, founder *pki.Identity) ([]byte, error) {
	p, err := c.Snapshot(ctx)
	if err != nil {
		return nil, err
	}
	network, err := pki.ParseNetworkID(p.Self.Status.Network)
	if err != nil {
		return nil, err
	}
	node, err := pki.ParseID(p.Self.Status.ID)
	if err != nil {
		return nil, err
	}

	var originID pki.ID // zero for an unknown origin
	if origin != "" {
		if originID, err = pki.ParseID(origin); err != nil {
			return nil, err
		}
	}
	return pki.SignPurge(founder, network, node, originID)
}
