//go:build unix

package serve

import (
	"context"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"runtime/debug"
	"syscall"

	"golang.org/x/sys/unix"
)

// signalStatus plus the number of a signal is the exit status by which a shell reports a death by that signal.
const signalStatus = 128

// A successor is the program that takes over in a restart.
type successor struct {
	path    string
	environ []string
	files   []*os.File // which it inherits under the same descriptors
}

// exec replaces the program with s, unless ctx has ended or a signal has asked to stop. It returns only if that fails, and
// has then restored the process.
func (s successor) exec(ctx context.Context, stops stopWatch) error {
	// No child may be started while the descriptors can be inherited.
	syscall.ForkLock.Lock()
	defer syscall.ForkLock.Unlock()
	for _, f := range s.files {
		defer syscall.CloseOnExec(descriptorOf(f)) //nolint:gocritic // after the exec has failed
		if _, err := unix.FcntlInt(f.Fd(), unix.F_SETFD, 0); err != nil {
			return err
		}
	}

	// The new program gets the attributes of the thread that executes it.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	defer keepParentDeathSignal()()

	// A signal that this program catches after its last check would be lost with it.
	defer stopCatchingStops()()
	if stops.arrived() {
		<-ctx.Done()
	}
	if err := context.Cause(ctx); err != nil {
		return err
	}

	defer keepFileLimit()()
	return syscall.Exec(s.path, os.Args, s.environ) //nolint:gosec // this node's own binary
}

// runAsChild is exec for PID 1, which must not replace its program. The kernel discards a signal for which PID 1 has no
// handler, and a new program has none at first. Blocking the signal does not help, because Go's runtime unblocks SIGTERM
// before it installs its handlers. A container would then ignore its stop.
//
// This program therefore stays, forwards signals to s, and exits with its status. Later restarts replace the child.
// runAsChild returns only if s cannot be started, and otherwise calls release, which drops the data of the handover.
func (s successor) runAsChild(ctx context.Context, release func()) error {
	if err := context.Cause(ctx); err != nil {
		return err
	}

	// The child inherits SIGHUP as ignored only if it starts before this program handles that signal.
	child := s.command()
	if err := startChild(child); err != nil {
		return err
	}
	forwarded := make(chan os.Signal, 2)
	signal.Notify(forwarded, syscall.SIGHUP, syscall.SIGQUIT)
	go func() {
		for received := range forwarded {
			_ = child.Process.Signal(received) // it fails only if the child has exited
		}
	}()
	context.AfterFunc(ctx, func() { forwarded <- syscall.SIGTERM })

	for _, f := range s.files {
		_ = f.Close()
	}
	release()
	debug.FreeOSMemory()

	_ = waitChild(child) // its state has the outcome
	os.Exit(exitStatusOf(child.ProcessState))
	return nil
}

func (s successor) command() *exec.Cmd {
	c := &exec.Cmd{Path: s.path, Args: os.Args, Env: s.environ, Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr}
	for _, f := range s.files {
		i := descriptorOf(f) - (syscall.Stderr + 1)
		for len(c.ExtraFiles) <= i {
			c.ExtraFiles = append(c.ExtraFiles, nil)
		}
		c.ExtraFiles[i] = f
	}
	return c
}

func exitStatusOf(state *os.ProcessState) int {
	if status := state.Sys().(syscall.WaitStatus); status.Signaled() {
		return signalStatus + int(status.Signal())
	}
	return state.ExitCode()
}

// stopSignals are those on which package cmd cancels the command's context.
var stopSignals = []os.Signal{syscall.SIGINT, syscall.SIGTERM}

// A stopWatch sees the stop signals before they have canceled the context.
type stopWatch chan os.Signal

func watchStops() stopWatch {
	w := make(stopWatch, 1)
	signal.Notify(w, stopSignals...)
	return w
}

// close waits for the delivery of the signals that the process has caught so far, and ends the watch.
func (w stopWatch) close() { signal.Stop(w) }

// arrived closes the watch, and reports whether it has seen a signal.
func (w stopWatch) arrived() bool {
	w.close()
	return len(w) > 0
}
