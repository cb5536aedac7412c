package node

import (
	"bufio"
	"context"
	"go/doc"
	"go/doc/comment"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/testenv"
)

// firstBlock returns the package comment's first block of type B.
func firstBlock[B comment.Block](t *testing.T, pkg *doc.Package) (first B) {
	t.Helper()
	for _, block := range pkg.Parser().Parse(pkg.Doc).Content {
		if b, ok := block.(B); ok {
			return b
		}
	}
	t.Fatalf("the package comment has no %T", first)
	return first
}

// Each name in the package comment's first list needs an example that go test runs.
func TestCoreNamesHaveExamples(t *testing.T) {
	pkg := packageDoc(t)
	examples := map[[2]string][]*doc.Example{} // by receiver and name
	funcs := slices.Clone(pkg.Funcs)
	for _, typ := range pkg.Types {
		funcs = slices.Concat(funcs, typ.Funcs, typ.Methods)
	}
	for _, f := range funcs {
		examples[[2]string{strings.TrimPrefix(f.Recv, "*"), f.Name}] = f.Examples
	}
	for i, item := range firstBlock[*comment.List](t, pkg).Items {
		text := item.Content[0].(*comment.Paragraph).Text
		if _, ok := text[0].(*comment.DocLink); !ok {
			t.Errorf("item %d does not start with a link to a name", i+1)
		}
		for _, part := range text {
			link, ok := part.(*comment.DocLink)
			if ok && !slices.ContainsFunc(examples[[2]string{link.Recv, link.Name}], func(e *doc.Example) bool { return e.Output != "" }) {
				t.Errorf("%s has no example with output", link.Name)
			}
		}
	}
}

// The program in the package comment works when it is run as the comment says.
func TestPackageCommentProgram(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	dir := t.TempDir()
	source, binary := filepath.Join(dir, "main.go"), filepath.Join(dir, "hello")
	testutil.NoError(t, os.WriteFile(source, []byte(firstBlock[*comment.Code](t, packageDoc(t)).Text), 0o600))
	if out, err := exec.Command("go", "build", "-buildvcs=false", "-ldflags=-s -w", "-o", binary, source).CombinedOutput(); err != nil {
		t.Fatalf("go build: %v\n%s", err, out)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	command := func(name string, environ ...string) *exec.Cmd {
		c := exec.CommandContext(ctx, binary, name)
		c.Dir, c.Env, c.Stderr = dir, environ, t.Output()
		return c
	}

	// The first process founds a network and prints a token. The second joins with it and prints a greeting.
	alder := command("alder", "FOUND=forest")
	stdout, err := alder.StdoutPipe()
	testutil.NoError(t, err)
	testutil.NoError(t, alder.Start())
	defer alder.Wait()
	defer cancel() // runs first, and kills the process that Wait waits for
	token, err := bufio.NewReader(stdout).ReadString('\n')
	testutil.NoError(t, err)
	if page, err := command("birch", "TOKEN="+token).Output(); err != nil || !strings.HasPrefix(string(page), "hello, g2gn1_") {
		t.Errorf("birch printed %q: %v", page, err)
	}
}
