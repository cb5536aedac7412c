package tui

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/proto/health"
)

// A word is text in one style.
type word struct {
	style style
	text  string
}

// A phrase lists the variants of one statement, from longest to shortest. The last must always fit.
type phrase []variant

// A variant is one wording of a phrase. Those with lower ranks get space first.
type variant struct {
	rank  int
	words []word
}

// say returns a variant of a phrase. Variants with lower ranks get space first.
func say(rank int, words ...word) variant { return variant{rank, words} }

func wordsWidth(words []word) int {
	n := 0
	for _, w := range words {
		n += width(w.text)
	}
	return n
}

// words writes words at x, y, and returns the column after them.
func (a area) words(x, y int, words []word) int {
	for _, w := range words {
		x = a.put(x, y, w.style, w.text)
	}
	return x
}

// drawSummary draws the summary line: the health of peers, services, relays, tokens, data and certificates.
func drawSummary(a area, s *scene) {
	a = a.at(1, 0, a.w-1, 1)
	switch {
	case s.snap == nil:
	case s.nonMemberReason() != "":
		a.put(0, 0, bold|bad, fit(s.nonMemberReason(), a.w))
	default:
		drawPhrases(a, healthVerdicts(s, dataVerdict(s), expiryVerdict(s))...)
	}
}

// healthVerdicts returns the phrases of the summary line: the problems, followed by the extra phrases.
// Without any problem or alert, the line starts by saying that all peers are alive. Otherwise the extra
// phrases are subdued, so that the line does not look healthy.
func healthVerdicts(s *scene, extra ...phrase) []phrase {
	verdicts := slices.DeleteFunc([]phrase{peersVerdict(s), waitingVerdict(s), serviceVerdict(s), relayVerdict(s), tokenVerdict(s)}, func(p phrase) bool { return p == nil })
	long, brief := health.Count(s.snap.alive, "peer")+" alive", fmt.Sprintf("%d alive", s.snap.alive)
	if len(verdicts)+len(s.snap.alerts) == 0 {
		all := word{bold | good, "● " + long}
		return append([]phrase{{say(9, all, word{plain, ", " + missingClients(s)}), say(5, all), say(0, word{all.style, "● " + brief})}}, extra...)
	}
	if peersVerdict(s) == nil {
		extra = slices.Insert(extra, 0, phrase{say(5, word{plain, long}), say(0, word{plain, brief})})
	}
	for _, p := range extra {
		verdicts = append(verdicts, p.subdued())
	}
	return verdicts
}

// missingClients counts the clients that are late or dead. They are not problems, because clients come and go.
func missingClients(s *scene) string {
	var clauses []string
	for _, state := range []string{"late", "dead"} {
		n := 0
		for _, peer := range s.snap.GetPeers() {
			if peer.GetMode() == "client" && peer.GetState() == state {
				n++
			}
		}
		if n > 0 {
			clauses = append(clauses, health.Count(n, "client")+" "+state)
		}
	}
	return cmp.Or(strings.Join(clauses, ", "), "none late or dead")
}

// subdued adapts a phrase for a line that reports a problem. Unless the phrase is a warning itself, it
// loses its color and gains an empty variant, so that it disappears if the problem needs the space.
func (p phrase) subdued() phrase {
	for _, v := range p {
		for i, w := range v.words {
			if w.style&colorMask > good {
				return p
			}
			v.words[i].style = plain
		}
	}
	if len(p) > 0 {
		p[len(p)-1].rank = 5
	}
	return append(p, variant{})
}

// nonMemberReason explains why the node is in no network, or returns "" if it is in one.
func (s *scene) nonMemberReason() string {
	if why := s.snap.GetSelf().GetEvicted(); why != "" {
		return "⊘ this node was evicted: " + why
	}
	if s.snap.GetSelf().GetNetwork() == "" && len(s.snap.GetPeers()) == 0 {
		return "this node has not joined a network; run g2g join TOKEN"
	}
	return ""
}

// drawPhrases draws phrases on one line. It starts with their shortest variants, and picks longer
// ones by rank as long as all fit. It skips nil phrases.
func drawPhrases(a area, phrases ...phrase) {
	phrases = slices.DeleteFunc(phrases, func(p phrase) bool { return p == nil })

	// line joins the current variant of each phrase, which is the last of those that remain.
	line := func() (words []word) {
		for _, p := range phrases {
			shortest := p[len(p)-1].words
			if len(words) > 0 && len(shortest) > 0 {
				words = append(words, word{faint, " │ "})
			}
			words = append(words, shortest...)
		}
		return words
	}

	for {
		// Among the phrases whose next longer variant fits, find the one where that variant has the lowest rank.
		next, rank := -1, math.MaxInt
		for i, p := range phrases {
			if len(p) == 1 || p[len(p)-2].rank >= rank {
				continue
			}
			phrases[i] = p[:len(p)-1] // tries the next longer variant, since line reads the last one
			if wordsWidth(line()) <= a.w {
				next, rank = i, p[len(p)-2].rank
			}
			phrases[i] = p
		}

		if next < 0 {
			a.words(0, 0, line())
			return
		}
		phrases[next] = phrases[next][:len(phrases[next])-1]
	}
}

// peersVerdict names the peers that have failed. It returns nil if none has.
func peersVerdict(s *scene) phrase {
	alive := s.snap.alive
	if s.snap.GetSelf().GetIsolated() {
		return phrase{
			say(9, word{bold | bad, "◐ isolated: no peers reachable, none marked dead"}), say(1, word{bold | bad, "◐ isolated: no peers reachable"}),
			say(0, word{bold | bad, "◐ isolated"}),
		}
	}

	problems := s.snap.problems()
	if len(problems) == 0 {
		return nil
	}

	var out phrase
	ranks := [wordings]int{8, 2, 1, 0}
	if hasSingleCause(s.snap.lost) { // its shortest texts are clear enough
		ranks = [wordings]int{8, 5, 4, 0}
	}

	for i, rank := range ranks {
		var words []word
		for k, t := range problems[:min(len(problems), 3)] {
			if k > 0 {
				words = append(words, word{plain, " "})
			}
			words = append(words, word{bold | t.style, t.texts[i]})
		}

		// The two longest wordings also have a variant that counts the alive peers, unless a majority is lost.
		if countedRank := [wordings]int{9, 6}[i]; countedRank > 0 && !s.snap.lost.Majority {
			out = append(out, say(countedRank, append(words[:len(words):len(words)], word{plain, fmt.Sprintf(", %d alive", alive)})...))
		}
		out = append(out, say(rank, words...))
	}
	return out
}

// waitingVerdict counts the sessions that have no path, and names the peer that they have waited for longest. It returns
// nil if there are none.
func waitingVerdict(s *scene) phrase {
	waiting := s.snap.GetSelf().GetWaitingSessions()
	if len(waiting) == 0 {
		return nil
	}

	sessions := 0
	peers := map[string]bool{}
	for _, w := range waiting {
		sessions += int(w.GetSessions())
		peers[w.GetPeer()] = true
	}

	longest := waiting[0]
	who := fit(cmp.Or(longest.GetName(), s.snap.named(longest.GetPeer())), 16) + andMore(len(peers)-1)
	silent := seconds(health.Millis(longest.GetSilentMs()))
	full := health.Count(sessions, "session") + " waiting " + silent + " for " + who
	return phrase{
		say(7, word{bold | warn, full + ", " + seconds(health.Millis(longest.GetLeftMs())) + " left"}),
		say(2, word{bold | warn, full}),
		say(1, word{bold | warn, fmt.Sprintf("%d waiting %s for %s", sessions, silent, who)}),
		say(0, word{bold | warn, fmt.Sprintf("%d waiting", sessions)}),
	}
}

// farVerdict names the latency group of the farthest reachable peer, or the peer itself if it has no group.
func farVerdict(s *scene) phrase {
	far := s.snap.highest(currentLatency)
	if far == nil {
		return phrase{say(0, word{dim, "no RTT yet"})}
	}
	who := fit(name(far), 16)
	if far.GetGroup() != "" && len(s.snap.groups) > 0 {
		who = "group " + far.GetGroup()
	}
	label := word{plain, "farthest "}
	return phrase{say(4, label, word{bold, who + " " + latency(far.GetLatencyMs())}), say(0, label, word{bold, who})}
}

// orderVerdict names the peer that is queried first.
func orderVerdict(s *scene) phrase {
	order := s.snap.GetSelf().GetOrder()
	if len(order) == 0 {
		return phrase{say(0, word{dim, "no peers to query"})}
	}
	first := word{bold, fit(s.snap.named(order[0].GetId()), 16)}
	return phrase{say(3, first, word{plain, " queried first"}), say(0, first, word{plain, " first"})}
}

// expiryVerdict names the first to expire of the certificates whose renewal is overdue. It returns nil if there is none,
// because renewal is automatic.
func expiryVerdict(s *scene) phrase {
	i := slices.IndexFunc(s.snap.expiries, func(e certExpiry) bool { return e.style != plain })
	if i < 0 {
		return nil
	}

	expiry := s.snap.expiries[i]
	st := bold | expiry.style
	named := word{st, fit(expiry.name, 16) + " " + expiry.text()}
	return phrase{
		say(10, word{plain, "cert renewal overdue: "}, named),
		say(2, word{plain, "cert "}, named),
		say(0, word{plain, "cert "}, word{st, expiry.text()}),
	}
}
