package integration

import (
	"strings"
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/pki"
)

func TestLoadOfIncompleteRows(t *testing.T) {
	dir := memberDir(t, pki.Server, 1)
	load := func(table string, flags ...string) call {
		t.Helper()
		return run(t, table, nil, append([]string{"data", "load", "-", "--dir", dir}, flags...)...)
	}
	const table = "x\ty\n0.5\t1\n\t2\n1.5\t3\n2.5\t7\n"

	wantFailure(t, load(table), "line 3, column 1 (x): missing value", "to load the file without its 1 incomplete row, add --skip-incomplete")

	// The option cannot help with other errors.
	if got := load("x,y\n0.5,1\n1.5,2\n2.5,oops\n"); got.code == 0 || strings.Contains(got.err, "--skip-incomplete") {
		t.Errorf("got exit %d and %q, want a failure that does not name the option", got.code, got.err)
	}

	// Nor can it if no row would remain, and --columns cannot select within a vector.
	for input, hint := range map[string]string{
		"x,y\n0.5,\n,1.5\n": "hint: fill in the missing values, or leave out the columns that have them with --columns\n",
		`{"v": [0.5, null]}` + "\n" + `{"v": [null, 1.5]}`: "hint: fill in the missing values\n",
	} {
		wantFailure(t, load(input), "nothing was loaded: every row is incomplete; the first is line ", hint)
	}

	got := load(table, "--skip-incomplete", "-o", "json")
	clitest.WantContains(t, got.out, `"added": 3`, `"incomplete": 1`)
	clitest.WantContains(t, got.err, "skipped: header in line 1, incomplete rows (1 of 4)")

	wantFailure(t, load("x,y\n0.5,\n,1.5\n", "--skip-incomplete", "--replace"), "nothing was loaded: every row is incomplete (2 skipped)")
	clitest.WantContains(t, run(t, "", nil, "data", "stat", "--dir", dir, "-o", "json").out, `"count": 3`)
}
