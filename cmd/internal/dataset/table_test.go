package dataset

import "testing"

// A mark that stayed in the first cell would make its column count as text, and be skipped.
func TestByteOrderMarkOnEveryLineIsIgnored(t *testing.T) {
	want := [][]float32{{0.25, 0.5}, {0.75, 1.5}, {2.5, 3.5}}
	for name, text := range map[string]string{
		"plain":  "\ufeff0.25,0.5\n\ufeff0.75,1.5\n\ufeff2.5,3.5\n",
		"quoted": "\ufeffx;y\r\n\ufeff\"0,25\";0,5\r\n\ufeff\"0,75\";1,5\r\n\ufeff\"2,5\";3,5\r\n\ufeff",
	} {
		expectSamples(t, name, text, Options{}, want)
	}
}
