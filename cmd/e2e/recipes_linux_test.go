package e2e

import (
	"encoding/base64"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// remoteCommands defines kubectl, ssh and scp for the manual's recipes. Every pod is the node in
// $G2G_DIR, the Secret is a file, and the other machine is a directory. Each call is logged, and
// the call $FAIL_CALL fails as $FAIL_MODE says.
const remoteCommands = `
remote() {
	call="$*"
	call=${call%% --token *} # IDs differ between runs
	echo "$call" >>calls
	[ "$call" = "$FAIL_CALL" ] || { "$@"; return; }
	touch failed
	[ "$FAIL_MODE" != refused ] || return 1
	"$@" >output
	head -c $(($(wc -c <output) / 2)) output
	[ "$FAIL_MODE" != killed ] || kill -s KILL 0
	return 1
}
kubectl() { remote fake_kubectl "$@"; }
ssh() { remote fake_ssh "$@"; }
scp() { remote fake_scp "$@"; }
sync() { :; }
fake_ssh() { (cd safe && eval "$2"); }
fake_scp() { cp -p "$2" "safe/${3#*:}"; }
fake_kubectl() {
	[ "$1" != --context ] || shift 2
	case $1-$2 in
	exec-*)
		[ "$2" = -i ] || exec </dev/null
		while [ "$1" != /g2g ]; do shift; done
		shift
		command g2g "$@"
		;;
	get-secret) cat secret ;;
	apply-*) cat >manifest && grep -qx 'kind: Secret' manifest && sed -n 's/^  token: //p' manifest >secret ;;
	delete-pvc) touch volume-deleted ;;
	delete-pod) touch pod-deleted ;;
	*) return 1 ;;
	esac
}
`

// failModes are the ways in which a remote command fails: without effect, after its effect with
// truncated output, or like that and together with the user's shell.
var failModes = []string{"refused", "cut", "killed"}

// A workstation is a user's home directory, from which recipes run against a node.
type workstation struct {
	t    *testing.T
	home string
	node *site
}

// A recipeCheck examines the result of a recipe. It reports damage, and returns whether the recipe
// has reached its goal.
type recipeCheck func() (done bool)

// testRecipe makes each remote call of a recipe fail in each mode, twice in a row, and then runs the
// recipe twice without a fault. No run may do damage or hide a failure, and the retry must finish the job.
func testRecipe(t *testing.T, node *site, recipe string, setup func(*workstation) recipeCheck) {
	t.Helper()
	testenv.NeedPrograms(t, "base64", "cat", "cp", "grep", "head", "mv", "rm", "sed", "sh", "touch", "wc")
	start := func(t *testing.T) (*workstation, recipeCheck) {
		w := &workstation{t: t, home: t.TempDir(), node: node}
		return w, setup(w)
	}
	w, check := start(t)
	if out, _, err := w.run(recipe, "", ""); err != nil || !check() {
		t.Fatalf("%s\nfails without a fault: %v: %s", recipe, err, out)
	}
	calls := slices.Sorted(strings.Lines(w.read("calls")))
	if len(calls) == 0 {
		t.Fatalf("%s\nmakes no remote call", recipe)
	}
	for _, call := range calls {
		for _, mode := range failModes {
			call := strings.TrimSpace(call)
			w, check := start(t)
			for attempt := range 2 {
				out, failed, err := w.run(recipe, call, mode)
				// A fault must make the recipe fail. The first attempt must reach the faulty call, but the second may skip it.
				if failed && err == nil || !failed && attempt == 0 {
					t.Errorf("the fault occurred: %v, but the result is %v: %s", failed, err, out)
				}
				check() // reports damage; the goal need not be reached yet
			}
			for range 2 {
				if out, _, err := w.run(recipe, "", ""); !check() {
					t.Errorf("a retry does not finish the job: %v: %s", err, out)
				}
			}
			if t.Failed() {
				t.Fatalf("%s\nis unsafe if this call is %s: %s", recipe, mode, call)
			}
		}
	}
}

// run executes a recipe as if it were pasted into a shell, without -e or pipefail. It reports
// whether the call that was meant to fail was made.
func (w *workstation) run(recipe, failCall, failMode string) (output string, failed bool, err error) {
	c := exec.Command("sh", "-c", remoteCommands+recipe)
	c.Dir, c.SysProcAttr = w.home, &syscall.SysProcAttr{Setpgid: true} // the shell may kill its own process group
	c.Env = append(os.Environ(), "HOME=.", "G2G_DIR="+w.node.dir, "FAIL_CALL="+failCall, "FAIL_MODE="+failMode)
	out, err := c.CombinedOutput()
	return string(out), os.Remove(filepath.Join(w.home, "failed")) == nil, err
}

// read returns the contents of a file, or "" if it does not exist.
func (w *workstation) read(name string) string {
	w.t.Helper()
	if !filepath.IsAbs(name) {
		name = filepath.Join(w.home, name)
	}
	text, err := os.ReadFile(name)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		w.t.Fatal(err)
	}
	return string(text)
}

func (w *workstation) write(name, text string) {
	w.t.Helper()
	path := filepath.Join(w.home, name)
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)); err != nil {
		w.t.Fatal(err)
	}
}

func (w *workstation) exists(name string) bool {
	_, err := os.Stat(filepath.Join(w.home, name))
	return err == nil
}

// storeToken puts a token in the Secret, and returns the token's ID.
func (w *workstation) storeToken(token string) string {
	w.t.Helper()
	w.write("secret", base64.StdEncoding.EncodeToString([]byte(token)))
	return w.secretID()
}

// secretID returns the ID of the standing token that the Secret must contain.
func (w *workstation) secretID() string {
	w.t.Helper()
	text, _ := base64.StdEncoding.DecodeString(w.read("secret")) // a damaged token fails to parse
	token, err := pki.ParseToken(string(text))
	if err != nil || !token.Standing() {
		w.t.Errorf("the Secret contains %q: %v", text, err)
		return ""
	}
	return token.ID().String()
}

// recipes returns the shell blocks of a page that contain a text.
func recipes(t *testing.T, page, text string) (blocks []string) {
	t.Helper()
	for _, m := range commandBlock.FindAllStringSubmatch(readRepoFile(t, page), -1) {
		if strings.Contains(m[1], text) {
			blocks = append(blocks, m[1])
		}
	}
	if len(blocks) == 0 {
		t.Fatalf("%s has no commands with %q", page, text)
	}
	return blocks
}

// newFounder starts the first node of a network, and returns it with its founder key.
func newFounder(t *testing.T) (node *site, key string) {
	t.Helper()
	node = newSite(t, "g2g-0")
	node.found()
	node.start()
	return node, node.run("founder-key", "export") + "\n"
}

// The manual's recipes that move the founder key off a node never lose the key, whichever remote call fails.
func TestRecipesKeepTheFounderKey(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	node, key := newFounder(t)
	_, otherKey := newFounder(t)
	original := filepath.Join(node.dir, "founder.key")
	for page, stored := range map[string]string{"docs/kubernetes.md": "founder.key", "docs/security.md": "safe/founder.key"} {
		recipe := recipes(t, page, "founder-key remove")[0]
		setup := func(w *workstation) recipeCheck {
			err := errors.Join(os.WriteFile(original, []byte(key), 0o600), os.Mkdir(filepath.Join(w.home, "safe"), 0o700),
				os.Symlink(node.dir, filepath.Join(w.home, ".g2g")))
			if err != nil {
				t.Fatal(err)
			}
			return func() bool {
				if w.read(original) != key && w.read(stored) != key {
					t.Error("the founder key is lost")
				}
				if info, err := os.Stat(filepath.Join(w.home, stored)); err == nil && info.Mode().Perm() != 0o600 {
					t.Errorf("the copy has mode %v", info.Mode())
				}
				return w.read(original) == ""
			}
		}
		testRecipe(t, node, recipe, setup)

		w := &workstation{t: t, home: t.TempDir(), node: node}
		setup(w)
		// If another network's key is at the destination, the recipe must fail and keep both keys.
		w.write(stored, otherKey)
		if out, _, err := w.run(recipe, "", ""); err == nil || w.read(stored) != otherKey || w.read(original) != key {
			t.Errorf("%s, with another network's key in %s: %v: %s", page, stored, err, out)
		}
	}

	w := &workstation{t: t, home: t.TempDir(), node: node}
	// Repeating the recipe that creates the network must fail and keep the key.
	if out, _, err := w.run(recipes(t, "docs/kubernetes.md", "/g2g init")[0], "", ""); err == nil || w.read(original) != key {
		t.Errorf("creating the network again: %v: %s", err, out)
	}
}

// The recipes that replace the standing token, in the manual and in the help, leave a valid token in the Secret, whichever
// remote call fails.
func TestRecipesKeepTheSecret(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	node, key := newFounder(t)
	token := node.run("nominate", "--standing")
	example := regexp.MustCompile(`(?m)^  g2g .*\|\n.*\| kubectl .*`).FindString(node.run("help", "generate", "secret"))
	all := slices.Concat(recipes(t, "docs/kubernetes.md", "generate secret"), recipes(t, "docs/operations.md", "kubectl"), []string{example})
	for _, recipe := range all {
		testRecipe(t, node, recipe, func(w *workstation) recipeCheck {
			w.write("founder.key", key)
			old := w.storeToken(token)
			return func() bool { return w.secretID() != old }
		})
	}
}

// The steps in docs/security.md for a leaked token and a compromised pod can be repeated safely, whichever remote call fails.
func TestRunbooksSurviveFailures(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	node, _ := newFounder(t)
	// The page defines a shell function that runs g2g in a pod, which each step needs.
	inPod := regexp.MustCompile("`(g2g\\(\\) .*?)`").FindStringSubmatch(readRepoFile(t, "docs/security.md"))[1] + "\n"
	step := func(text string) string { return inPod + recipes(t, "docs/security.md", text)[0] }
	isEvicted := func(id string) bool { return strings.Contains(node.run("peers", "--evicted", "-o", "json"), id) }

	token := node.run("nominate", "--standing")
	// The leaked token's ID must be saved before the token is replaced.
	testRecipe(t, node, step("nominate"), func(w *workstation) recipeCheck {
		leaked := w.storeToken(token)
		return func() bool {
			saved, replaced := strings.TrimSpace(w.read("leaked-id")), w.secretID() != leaked
			if saved != leaked && (saved != "" || replaced) {
				t.Errorf("the saved ID is %q, but the leaked token is %s", saved, leaked)
			}
			return replaced
		}
	})

	// The saved ID may be deleted only after the token is evicted.
	testRecipe(t, node, step("--reason leaked"), func(w *workstation) recipeCheck {
		leaked := w.storeToken(node.run("nominate", "--standing"))
		w.write("leaked-id", leaked)
		return func() bool {
			if !w.exists("leaked-id") && !isEvicted(leaked) {
				t.Error("the ID of the leaked token is lost")
			}
			return !w.exists("leaked-id")
		}
	})

	// The volume must be deleted before the pod.
	testRecipe(t, node, step("delete pvc"), func(w *workstation) recipeCheck {
		return func() bool {
			if w.exists("pod-deleted") && !w.exists("volume-deleted") {
				t.Error("the pod restarts with the compromised volume")
			}
			return w.exists("pod-deleted")
		}
	})
}
