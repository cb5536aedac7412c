package tui

import (
	"fmt"
	"math"
	"strings"
)

// A word is text in one style.
type word struct {
	s    style
	text string
}

// A phrase is the answer to one question, in ever fewer words. The last ones always fit.
type phrase []saying

// A saying is one way to say it. What has the lowest rank gets room first.
type saying struct {
	rank  int
	words []word
}

func say(rank int, words ...word) saying { return saying{rank, words} }

func wordsWidth(words []word) int {
	n := 0
	for _, w := range words {
		n += width(w.text)
	}
	return n
}

func (a area) words(x, y int, words []word) int {
	for _, w := range words {
		x = a.put(x, y, w.s, w.text)
	}
	return x
}

// verdict answers the five questions of an operator in one line: who is late or dead and why, who is far, in which order would a
// query go, do the data agree, whose certificate ends next.
func verdict(a area, s *scene) {
	a = a.at(1, 0, a.w-1, 1)
	switch {
	case s.pic == nil:
	case s.outside() != "":
		a.put(0, 0, bold|bad, fit(s.outside(), a.w))
	default:
		answer(a, stateVerdict(s), farVerdict(s), orderVerdict(s), dataVerdict(s), endVerdict(s))
	}
}

// outside says why the node is in no network; empty if it is in one.
func (s *scene) outside() string {
	if why := s.pic.GetSelf().GetEvicted(); why != "" {
		return "⊘ this node was evicted: " + why
	}
	if s.pic.GetSelf().GetNetwork() == "" && len(s.pic.GetPeers()) == 0 {
		return "this node has not joined a network; run g2g join TOKEN"
	}
	return ""
}

// answer says in one line as much of some phrases as there is room for.
func answer(a area, phrases ...phrase) {
	between := " │ "
	chosen, fits := fitPhrases(phrases, a.w, width(between))
	if !fits {
		between = "│"
		chosen, _ = fitPhrases(phrases, a.w, width(between))
	}
	x := 0
	for i, words := range chosen {
		if i > 0 {
			x = a.put(x, 0, faint, between)
		}
		x = a.words(x, 0, words)
	}
}

// fitPhrases begins with the shortest sayings and takes longer ones by rank, as long as all fit.
func fitPhrases(phrases []phrase, room, between int) (chosen [][]word, fits bool) {
	at := make([]int, len(phrases))
	room -= between * (len(phrases) - 1)
	for i, p := range phrases {
		at[i] = len(p) - 1
		room -= wordsWidth(p[at[i]].words)
	}
	fits = room >= 0
	for {
		next, rank := -1, math.MaxInt
		for i, p := range phrases {
			if at[i] > 0 && p[at[i]-1].rank < rank && wordsWidth(p[at[i]-1].words)-wordsWidth(p[at[i]].words) <= room {
				next, rank = i, p[at[i]-1].rank
			}
		}
		if next < 0 {
			break
		}
		room -= wordsWidth(phrases[next][at[next]-1].words) - wordsWidth(phrases[next][at[next]].words)
		at[next]--
	}
	for i, p := range phrases {
		chosen = append(chosen, p[at[i]].words)
	}
	return chosen, fits
}

func stateVerdict(s *scene) phrase {
	alive := s.pic.alive
	if s.pic.GetSelf().GetIsolated() {
		return phrase{
			say(9, word{bold | bad, "◐ isolated: no peers reachable, none marked dead"}), say(1, word{bold | bad, "◐ isolated: no peers reachable"}),
			say(0, word{bold | bad, "◐ isolated"}),
		}
	}
	troubles := s.pic.troubles()
	if len(troubles) == 0 {
		all := fmt.Sprintf("● %d alive", alive)
		return phrase{say(9, word{bold | good, all}, word{plain, ", none late or dead"}), say(5, word{bold | good, all}, word{plain, ", none late"}), say(0, word{bold | good, all})}
	}
	var out phrase
	ranks := [wordings]int{8, 2, 1, 0}
	if explains(s.pic.lost) { // its shortest words say enough
		ranks = [wordings]int{8, 5, 4, 0}
	}
	for i, rank := range ranks {
		var words []word
		for k, t := range troubles[:min(len(troubles), 3)] {
			if k > 0 {
				words = append(words, word{plain, " "})
			}
			words = append(words, word{bold | t.s, t.texts[i]})
		}
		if counted := [wordings]int{9, 6}[i]; counted > 0 && !s.pic.lost.Majority {
			out = append(out, say(counted, append(words[:len(words):len(words)], word{plain, fmt.Sprintf(", %d alive", alive)})...))
		}
		out = append(out, say(rank, words...))
	}
	return out
}

func farVerdict(s *scene) phrase {
	far := s.pic.far
	if far == nil {
		return phrase{say(3, word{dim, "no RTT yet"}), say(0, word{dim, "far -"})}
	}
	ms := latency(far.GetLatencyMs())
	if far.GetGroup() == "" || len(s.pic.groups) == 0 {
		return phrase{say(4, word{plain, "far "}, word{bold, fit(name(far), 16) + " " + ms}), say(0, word{plain, "far "}, word{bold, ms})}
	}
	return phrase{
		say(10, word{plain, "far "}, word{bold, far.GetGroup() + " " + fit(name(far), 16) + " " + ms}), say(4, word{plain, "far "}, word{bold, far.GetGroup() + " " + ms}),
		say(0, word{plain, "far "}, word{bold, far.GetGroup()}),
	}
}

func orderVerdict(s *scene) phrase {
	order := s.pic.GetSelf().GetOrder()
	if len(order) == 0 {
		return phrase{say(3, word{dim, "no peers to query"}), say(0, word{dim, "query -"})}
	}
	first := fit(s.pic.named(order[0].GetId()), 16)
	letters := s.pic.sweep()
	if len(letters) == 0 {
		return phrase{say(3, word{plain, "query "}, word{bold, first + " first"}), say(0, word{bold, fit(first, 8)})}
	}
	if len(letters) > 8 {
		letters = append(letters[:8:8], "…")
	}
	sweep := word{bold, strings.Join(letters, "›")}
	return phrase{
		say(11, word{plain, "query "}, sweep, word{plain, ", " + first + " first"}), say(6, word{plain, "query "}, sweep), say(3, sweep),
		say(0, word{bold, strings.Join(letters, "")}),
	}
}

func dataVerdict(s *scene) phrase {
	mean := meanDistance(s.pic.Snapshot)
	if math.IsNaN(mean) {
		return phrase{say(8, word{dim, "no data to compare"}), say(0, word{dim, "data -"})}
	}
	v := s.agreement(mean)
	st := v.s
	if st != plain {
		st |= bold
	}
	value := distance(mean)
	brief, rank := phrase{say(0, word{st, v.word + " " + value + v.arrow}), say(0, word{st, "data " + value + v.arrow})}, 4
	if v.arrow == "=" {
		brief, rank = phrase{say(3, word{st, "data in sync"}), say(0, word{st, "in sync"})}, 7
	}
	if lost := s.pic.lost; lost.Majority { // what the others have now is not known
		with := lost.Known - len(lost.Peers)
		value += fmt.Sprintf(" (%d of %d)", with, lost.Known)
		brief = phrase{say(0, word{st, fmt.Sprintf("%s (%d/%d)", v.word, with, lost.Known)})}
	}
	return append(phrase{
		say(12, word{plain, "data "}, word{st, v.word + " " + value + ", " + v.way}),
		say(rank, word{plain, "data "}, word{st, v.word + " " + value + " " + v.arrow}),
	}, brief...)
}

func endVerdict(s *scene) phrase {
	end := s.pic.end
	if !end.ok {
		return phrase{say(8, word{dim, "cert expiry unknown"}), say(0, word{dim, "cert -"})}
	}
	st := bold | end.s
	in := " in "
	if end.left <= 0 || end.s != plain {
		in = " "
	}
	who := fit(end.name, 16)
	return phrase{
		say(8, word{plain, "next cert "}, word{st, who + in + end.text()}), say(2, word{plain, "cert "}, word{st, who + " " + end.text()}),
		say(0, word{plain, "cert "}, word{st, end.text()}),
	}
}
