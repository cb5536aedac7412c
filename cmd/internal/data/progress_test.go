package data

import (
	"io"
	"strings"
	"testing"
)

// The percentage covers the rest of a file whose position is not at the start, as after a shell has read a line.
func TestMeterCountsBothKindsOfReads(t *testing.T) {
	file := strings.NewReader("..0123456789")
	_, _ = file.Seek(2, io.SeekStart)
	input, percentRead, err := meter(file)
	if err != nil {
		t.Fatal(err)
	}

	part := make([]byte, 3)
	_, _ = input.Read(part)
	if got := percentRead(); got != ", 30%" || string(part) != "012" {
		t.Errorf(`got %q after reading %q, want ", 30%%" after "012"`, got, part)
	}
	_, _ = input.(io.ReaderAt).ReadAt(part, 9)
	if got := percentRead(); got != ", 60%" {
		t.Errorf(`got %q after ReadAt, want ", 60%%"`, got)
	}

	if _, percentRead, _ := meter(io.MultiReader(file)); percentRead() != "" {
		t.Errorf("got %q for a stream, want no percentage", percentRead())
	}
}
