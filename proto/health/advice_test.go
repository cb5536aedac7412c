package health

import "testing"

// Every command in the advice about another member says where to run it.
func TestAdviceOf(t *testing.T) {
	for advice, want := range map[string]string{
		"":                             "",
		"start the backend":            "w5 says: start the backend",
		EnableRelayAdvice:              "w5 says: to use a relay, run on w5: g2g config set relay.use auto",
		"wait; g2g events shows why":   "w5 says: wait; g2g events shows why (on w5)",
		"on db, run g2g route allow x": "w5 says: on db, run g2g route allow x",
		"g2g doctor there says why":    "w5 says: g2g doctor there says why",
		"a; otherwise run g2g reload":  "w5 says: a; otherwise run on w5: g2g reload",
		"put this machine online":      "w5 says: put w5 online",
		doctorAdvice:                   "w5 says: on w5, run g2g doctor",
	} {
		got := AdviceOf("w5", advice)
		if again := AdviceOf("w5", got); got != want || again != want {
			t.Errorf("%q became %q and then %q, want %q", advice, got, again, want)
		}
	}
}
