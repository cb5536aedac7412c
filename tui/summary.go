package tui

import (
	"fmt"
	"math"
	"slices"
)

// A word is text in one style.
type word struct {
	s    style
	text string
}

// A phrase lists the variants of one statement, from longest to shortest. The last must always fit.
type phrase []variant

// A variant is one wording of a phrase. Those with lower ranks get space first.
type variant struct {
	rank  int
	words []word
}

func say(rank int, words ...word) variant { return variant{rank, words} }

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

// drawSummary draws the summary line: the health of peers, services, tokens, data and certificates.
func drawSummary(a area, s *scene) {
	a = a.at(1, 0, a.w-1, 1)
	switch {
	case s.snap == nil:
	case s.nonMemberReason() != "":
		a.put(0, 0, bold|bad, fit(s.nonMemberReason(), a.w))
	default:
		drawPhrases(a, stateVerdict(s), serviceVerdict(s), tokenVerdict(s), dataVerdict(s), expiryVerdict(s))
	}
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

// drawPhrases draws phrases on one line, in the longest variants that fit. It skips nil phrases.
func drawPhrases(a area, phrases ...phrase) {
	phrases = slices.DeleteFunc(phrases, func(p phrase) bool { return p == nil })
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

// fitPhrases starts with the shortest variants, and picks longer ones by rank as long as all fit.
func fitPhrases(phrases []phrase, avail, between int) (chosen [][]word, fits bool) {
	at := make([]int, len(phrases))
	avail -= between * (len(phrases) - 1)
	for i, p := range phrases {
		at[i] = len(p) - 1
		avail -= wordsWidth(p[at[i]].words)
	}
	fits = avail >= 0
	for {
		next, rank := -1, math.MaxInt
		for i, p := range phrases {
			if at[i] > 0 && p[at[i]-1].rank < rank && wordsWidth(p[at[i]-1].words)-wordsWidth(p[at[i]].words) <= avail {
				next, rank = i, p[at[i]-1].rank
			}
		}
		if next < 0 {
			break
		}
		avail -= wordsWidth(phrases[next][at[next]-1].words) - wordsWidth(phrases[next][at[next]].words)
		at[next]--
	}
	for i, p := range phrases {
		chosen = append(chosen, p[at[i]].words)
	}
	return chosen, fits
}

func stateVerdict(s *scene) phrase {
	alive := s.snap.alive
	if s.snap.GetSelf().GetIsolated() {
		return phrase{
			say(9, word{bold | bad, "◐ isolated: no peers reachable, none marked dead"}), say(1, word{bold | bad, "◐ isolated: no peers reachable"}),
			say(0, word{bold | bad, "◐ isolated"}),
		}
	}
	problems := s.snap.problems()
	if len(problems) == 0 {
		all := word{bold | good, "● " + count(alive, "peer") + " alive"}
		return phrase{say(9, all, word{plain, ", none late or dead"}), say(5, all), say(0, word{all.s, fmt.Sprintf("● %d alive", alive)})}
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
			words = append(words, word{bold | t.s, t.texts[i]})
		}
		if counted := [wordings]int{9, 6}[i]; counted > 0 && !s.snap.lost.Majority {
			out = append(out, say(counted, append(words[:len(words):len(words)], word{plain, fmt.Sprintf(", %d alive", alive)})...))
		}
		out = append(out, say(rank, words...))
	}
	return out
}

func farVerdict(s *scene) phrase {
	far := s.snap.far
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

func orderVerdict(s *scene) phrase {
	order := s.snap.GetSelf().GetOrder()
	if len(order) == 0 {
		return phrase{say(0, word{dim, "no peers to query"})}
	}
	first := word{bold, fit(s.snap.named(order[0].GetId()), 16)}
	return phrase{say(3, first, word{plain, " queried first"}), say(0, first, word{plain, " first"})}
}

func dataVerdict(s *scene) phrase {
	mean := meanDistance(s.snap.Snapshot)
	if self := s.snap.GetSelf(); percentReceived(self) != "" && (math.IsNaN(mean) || mean < driftThreshold) { // a part can look like the whole
		brief := word{bold | warn, "receiving " + percentReceived(self)}
		return phrase{say(8, word{bold | warn, "receiving " + progressText(self)}), say(3, word{plain, "data "}, brief), say(0, brief)}
	}
	if math.IsNaN(mean) {
		return phrase{say(8, word{dim, "no data to compare"}), say(0, word{dim, "data -"})}
	}
	if outliers := s.snap.outliers(); len(outliers) > 0 {
		who, value := listed(outliers, 1), distance(distanceOf(outliers[0]))
		long := "▲ data outlier: " + who + " diverges by " + value
		if len(outliers) > 1 {
			long = "▲ data outliers: " + who + " diverge by up to " + value
		}
		return phrase{
			say(7, word{bold | bad, long}),
			say(1, word{bold | bad, "▲ data outlier " + who + " " + value}),
			say(0, word{bold | bad, "▲ outlier " + who}),
		}
	}
	v := s.agreement(mean)
	st := bold | v.s
	value := distance(mean)
	brief := phrase{say(0, word{st, v.word + " " + value + v.arrow}), say(0, word{st, "data " + value + v.arrow})}
	if v.arrow == "=" && !s.snap.lost.Majority {
		return phrase{say(3, word{st, "data in sync"}), say(0, word{st, "in sync"})}
	}
	if lost := s.snap.lost; lost.Majority { // the current data of the lost peers is unknown
		with := lost.Known - len(lost.Peers)
		value += fmt.Sprintf(" (%d of %d)", with, lost.Known)
		brief = phrase{say(0, word{st, fmt.Sprintf("%s (%d/%d)", v.word, with, lost.Known)})}
	}
	return append(phrase{
		say(12, word{plain, "data "}, word{st, v.word + " " + value + ", " + v.direction}),
		say(4, word{plain, "data "}, word{st, v.word + " " + value + " " + v.arrow}),
	}, brief...)
}

func expiryVerdict(s *scene) phrase {
	end := s.snap.end
	if !end.ok {
		return phrase{say(8, word{dim, "cert expiry unknown"}), say(0, word{dim, "cert -"})}
	}
	st := bold | end.s
	who, in, rank := fit(end.name, 16), " in ", 9
	if end.s != plain {
		in, rank = " ", 2
	}
	return phrase{
		say(10, word{plain, "next cert expiry "}, word{st, who + in + end.text()}), say(rank, word{plain, "cert "}, word{st, who + " " + end.text()}),
		say(0, word{plain, "cert "}, word{st, end.text()}),
	}
}
