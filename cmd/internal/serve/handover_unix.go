//go:build unix

package serve

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/g2g-net/g2g/node/host"
)

const canExecute = true

// handoverVariable holds the descriptor of an unlinked file. Its first line is a manifest, which the data of the items
// follows in order. The environment itself would show their secrets to every handler.
const handoverVariable = "_G2G_HANDOVER"

type manifest struct {
	handover
	Items []manifestItem `json:"items"`
}

type manifestItem struct {
	Name       string `json:"name"`
	Descriptor int    `json:"descriptor"` // zero if it has no file, since standard input is never one
	Path       string `json:"path"`
	Size       int    `json:"size"` // of its data
}

// inherit returns the handover that the environment refers to, which is zero after a start, and the rest of the environment.
func inherit(environ []string) (handover, []string, error) {
	i := slices.IndexFunc(environ, func(entry string) bool { return strings.HasPrefix(entry, handoverVariable+"=") })
	if i < 0 {
		return handover{}, environ, nil
	}
	descriptor, err := strconv.Atoi(strings.TrimPrefix(environ[i], handoverVariable+"="))
	if err != nil {
		return handover{}, nil, fmt.Errorf("read %s: %w", handoverVariable, err)
	}

	file := adopt(descriptor, "handover")
	defer file.Close()
	h, err := readHandover(bufio.NewReader(file))
	return h, slices.Delete(slices.Clone(environ), i, i+1), err
}

func readHandover(r *bufio.Reader) (handover, error) {
	var m manifest
	line, err := r.ReadBytes('\n')
	if err == nil {
		err = json.Unmarshal(line, &m)
	}
	if err != nil {
		return handover{}, err
	}

	for _, listed := range m.Items {
		data := make([]byte, listed.Size)
		if _, err := io.ReadFull(r, data); err != nil {
			return handover{}, err
		}
		it := host.Item{Name: listed.Name, Data: data}
		if listed.Descriptor != 0 {
			it.File = adopt(listed.Descriptor, listed.Path)
		}
		m.items = append(m.items, it)
	}
	return m.handover, nil
}

// adopt returns the file of an inherited descriptor, which handlers must not inherit in turn.
func adopt(descriptor int, name string) *os.File {
	syscall.CloseOnExec(descriptor)
	return os.NewFile(uintptr(descriptor), name)
}

// execute replaces the program with that of the handover, unless ctx has ended. It returns only if that fails. The manifest
// goes to the data directory dir, which is private and writable even in a sandbox.
func execute(ctx context.Context, h *handover, dir string, environ []string) error {
	file, err := os.CreateTemp(dir, ".handover-")
	if err != nil {
		return err
	}
	defer file.Close()
	if err := os.Remove(file.Name()); err != nil {
		return err
	}

	descriptors, err := writeHandover(file, h)
	if err != nil {
		return err
	}
	own := descriptorOf(file)
	descriptors = append(descriptors, own)

	// No child may be started while the descriptors can be inherited.
	syscall.ForkLock.Lock()
	defer syscall.ForkLock.Unlock()
	defer func() {
		for _, d := range descriptors {
			syscall.CloseOnExec(d)
		}
	}()
	for _, d := range descriptors {
		if _, err := unix.FcntlInt(uintptr(d), unix.F_SETFD, 0); err != nil {
			return err
		}
	}

	// SIGHUP would kill the new program before that can handle it. It reads its configuration afterward anyway.
	signal.Ignore(syscall.SIGHUP)
	if err := context.Cause(ctx); err != nil {
		return err
	}
	environ = append(slices.Clip(environ), handoverVariable+"="+strconv.Itoa(own))
	return syscall.Exec(h.Program, os.Args, environ) //nolint:gosec // this node's own binary
}

// writeHandover writes h to file and rewinds that. It returns the descriptors of the items.
func writeHandover(file *os.File, h *handover) (descriptors []int, err error) {
	m := manifest{handover: *h}
	for _, it := range h.items {
		listed := manifestItem{Name: it.Name, Size: len(it.Data)}
		if it.File != nil {
			listed.Descriptor = descriptorOf(it.File)
			listed.Path = it.File.Name()
			descriptors = append(descriptors, listed.Descriptor)
		}
		m.Items = append(m.Items, listed)
	}

	w := bufio.NewWriter(file)
	_ = json.NewEncoder(w).Encode(m) // Flush reports any error
	for _, it := range h.items {
		_, _ = w.Write(it.Data)
	}
	if err := w.Flush(); err != nil {
		return nil, err
	}
	_, err = file.Seek(0, io.SeekStart)
	return descriptors, err
}

func descriptorOf(f *os.File) int { return int(f.Fd()) }
