package base

import (
	"context"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
)

func TestTrySendAndClosedDoNotBlock(t *testing.T) {
	c := make(chan int, 1)
	if !TrySend(c, 1) || TrySend(c, 2) || <-c != 1 {
		t.Error("TrySend did not send exactly the value that fits")
	}
	done := make(chan struct{})
	if IsClosed(done) {
		t.Error("an open channel counts as closed")
	}
	close(done)
	if !IsClosed(done) {
		t.Error("a closed channel counts as open")
	}
}

func TestSleepEndsWithItsContext(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		began := time.Now()
		if !Sleep(ctx, 2*time.Second) || Sleep(ctx, 2*time.Second) || time.Since(began) != 3*time.Second {
			t.Errorf("want the first Sleep to finish and the second to be interrupted at 3s; returned after %s", time.Since(began))
		}
	})
}
