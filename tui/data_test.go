package tui

import (
	"testing"

	"github.com/g2g-net/g2g/proto/adminpb"
)

func TestProgressText(t *testing.T) {
	some := &adminpb.Signature{Count: 19_999}
	for want, self := range map[string]*adminpb.Self{
		"": {Signature: some, DataExpected: 19_999},
		"99% of 20k samples; data.rate limits receiving": {Signature: some, DataExpected: 20_000, TakeLimited: true},
		"data.rate limits sending":                       {GiveLimited: true},
		"data.rate limits both ways":                     {TakeLimited: true, GiveLimited: true},
	} {
		if got := progressText(self); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
