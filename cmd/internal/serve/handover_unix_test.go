//go:build unix

package serve

import (
	"bufio"
	"bytes"
	"crypto/rand"
	"fmt"
	"io"
	"os"
	"slices"
	"syscall"
	"testing"

	"github.com/g2g-net/g2g/node/host"
)

const handoverSecret = "correct horse battery staple"

func secretHandover() *handover {
	return &handover{ID: "restart", Settings: []byte(handoverSecret), items: []host.Item{
		{Name: "empty"},
		{Name: "long", Data: bytes.Repeat([]byte(handoverSecret), 3*maxRecord/len(handoverSecret))},
		{Name: "short", Data: []byte(handoverSecret)},
	}}
}

// inheritable closes f, and returns a copy of its descriptor that no file owns.
func inheritable(t *testing.T, f *os.File, err error) int {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	descriptor, err := syscall.Dup(descriptorOf(f))
	if err != nil {
		t.Fatal(err)
	}
	return descriptor
}

func TestInheritReadsBothFormats(t *testing.T) {
	var key handoverKey
	rand.Read(key[:])
	encrypted := secretHandover()
	file, fileErr := storeHandover(encrypted, key, t.TempDir())
	keyPipe, keyErr := pipeOf(key[:])
	plain, plainErr := pipeOf([]byte(`{"id":"old","settings":"eA==","items":[{"name":"a","descriptor":0,"path":"","size":2}]}` + "\nhi"))

	for value, want := range map[string]*handover{
		fmt.Sprintf("%d,%d", inheritable(t, file, fileErr), inheritable(t, keyPipe, keyErr)): encrypted,
		fmt.Sprint(inheritable(t, plain, plainErr)):                                          {ID: "old", Settings: []byte("x"), items: []host.Item{{Name: "a", Data: []byte("hi")}}},
	} {
		got, environ, err := inherit([]string{"A=1", handoverVariable + "=" + value})
		sameItems := slices.EqualFunc(got.items, want.items, func(a, b host.Item) bool { return a.Name == b.Name && bytes.Equal(a.Data, b.Data) })
		if err != nil || got.ID != want.ID || !bytes.Equal(got.Settings, want.Settings) || !sameItems {
			t.Errorf("handover %q: got %q with %d items and %v, want what was written", want.ID, got.ID, len(got.items), err)
		}
		if !slices.Equal(environ, []string{"A=1"}) {
			t.Errorf("handover %q: got the environment %q, want only A=1", want.ID, environ)
		}
	}
}

func TestStoredHandoverIsSecretAndAuthentic(t *testing.T) {
	key := handoverKey{1}
	file, err := storeHandover(secretHandover(), key, t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	stored, _ := io.ReadAll(file)
	if bytes.Contains(stored, []byte(handoverSecret)) || bytes.Contains(stored, []byte(`"items"`)) {
		t.Error("the file contains plaintext")
	}

	record := lengthSize + maxRecord + key.records().aead.Overhead()
	flipped := slices.Clone(stored)
	flipped[record+100] ^= 1
	for name, c := range map[string]struct {
		key  handoverKey
		data []byte
	}{
		"another key":      {handoverKey{2}, stored},
		"a flipped bit":    {key, flipped},
		"missing records":  {key, stored[:2*record]},
		"a missing byte":   {key, stored[:len(stored)-1]},
		"swapped records":  {key, slices.Concat(stored[:record], stored[2*record:3*record], stored[record:2*record], stored[3*record:])},
		"a damaged length": {key, slices.Concat([]byte{0xff}, stored[1:])},
	} {
		if _, err := readHandover(bufio.NewReader(c.key.decrypt(bytes.NewReader(c.data)))); err == nil {
			t.Errorf("%s: got no error", name)
		}
	}
}
