package http1

import (
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

var errNoMemory = errors.New("no memory")

// A fakeClaim can grow up to its limit.
type fakeClaim struct{ size, limit int }

func ampleClaim() *fakeClaim { return &fakeClaim{limit: 1 << 30} }

func (c *fakeClaim) Resize(n int) error {
	if n > c.limit {
		return errNoMemory
	}
	c.size = n
	return nil
}

// Every way of making a section expensive needs a claim, and an ordinary section needs none.
func TestOnlyLargeSectionsNeedMemory(t *testing.T) {
	long := "X: " + strings.Repeat("x", 2*ordinarySize)
	for name, c := range map[string]struct {
		rest string // follows the start line
		want error
	}{
		"ordinary":        {strings.Repeat("X: "+strings.Repeat("x", 70)+"|", 100) + chunked + "|0|X: 1||", nil},
		"long":            {long + "||", errNoMemory},
		"unfinished":      {long, errNoMemory},
		"many fields":     {strings.Repeat("X:|", ordinaryItems) + "|", errNoMemory},
		"many options":    {"Connection: " + strings.Repeat("x,", ordinaryItems) + "||", errNoMemory},
		"trailers":        {chunked + "|0|" + long + "||", errNoMemory},
		"chunk extension": {chunked + "|1;" + long + "|.|0||", ErrMalformed},
	} {
		request, err := NewReader(strings.NewReader(wire(get + c.rest))).ReadRequest(new(fakeClaim))
		if err == nil {
			_, err = drain(request)
		}
		if !errors.Is(err, c.want) {
			t.Errorf("%s request: got %v, want %v", name, err, c.want)
		}

		_, err = forwardResponse(NewReader(strings.NewReader(wire(ok+c.rest))), new(Request), new(fakeClaim))
		if !errors.Is(err, c.want) {
			t.Errorf("%s response: got %v, want %v", name, err, c.want)
		}
	}
}

// A large head is claimed until it has been passed on. After that, only the parts that the request keeps are.
func TestClaimFollowsWhatARequestHolds(t *testing.T) {
	const size = 2 * ordinarySize
	long := strings.Repeat("x", size)
	for name, c := range map[string]struct {
		head string
		kept bool
	}{
		"header": {get + "X: " + long, false},
		"URL":    {"GET http://a/" + long + " HTTP/1.0", true},
		"method": {long + " http://a/ HTTP/1.0", true},
		"origin": {get + "Origin: " + long, true},
		"option": {get + "Connection: " + long, true},
	} {
		claim := ampleClaim()
		request, err := NewReader(strings.NewReader(wire(c.head + "||"))).ReadRequest(claim)
		if err != nil || claim.size < size {
			t.Fatalf("%s: got %v and a claim of %d bytes, want at least %d", name, err, claim.size, size)
		}

		_, err = drain(request)
		if kept := claim.size >= size; err != nil || kept != c.kept {
			t.Errorf("%s: got %v and a claim of %d bytes at the end, want that it covers the head: %t", name, err, claim.size, c.kept)
		}
	}
}

// A client that has been refused can linger, so its head must give the memory back at once.
func TestFailedHeadKeepsNoClaim(t *testing.T) {
	long := get + "X: " + strings.Repeat("x", 2*ordinarySize)
	for _, head := range []string{long, long + "|Host: b||"} {
		claim := ampleClaim()
		if _, err := NewReader(strings.NewReader(wire(head))).ReadRequest(claim); err == nil || claim.size != 0 {
			t.Errorf("got %v and a claim of %d bytes, want an error and no claim", err, claim.size)
		}
	}
}

// A peer that speaks another protocol can wait forever after its first line.
func TestInvalidLineFailsWithoutWaiting(t *testing.T) {
	open := func(text string) *Reader {
		return NewReader(io.MultiReader(strings.NewReader(wire(text)), iotest.ErrReader(errors.New("the reader would wait"))))
	}
	for _, text := range []string{"SSH-2.0-OpenSSH|", get + "body|"} {
		if _, err := open(text).ReadRequest(ampleClaim()); !errors.Is(err, ErrMalformed) {
			t.Errorf("request %q: got %v, want %v", text, err, ErrMalformed)
		}
	}
	for _, text := range []string{"-ERR unknown: GET|", ok + "body|"} {
		if _, err := forwardResponse(open(text), new(Request), ampleClaim()); !errors.Is(err, ErrMalformed) {
			t.Errorf("response %q: got %v, want %v", text, err, ErrMalformed)
		}
	}
}
