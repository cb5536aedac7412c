package testutil

import (
	"regexp"
	"runtime"
	"runtime/debug"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

// Bubble runs f in virtual time, like [synctest.Test], but confines a failure to the calling test.
//
// synctest.Test panics if goroutines remain when f ends, as they usually do after t.Fatal, and that
// panic aborts every other test of the package. Bubble abandons the goroutines of a test that has
// already failed. In any other test, it reports a leak or a deadlock as a failure, with the stacks of
// the blocked goroutines. A panic in f also fails only this test, but one in another goroutine
// still ends the process.
func Bubble(t *testing.T, f func(t *testing.T)) {
	t.Helper()
	label := make(chan string, 1)
	defer func() {
		r := recover()
		if r == nil {
			return
		}
		if err, ok := r.(error); !ok || !strings.HasPrefix(err.Error(), "deadlock: ") {
			panic(r)
		}
		if !t.Failed() {
			t.Errorf("%v\n\n%s", r, stacksInBubble(<-label))
		}
		t.FailNow()
	}()

	var skipped atomic.Bool
	synctest.Test(t, func(t *testing.T) {
		label <- bubbleLabel.FindString(string(debug.Stack()))
		// This cleanup runs last. Goroutines that the others wake may still call t.Error, which
		// panics once the test has completed.
		t.Cleanup(synctest.Wait)

		returned := false
		defer func() {
			skipped.Store(t.Skipped())
			if r := recover(); r != nil {
				t.Errorf("panic: %v\n\n%s", r, debug.Stack())
			} else if !returned && !t.Skipped() {
				t.FailNow() // f may have called Fatal on the outer test, which this one would report as a stray Goexit
			}
		}()

		f(t)
		returned = true
	})

	if skipped.Load() {
		t.SkipNow()
	}
}

// bubbleLabel matches the part of a stack trace that identifies the goroutine's bubble.
var bubbleLabel = regexp.MustCompile(`synctest bubble \d+`)

// stacksInBubble returns the stack traces of the goroutines in the bubble with the given label.
func stacksInBubble(label string) string {
	buf := make([]byte, 16<<20)
	var stacks []string
	for stack := range strings.SplitSeq(string(buf[:runtime.Stack(buf, true)]), "\n\n") {
		if bubbleLabel.FindString(stack) == label {
			stacks = append(stacks, stack)
		}
	}
	return strings.Join(stacks, "\n\n")
}
