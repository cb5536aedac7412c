package tui

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

// tokensInterval is how often the dashboard reads the node's tokens, which snapshots do not include.
const tokensInterval = 3 * time.Second

// tokensMsg is a new list of tokens, or the reason why it could not be read.
type tokensMsg struct {
	list *adminpb.TokensResponse
	err  error
}

func fetchTokens(ctx context.Context, node adminpb.AdminClient) tokensMsg {
	ctx, cancel := context.WithTimeout(ctx, 3*requestTimeout)
	defer cancel()
	list, err := node.Tokens(ctx, &adminpb.TokensRequest{})
	return tokensMsg{list, err}
}

// same reports whether msg has the same tokens as an earlier message.
func (msg tokensMsg) same(earlier tokensMsg) bool {
	return msg.list != nil && earlier.list != nil && proto.Equal(msg.list, earlier.list)
}

// pollTokens sends the tokens, and each change to them, until ctx is done.
func pollTokens(ctx context.Context, node adminpb.AdminClient, to chan<- tokensMsg) {
	ticker := time.NewTicker(tokensInterval)
	defer ticker.Stop()
	var last tokensMsg
	for {
		if msg := fetchTokens(ctx, node); !msg.same(last) {
			select {
			case to <- msg:
				last = msg
			case <-ctx.Done():
				return
			}
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
	}
}

// nodeTime returns the time of the snapshot on the node's clock.
func (s *scene) nodeTime() time.Time { return time.UnixMilli(s.snap.GetTimeMs()) }

// timeLeft returns the time from the snapshot to a moment in Unix seconds.
func (s *scene) timeLeft(unix int64) time.Duration {
	return health.Millis(secondsToMillis(unix) - s.snap.GetTimeMs())
}

// shownTokens returns the tokens, or nil while the screen is rewound, because they have no history.
func (s *scene) shownTokens() *adminpb.TokensResponse {
	if s.ui.rewound > 0 {
		return nil
	}
	return s.tokens.list
}

func (s *scene) expiringTokens() []*adminpb.Nomination {
	return health.ExpiringTokens(s.shownTokens().GetNominations(), s.nodeTime())
}

// tokenVerdict names a standing token that needs a replacement. It returns nil if there is none.
func tokenVerdict(s *scene) phrase {
	expiring := s.expiringTokens()
	if len(expiring) == 0 {
		return nil
	}
	t := slices.MinFunc(expiring, func(a, b *adminpb.Nomination) int { return cmp.Compare(a.GetNotAfter(), b.GetNotAfter()) })
	when := "expired"
	if left := s.timeLeft(t.GetNotAfter()); left > 0 {
		when = "expires in " + seconds(left)
	}
	label := fit(cmp.Or(t.GetLabel(), t.GetTokenId()), 16)
	return phrase{
		say(7, word{bold | warn, "▲ join token " + label + " " + when + andMore(len(expiring)-1)}),
		say(1, word{bold | warn, "▲ join token " + when}),
		say(0, word{bold | warn, "▲ token expiry"}),
	}
}

var tokenHeader = []string{"TOKEN", "STATE", "MODE", "USED", "EXPIRES", "ISSUER", "LABEL"}

// tokenRows lists the expiring tokens first, then the usable ones, then the rest.
func (s *scene) tokenRows() (rows []listRow) {
	if s.snap == nil {
		return nil
	}
	now, expiring := s.nodeTime(), s.expiringTokens()
	tokens := slices.Clone(s.shownTokens().GetNominations())
	slices.SortStableFunc(tokens, func(a, b *adminpb.Nomination) int {
		return cmp.Or(
			compareBool(slices.Contains(expiring, b), slices.Contains(expiring, a)),
			compareBool(health.StateOfToken(b, now).Usable(), health.StateOfToken(a, now).Usable()),
			cmp.Compare(b.GetNotAfter(), a.GetNotAfter()), cmp.Compare(a.GetTokenId(), b.GetTokenId()))
	})
	for _, t := range tokens {
		rows = append(rows, s.tokenRow(t, slices.Contains(expiring, t)))
	}
	return search(rows, s.ui.search)
}

// tokenRow returns a token's row, with the cells of tokenHeader. A token that is not usable is dimmed.
func (s *scene) tokenRow(t *adminpb.Nomination, expiring bool) listRow {
	state := health.StateOfToken(t, s.nodeTime())
	st := dim
	expires := word{dim, "-"}
	if state.Usable() {
		st, expires = plain, word{plain, "in " + seconds(s.timeLeft(t.GetNotAfter()))}
	}
	if expiring {
		st, expires = bold|warn, word{bold | warn, expires.text + "!"}
	}
	used := fmt.Sprintf("%d/%d", t.GetUsed(), t.GetUses())
	if t.GetStanding() {
		used = fmt.Sprint(t.GetUsed())
	}
	return listRow{t.GetTokenId(), t.GetRoles(), []word{
		{st, t.GetTokenId()}, {st, string(state)}, {st, t.GetMode()}, {st, used}, expires,
		{st, cmp.Or(t.GetNominatorName(), short(t.GetNominator()))}, {st, orDash(t.GetLabel())},
	}}
}

// selectedToken returns the token under the cursor of the tokens view, or nil.
func (s *scene) selectedToken() *adminpb.Nomination {
	// Moving by 0 rows gives the selected row, or the first one if the selected token is not listed.
	id := moveRow(s.tokenRows(), s.ui.token, 0)
	for _, t := range s.shownTokens().GetNominations() {
		if id != "" && t.GetTokenId() == id {
			return t
		}
	}
	return nil
}

// drawTokens lists the tokens, with the details of the selected one below.
func drawTokens(a area, s *scene) {
	rows := s.tokenRows()
	cursor := rowIndex(rows, s.ui.token)
	list, rest := listPanels(a, s, "Tokens", len(rows), cursor, a.h*3/5)

	header := tokenHeader
	if slices.ContainsFunc(s.shownTokens().GetNominations(), func(t *adminpb.Nomination) bool { return len(t.GetRoles()) > 0 }) {
		header = addRolesColumn(header, rows)
	}
	drawList(list, header, rows, cursor)

	switch t := s.selectedToken(); {
	case t != nil:
		in := panel(rest, s.framed(), "Token "+t.GetTokenId(), nil)
		drawFields(in, append(s.tokenFields(t), s.snap.ownRoles()...))
	case s.link.on != nil:
		list.put(margin, 1, dim, "only the local node shows tokens; press @ to return to it")
	case s.ui.rewound > 0:
		list.put(margin, 1, dim, "tokens have no history; press space to resume")
	case s.tokens.err != nil:
		list.put(margin, 1, bad, fit("cannot list the tokens: "+errorText(s.tokens.err), list.w-margin))
	case s.tokens.list == nil && s.link.replay:
		list.put(margin, 1, dim, "this recording has no tokens")
	case s.tokens.list == nil:
		list.put(margin, 1, dim, "waiting for the node …")
	case s.ui.search != "":
		list.put(margin, 1, dim, "no tokens match the filter")
	default:
		list.put(margin, 1, dim, "no tokens; issue one with g2g nominate")
	}
}

// tokenFields returns the details of a token.
func (s *scene) tokenFields(t *adminpb.Nomination) (fields []field) {
	add := func(label string, st style, text string) { fields = append(fields, textField(label, st, text)) }
	formatTime := func(unix int64) string { return s.clock(secondsToMillis(unix), "2006-01-02 15:04") }

	if slices.Contains(s.expiringTokens(), t) {
		add("warning", bold|warn, "replace this token: run g2g nominate --standing with the same label, and give the new token to its members")
	}
	if t.GetRevokedAt() != 0 {
		add("revoked", plain, formatTime(t.GetRevokedAt()))
	}

	expiry := formatTime(t.GetNotAfter())
	if t.GetEnds() != 0 {
		expiry += "; memberships last until " + formatTime(t.GetEnds())
	}
	add("expiry", plain, expiry)

	if t.GetFor() != "" {
		add("only for", plain, t.GetFor())
	}
	if len(t.GetRoles()) > 0 {
		add("roles", plain, roleList(t.GetRoles()))
	}
	if len(t.GetMayGrant()) > 0 {
		add("may grant", plain, roleList(t.GetMayGrant()))
	}
	add("members", plain, s.snap.tokenMembers(t))
	return fields
}

// tokenMembers names the nodes that joined with a token. A standing token has no list of them, so they
// are found by their admission chains.
func (p *snapshot) tokenMembers(t *adminpb.Nomination) string {
	var names []string
	for _, u := range t.GetUsers() {
		names = append(names, cmp.Or(u.GetName(), short(u.GetId())))
	}
	if !t.GetStanding() {
		return commaList(names)
	}
	admitted := func(chain []*adminpb.ChainLink) bool { return standingToken(chain) == t.GetTokenId() }
	if admitted(p.GetSelf().GetChain()) {
		names = append(names, p.GetSelf().GetName()+" (this node)")
	}
	for _, peer := range p.GetPeers() {
		if admitted(peer.GetChain()) && peer.GetState() != "evicted" {
			names = append(names, name(peer))
		}
	}
	if more := int(t.GetUsed()) - len(names); more > 0 {
		names = append(names, fmt.Sprintf("%d not in this node's view (see g2g peers --admitted)", more))
	}
	return commaList(names)
}
