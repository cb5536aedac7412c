package serve

import (
	"errors"
	"fmt"
	"os/exec"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/windows"
)

// A processGroup is a program and its descendants, which Windows tracks in a job object.
type processGroup struct {
	cmd *exec.Cmd
	job windows.Handle
}

// isolate prepares c to run in a job object of its own. Call finish after c has exited.
func isolate(c *exec.Cmd) (*processGroup, error) {
	job, err := windows.CreateJobObject(nil, nil)
	if err != nil {
		return nil, fmt.Errorf("create a job object: %w", err)
	}

	// A program may ask for a child outside the job, as it can call setsid on Unix. That would otherwise fail.
	var limits windows.JOBOBJECT_EXTENDED_LIMIT_INFORMATION
	limits.BasicLimitInformation.LimitFlags = windows.JOB_OBJECT_LIMIT_BREAKAWAY_OK
	_, err = windows.SetInformationJobObject(job, windows.JobObjectExtendedLimitInformation,
		uintptr(unsafe.Pointer(&limits)), uint32(unsafe.Sizeof(limits)))
	if err != nil {
		_ = windows.CloseHandle(job)
		return nil, fmt.Errorf("configure a job object: %w", err)
	}

	// The program must not start a child before it is in the job.
	c.SysProcAttr = &syscall.SysProcAttr{CreationFlags: windows.CREATE_SUSPENDED}
	return &processGroup{cmd: c, job: job}, nil
}

// run starts the program and waits for it to exit.
func (g *processGroup) run() error {
	if err := g.cmd.Start(); err != nil {
		return err
	}

	if err := g.adopt(); err != nil {
		_ = g.cmd.Process.Kill()
		_ = g.cmd.Wait()
		return err
	}
	return g.cmd.Wait()
}

// adopt puts the suspended program in the job, and then lets it run.
func (g *processGroup) adopt() error {
	var assignErr error
	err := g.cmd.Process.WithHandle(func(process uintptr) {
		assignErr = windows.AssignProcessToJobObject(g.job, windows.Handle(process))
	})
	if err := errors.Join(err, assignErr); err != nil {
		return fmt.Errorf("assign the program to a job object: %w", err)
	}

	if err := resumeThreads(uint32(g.cmd.Process.Pid)); err != nil { //nolint:gosec // a process ID has 32 bits
		return fmt.Errorf("resume the program: %w", err)
	}
	return nil
}

// resumeThreads resumes a process that was created suspended. Package exec does not keep the handle of its thread.
func resumeThreads(pid uint32) error {
	snapshot, err := windows.CreateToolhelp32Snapshot(windows.TH32CS_SNAPTHREAD, 0)
	if err != nil {
		return err
	}
	defer func() { _ = windows.CloseHandle(snapshot) }()

	entry := windows.ThreadEntry32{Size: uint32(unsafe.Sizeof(windows.ThreadEntry32{}))}
	for err = windows.Thread32First(snapshot, &entry); err == nil; err = windows.Thread32Next(snapshot, &entry) {
		if entry.OwnerProcessID != pid {
			continue
		}
		if err := resumeThread(entry.ThreadID); err != nil {
			return err
		}
	}
	if errors.Is(err, windows.ERROR_NO_MORE_FILES) {
		return nil
	}
	return err
}

func resumeThread(id uint32) error {
	thread, err := windows.OpenThread(windows.THREAD_SUSPEND_RESUME, false, id)
	if err != nil {
		return err
	}
	_, err = windows.ResumeThread(thread)
	return errors.Join(err, windows.CloseHandle(thread))
}

// terminate kills the program and its descendants, because Windows cannot ask them to exit.
func (g *processGroup) terminate() error {
	_ = g.cmd.Process.Kill() // it may not be in the job yet, and then has no children
	return windows.TerminateJobObject(g.job, 1)
}

// kill does nothing, because terminate has left no process.
func (*processGroup) kill(time.Time) {}

// finish releases the job object. Processes that remain in it keep running.
func (g *processGroup) finish() { _ = windows.CloseHandle(g.job) }
