// Package e2e tests g2g as real processes: scripts, terminals, programs in other languages and
// network namespaces. Only the shortest tests are in the quick tier.
//
// A test that mostly waits calls parallel(t), and at least four run at once. A test that generates load or depends on
// timing runs alone.
//
// These commands run processes through certificate rotation, partitions, outages, NAT and load balancers:
//
//	ROTATE_SECONDS=60 go test ./cmd/e2e -v -run TestRotationLosesNoCallBetweenProcesses
//	CUT_NODES=16 CUT_ROUNDS=10 CUT_SECONDS=60 go test ./cmd/e2e -v -timeout 1h -run TestCutProcesses
//	OUTAGE_SECONDS=30 go test ./cmd/e2e -v -run TestSessionsSurviveOutage
//	go test ./cmd/e2e -v -run 'TestHAProxy|TestAddressTranslation|TestTwoAddresses|TestAllOthersMovedProcesses'
//	TESTENV_TIER=soak go test ./cmd/e2e -v -run TestRelay
//
// To compare a change with another build, set BASELINE_BINARY to its absolute path. The benchmarks that name this
// variable then run both in turns, for example:
//
//	BASELINE_BINARY=/path/to/g2g go test ./cmd/e2e -run '^$' -bench 'BaselineCPU|CommandStart|DataLoad/jsonl' -benchtime 3x
//	BASELINE_BINARY=/path/to/g2g go test ./cmd/e2e -run '^$' -bench MixedDetection -benchtime 1x -timeout 30m
package e2e

import (
	"flag"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/g2g-net/g2g/cmd"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/store"
)

// TestMain puts this test binary in PATH under the names g2g and g2g-echo.
func TestMain(m *testing.M) {
	if os.Getenv("GORACE") == "" {
		_ = os.Setenv("GORACE", "atexit_sleep_ms=10") // by default every process lingers for a second under -race
	}
	testscript.Main(scheduled{m}, map[string]func(){"g2g": g2gMain, "g2g-echo": echoMain})
}

// These variables control g2gMain.
const (
	serviceVariable = "TEST_SERVICE_DIR" // replaces /var/lib/g2g, so that no test finds an installed service
	crashVariable   = "TEST_CRASH"       // "panic" or "fatal error", which SIGALRM then causes
	noSyncVariable  = "TEST_NO_SYNC"     // if set, files are not synced
)

// g2gMain is the main function of g2g, with the test hooks that the variables above control.
func g2gMain() {
	cli.ServiceDir = os.Getenv(serviceVariable)
	if os.Getenv(noSyncVariable) != "" {
		store.SkipSync()
	}
	if cause := os.Getenv(crashVariable); cause != "" {
		crash := make(chan os.Signal, 1)
		signal.Notify(crash, syscall.SIGALRM)
		go func() {
			<-crash
			if cause == "panic" {
				panic("requested by the test")
			}
			new(sync.Mutex).Unlock() // unlocking an unlocked mutex is a fatal error
		}()
	}
	os.Exit(cmd.Main())
}

// scheduled runs the tests with this package's own limit on parallelism.
type scheduled struct{ *testing.M }

func (m scheduled) Run() int {
	flag.Parse()
	if err := liftParallelLimit(); err != nil {
		panic(err)
	}
	return m.M.Run()
}
