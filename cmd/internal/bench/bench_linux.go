package bench

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// checkSupported returns nil, because Linux has the counters that benchmarks need.
func checkSupported() error { return nil }

// KillWithParent makes the kernel kill c when this process exits. It also shields c from Ctrl-C, so
// that it can be stopped gracefully.
func KillWithParent(c *exec.Cmd) {
	c.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
}

// pause suspends the process, and resume continues it.
func (v *nodeProcess) pause() error  { return v.process.Process.Signal(syscall.SIGSTOP) }
func (v *nodeProcess) resume() error { return v.process.Process.Signal(syscall.SIGCONT) }

// LoadAverage returns the one-minute load average, or 0 if it is not available.
func LoadAverage() float64 {
	text, _ := os.ReadFile("/proc/loadavg")
	first, _, _ := strings.Cut(string(text), " ")
	load, _ := strconv.ParseFloat(first, 64) // 0 if it is missing or malformed
	return load
}

// ticks is the unit of times in /proc/PID/stat, whatever the kernel's own tick rate is.
const ticks = 10 * time.Millisecond

// counters reads the system's counters for all nodes.
func (b *fleet) counters() (reading, error) {
	r := reading{at: time.Now()}
	var err error
	if r.bytes, r.packets, err = loopbackCounters(); err != nil {
		return reading{}, fmt.Errorf("read loopback interface counters: %w", err)
	}
	for _, v := range b.nodes {
		pid := v.process.Process.Pid
		processor, err := processorTime(pid)
		if err != nil {
			return reading{}, fmt.Errorf("read CPU time of %s: %w", v.name, err)
		}
		wakeups, err := wakeupsOf(pid)
		if err != nil {
			return reading{}, fmt.Errorf("read wake-up count of %s: %w", v.name, err)
		}
		r.processor += processor
		r.wakeups += wakeups
	}
	return r, nil
}

// loopbackCounters returns the traffic in one direction, because loopback counts everything twice.
func loopbackCounters() (bytes, packets uint64, err error) {
	text, err := os.ReadFile("/proc/self/net/dev")
	if err != nil {
		return 0, 0, err
	}
	return parseLoopback(string(text))
}

// parseLoopback returns the mean of the received and sent counters of the interface lo, from the text of
// /proc/net/dev.
func parseLoopback(text string) (bytes, packets uint64, err error) {
	for line := range strings.Lines(text) {
		name, rest, _ := strings.Cut(line, ":")
		if strings.TrimSpace(name) != "lo" {
			continue
		}
		bytes, err := sumFields(rest, 0, 8)          // the columns of received and sent bytes
		packets, errPackets := sumFields(rest, 1, 9) // the columns of received and sent packets
		return bytes / 2, packets / 2, cmp.Or(err, errPackets)
	}
	return 0, 0, fmt.Errorf("interface lo not found")
}

// processorTime returns the user and system time of all threads of a process.
func processorTime(pid int) (time.Duration, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0, err
	}
	return parseProcessorTime(string(text))
}

// parseProcessorTime returns the sum of the user and system time in the text of /proc/PID/stat.
func parseProcessorTime(text string) (time.Duration, error) {
	_, fields, found := strings.CutLast(text, ")") // the program's name can contain any character
	if !found {
		return 0, errors.New("unexpected format: no program name")
	}
	sum, err := sumFields(fields, 11, 12)  // utime and stime, counted from the field after the name
	return time.Duration(sum) * ticks, err //nolint:gosec // far from the bound
}

// wakeupsOf returns the voluntary context switches of the current threads of a process.
func wakeupsOf(pid int) (uint64, error) {
	files, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", pid))
	if err != nil || len(files) == 0 {
		return 0, fmt.Errorf("process %d has no threads", pid)
	}
	var sum uint64
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			continue // the thread has ended
		}
		n, err := parseKeyed(text, "voluntary_ctxt_switches:")
		if err != nil {
			return 0, err
		}
		sum += n
	}
	return sum, nil
}

// memory returns the mean and the largest proportional set size of the nodes, in KiB.
func (b *fleet) memory() (mean, largest int64, err error) {
	var sum int64
	for _, v := range b.nodes {
		n, err := proportionalSize(fmt.Sprintf("/proc/%d/", v.process.Process.Pid), uint64(len(b.nodes)))
		if err != nil {
			return 0, 0, fmt.Errorf("read memory usage of %s: %w", v.name, err)
		}
		kib := int64(n) //nolint:gosec // KiB of a process
		sum += kib
		largest = max(largest, kib)
	}
	return sum / int64(len(b.nodes)), largest, nil
}

// proportionalSize returns the PSS, in KiB, of the process whose directory in /proc is proc. Only root can read
// the PSS of a node, because a node is not dumpable. Other users get an estimate, which assumes that all nodes
// share the mapped files equally.
func proportionalSize(proc string, nodes uint64) (uint64, error) {
	if text, err := os.ReadFile(proc + "smaps_rollup"); err == nil {
		return parseKeyed(text, "Pss:")
	}
	text, err := os.ReadFile(proc + "status")
	private, errPrivate := parseKeyed(text, "RssAnon:")
	shared, errShared := parseKeyed(text, "RssFile:")
	return private + shared/nodes, cmp.Or(err, errPrivate, errShared)
}

// parseKeyed returns the number in the first line of text that starts with "KEY NUMBER".
func parseKeyed(text []byte, key string) (uint64, error) {
	for line := range strings.Lines(string(text)) {
		if fields := strings.Fields(line); len(fields) > 1 && fields[0] == key {
			return strconv.ParseUint(fields[1], 10, 64)
		}
	}
	return 0, fmt.Errorf("field %q not found", key)
}

// sumFields adds the numbers in two fields of a line, where i is less than j.
func sumFields(line string, i, j int) (uint64, error) {
	fields := strings.Fields(line)
	if len(fields) <= j {
		return 0, fmt.Errorf("unexpected format: only %d fields", len(fields))
	}
	a, errA := strconv.ParseUint(fields[i], 10, 64)
	b, errB := strconv.ParseUint(fields[j], 10, 64)
	return a + b, cmp.Or(errA, errB)
}
