package api

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// MembershipChangeView is the effect of an eviction, a token revocation, a reinstatement or a change of roles.
type MembershipChangeView struct {
	ID      string   `json:"id"`   // of the peer; empty for a token
	Name    string   `json:"name"` // empty for a token
	TokenID string   `json:"token_id"`
	Below   []string `json:"below"` // the members that joined through the peer or with the token
	EffectView
}

// EffectView lists the members that a change affects.
type EffectView struct {
	Members     []AdmissionView `json:"members"` // cut short if the list exceeds the size limit
	MemberCount int             `json:"member_count"`
	Warnings    []string        `json:"warnings"`
	Unchanged   bool            `json:"unchanged"` // there was nothing to do
	DryRun      bool            `json:"dry_run"`
	Grants      []GrantView     `json:"grants,omitempty"` // those that the change signs
}

// Values of RevocationView.Status.
const (
	Void       = "void"
	superseded = "superseded"
)

// SignerEvicted is the RevocationView.WhyVoid of a record that has ended with its signer.
const SignerEvicted = "the signer has been evicted"

// RevocationView is a revocation record.
type RevocationView struct {
	ID          string     `json:"id"` // of the peer; empty for a token
	TokenID     string     `json:"token_id"`
	Name        string     `json:"name"`
	By          string     `json:"by"` // empty for the founder key
	ByName      string     `json:"by_name"`
	Reason      string     `json:"reason"`
	Time        *time.Time `json:"time"`
	Kept        uint32     `json:"kept"`    // number of exempted admission chains
	Status      string     `json:"status"`  // enforced or unverified
	Members     []string   `json:"members"` // the first names of those evicted with the target
	MemberCount int        `json:"member_count"`

	Out     bool   `json:"-"`
	WhyVoid string `json:"-"`
}

// Label returns the name of the record's target, or else its node ID or token ID.
func (r RevocationView) Label() string { return cmp.Or(r.Name, r.ID, r.TokenID) }

// Evicts reports whether the record is an eviction that is not known to have no effect.
func (r RevocationView) Evicts() bool { return r.Out && r.Status != Void && r.Status != superseded }

func membershipChangeOf(reply *adminpb.EvictResponse) MembershipChangeView {
	return MembershipChangeView{
		Name: reply.GetName(), TokenID: reply.GetTokenId(), Below: cli.NonNil(reply.GetBelow()),
		EffectView: EffectView{
			Members: viewsOf(reply.GetMembers(), admissionOf), MemberCount: int(reply.GetMemberCount()),
			Warnings: cli.NonNil(reply.GetWarnings()), Unchanged: reply.GetUnchanged(), Grants: grantViews(reply.GetGrants()),
		},
	}
}

// Preview returns what a request would do.
func (c *Client) Preview(ctx context.Context, req *adminpb.PreviewRequest) (MembershipChangeView, error) {
	reply, err := within(ctx, findTime, c.RPC.Preview, req)
	result := membershipChangeOf(reply)
	result.DryRun = true
	return result, err
}

// Evict revokes a peer or a token. If founder is not nil, the first call only returns payloads. That key then signs the
// records and the grants that the preview listed, and a second call delivers them.
func (c *Client) Evict(
	ctx context.Context, req *adminpb.EvictRequest, founder *pki.Identity, preview MembershipChangeView,
) (MembershipChangeView, error) {
	ctx, cancel := context.WithTimeout(ctx, findTime)
	defer cancel()

	req.Founder = founder != nil
	reply, err := c.RPC.Evict(ctx, req)
	if err != nil || founder == nil {
		return membershipChangeOf(reply), err
	}

	wanted := func(r pki.Revocation) bool {
		// The main record must evict the requested target, and exempt members only if that was requested.
		isPeer := req.GetToken() == "" && r.Node.String() == req.GetPeer()
		isToken := r.Token.String() == req.GetToken()
		keptAsRequested := len(r.Kept) == 0 || req.GetKeepOthers()
		return r.Out && (isPeer || isToken) && keptAsRequested
	}
	carried := func(r pki.Revocation, earlier RevocationView) bool {
		// With --keep-others, the evictions that the target had signed are signed again, so that they stay in effect.
		return r.Out && req.GetKeepOthers() && earlier.By == req.GetPeer()
	}

	signed := &adminpb.EvictRequest{Reinstate: req.GetReinstate()}
	carriedGrant := carriesOver(preview)
	signed.SignedGrants, err = signGrants(founder, reply, preview.Grants, func(g pki.Grant) bool { return req.GetKeepOthers() && carriedGrant(g) })
	if err != nil {
		return MembershipChangeView{}, err
	}

	if signed.Sealed, signed.MoreSealed, err = c.sign(ctx, founder, reply, wanted, carried); err == nil {
		_, err = c.RPC.Evict(ctx, signed)
	}
	return membershipChangeOf(reply), err
}

// Vouch reinstates a peer. If founder is not nil, that key signs the records.
func (c *Client) Vouch(ctx context.Context, peer string, founder *pki.Identity) (MembershipChangeView, error) {
	ctx, cancel := context.WithTimeout(ctx, findTime)
	defer cancel()

	// The main record either reinstates the peer, or is an eviction that exempts some members.
	wanted := func(r pki.Revocation) bool {
		if r.Out {
			return len(r.Kept) > 0
		}
		return r.Node.String() == peer
	}
	carried := func(r pki.Revocation, _ RevocationView) bool { return r.Out || r.Node.String() == peer }

	reply, err := c.RPC.Vouch(ctx, &adminpb.VouchRequest{Peer: peer, Founder: founder != nil})
	if err != nil || founder == nil || len(reply.GetPayload()) == 0 {
		return membershipChangeOf(reply), err
	}

	signed := &adminpb.VouchRequest{}
	if signed.Sealed, signed.MoreSealed, err = c.sign(ctx, founder, reply, wanted, carried); err == nil {
		_, err = c.RPC.Vouch(ctx, signed)
	}
	if err != nil {
		return MembershipChangeView{}, err
	}
	return membershipChangeOf(reply), nil
}

// sign signs the payloads in a response with the founder key, after checking that the node asks for no more than the
// operator did. The main payload must satisfy wanted. Each additional payload must either replace a listed eviction for
// which carried is true, or evict an ID that was evicted before and has joined again.
func (c *Client) sign(
	ctx context.Context, founder *pki.Identity, reply *adminpb.EvictResponse,
	wanted func(pki.Revocation) bool, carried func(r pki.Revocation, earlier RevocationView) bool,
) (target []byte, more [][]byte, err error) {
	network, err := pki.ParseNetworkID(reply.GetNetwork())
	if err != nil {
		return nil, nil, err
	}

	signIf := func(payload []byte, ok func(pki.Revocation) bool) ([]byte, error) {
		r, err := pki.ParseRevocation(payload)
		if err != nil {
			return nil, err
		}
		if !ok(r) {
			return nil, errors.New("refusing to sign: the node's revocation record does not match the request")
		}
		e, err := founder.Sign(pki.DomainRevocation, network, payload)
		return e.AppendBinary(nil), err
	}

	listed, err := c.Revocations(ctx)
	if err != nil {
		return nil, nil, err
	}

	for _, payload := range reply.GetMorePayloads() {
		signed, err := signIf(payload, func(r pki.Revocation) bool {
			replacesListed := slices.ContainsFunc(listed, func(v RevocationView) bool {
				sameSubject := v.ID == r.Node.String() || v.TokenID == r.Token.String()
				return v.Out && sameSubject && carried(r, v)
			})
			if replacesListed {
				return true
			}
			return r.Out && r.Token.IsZero() && c.hasRejoined(ctx, r.Node)
		})
		if err != nil {
			return nil, nil, err
		}
		more = append(more, signed)
	}

	target, err = signIf(reply.GetPayload(), wanted)
	return target, more, err
}

// hasRejoined reports whether an ID was evicted and has joined again.
func (c *Client) hasRejoined(ctx context.Context, id pki.ID) bool {
	list, _ := c.Admissions(ctx, id.String())
	return len(list.Members) == 1 && list.Members[0].Evicted != nil
}

// Revocations lists the revocation records, newest first.
func (c *Client) Revocations(ctx context.Context) ([]RevocationView, error) {
	list, err := c.revocations(ctx, false)
	return list.Records, err
}

// RevocationList holds the revocation records and the limits of their statuses.
type RevocationList struct {
	Records []RevocationView
	Gap     string // why not every record could be checked with all members

	// Warnings are those of g2g doctor about revocation records, each with its advice.
	Warnings []string
}

// VerifiedRevocations is like Revocations, but has the node ask the other members for the admission
// chains that determine each status.
func (c *Client) VerifiedRevocations(ctx context.Context) (RevocationList, error) {
	return c.revocations(ctx, true)
}

func (c *Client) revocations(ctx context.Context, verify bool) (RevocationList, error) {
	reply, err := within(ctx, CallTimeout, c.RPC.Rulings, &adminpb.RulingsRequest{Verify: verify})
	views := make([]RevocationView, 0, len(reply.GetRulings()))
	for _, r := range reply.GetRulings() {
		views = append(views, RevocationView{
			ID: r.GetPeer(), TokenID: r.GetTokenId(), Name: r.GetName(), By: r.GetBy(), ByName: r.GetByName(), Reason: r.GetReason(),
			Time: atMilli(r.GetTimeMs()), Kept: r.GetKept(), Out: r.GetOut(), Status: r.GetStatus(), WhyVoid: r.GetWhyVoid(),
			Members: cli.NonNil(r.GetMembers()), MemberCount: int(r.GetMemberCount()),
		})
	}
	list := RevocationList{Records: views, Gap: reply.GetGap()}
	for _, w := range reply.GetLimitWarnings() {
		if w.GetCheck() == "rulings" {
			list.Warnings = append(list.Warnings, w.GetMessage()+"; "+w.GetAdvice())
		}
	}
	return list, err
}

// Undone lists what commands save in g2g.toml and a reload has taken back, as happens when a template overwrites the file.
type Undone struct {
	Drains []string // the services that accept calls again
	Tags   []string // as KEY=VALUE
}

// UndoneBy returns what the changes of a reload have undone. A command that has edited the file passes its previous
// settings as edited. Whatever they still had, the command has removed on purpose.
func UndoneBy(changes []ChangeView, edited config.Config) (u Undone) {
	for _, c := range changes {
		switch {
		case c.Status != ChangeApplied:
		case c.Key == string(config.Route):
			u.Drains = cli.Matching(endedDrains(c), func(service string) bool { return !drains(edited, service) })
		case c.Key == "tags" && c.Old != "":
			known := slices.Concat(strings.Split(c.New, ","), edited.Tags)
			u.Tags = cli.Matching(strings.Split(c.Old, ","), func(tag string) bool { return !slices.Contains(known, tag) })
		}
	}
	return u
}

// endedDrains returns the services that a change of the routes puts back into service.
func endedDrains(c ChangeView) (services []string) {
	// ReportReload warns of rules that cannot be parsed.
	var before, after config.Config
	_ = before.SetTables(c.Key, c.Old)
	_ = after.SetTables(c.Key, c.New)

	for _, route := range after.Routes {
		if !route.Drain && drains(before, route.Service) {
			services = append(services, route.Service)
		}
	}
	return services
}

func drains(c config.Config, service string) bool {
	return slices.ContainsFunc(c.Routes, func(p config.Rule) bool { return p.Service == service && p.Drain })
}

// Warn prints what was undone, with the commands that restore it.
func (u Undone) Warn(a *cli.App) {
	if len(u.Drains) > 0 {
		a.Warn("the reload ended the drain of %s, which %s no longer has; to refuse calls again, run g2g route drain %s",
			cli.ListFirst(u.Drains), config.FileName, strings.Join(u.Drains, " "))
	}
	if len(u.Tags) > 0 {
		a.Warn("the reload dropped saved tags that %s no longer has; to restore them, run g2g tags set --save %s",
			config.FileName, strings.Join(cli.Map(u.Tags, cli.ShellWord), " "))
	}
}
