//go:build unix

package serve

import (
	"bufio"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/g2g-net/g2g/node/host"
)

const canExecute = true

// handoverVariable holds two descriptors, as in "7,8". The first is of an unlinked, encrypted file, whose first line is a
// manifest, which the data of the items follows in order. The second is of a pipe that holds the key, which thus reaches
// neither a disk nor /proc. Release 0.8 passes only the file, and does not encrypt it.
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

	h, err := openHandover(strings.TrimPrefix(environ[i], handoverVariable+"="))
	return h, slices.Delete(slices.Clone(environ), i, i+1), err
}

// openHandover reads and closes the files that a value of handoverVariable names.
func openHandover(value string) (handover, error) {
	var files []*os.File
	for field := range strings.SplitSeq(value, ",") {
		descriptor, err := strconv.Atoi(field)
		if err != nil {
			return handover{}, fmt.Errorf("read %s: %w", handoverVariable, err)
		}
		file := adopt(descriptor, "handover")
		defer file.Close() //nolint:gocritic // at most two, which are read below
		files = append(files, file)
	}
	if len(files) == 1 {
		return readHandover(bufio.NewReader(files[0]))
	}

	var key handoverKey
	if _, err := io.ReadFull(files[1], key[:]); err != nil {
		return handover{}, fmt.Errorf("read the key of the handover: %w", err)
	}
	return readHandover(bufio.NewReader(key.decrypt(files[0])))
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

// execute replaces the program with that of the handover, unless ctx has ended. It returns only if that fails. The handover
// goes to the data directory dir, which is private and writable even in a sandbox. A file in memory would count against
// a container's limit.
func execute(ctx context.Context, h *handover, dir string, environ []string) error {
	stops := watchStops()
	defer stops.close()

	var key handoverKey
	rand.Read(key[:])
	file, err := storeHandover(h, key, dir)
	if err != nil {
		return err
	}
	defer file.Close()
	keyPipe, err := pipeOf(key[:])
	if err != nil {
		return err
	}
	defer keyPipe.Close()

	next := successor{
		path:    h.Program,
		environ: append(slices.Clip(environ), fmt.Sprintf("%s=%d,%d", handoverVariable, descriptorOf(file), descriptorOf(keyPipe))),
		files:   []*os.File{file, keyPipe},
	}
	for _, it := range h.items {
		if it.File != nil {
			next.files = append(next.files, it.File)
		}
	}

	// SIGHUP would kill the new program before that can handle it. It reads its configuration afterward anyway.
	signal.Ignore(syscall.SIGHUP)

	// systemd accepts notifications only from the process that it has started, even if that is PID 1 of a namespace.
	notifiesSystemd := slices.ContainsFunc(environ, func(entry string) bool { return strings.HasPrefix(entry, "NOTIFY_SOCKET=") })
	if os.Getpid() == 1 && !notifiesSystemd {
		return next.runAsChild(ctx, func() { clear(h.items) })
	}
	return next.exec(ctx, stops)
}

// storeHandover returns an unlinked file in dir that holds h, encrypted with key.
func storeHandover(h *handover, key handoverKey, dir string) (*os.File, error) {
	file, err := os.CreateTemp(dir, ".handover-")
	if err != nil {
		return nil, err
	}

	err = os.Remove(file.Name())
	if err == nil {
		err = writeHandover(key.encrypt(file), h)
	}
	if err == nil {
		_, err = file.Seek(0, io.SeekStart)
	}
	if err != nil {
		_ = file.Close()
		return nil, err
	}
	return file, nil
}

func writeHandover(to io.Writer, h *handover) error {
	m := manifest{handover: *h}
	for _, it := range h.items {
		listed := manifestItem{Name: it.Name, Size: len(it.Data)}
		if it.File != nil {
			listed.Descriptor = descriptorOf(it.File)
			listed.Path = it.File.Name()
		}
		m.Items = append(m.Items, listed)
	}

	w := bufio.NewWriterSize(to, maxRecord)
	_ = json.NewEncoder(w).Encode(m) // Flush reports any error
	for _, it := range h.items {
		_, _ = w.Write(it.Data)
	}
	return w.Flush()
}

// pipeOf returns a pipe from which data can be read once. The data must fit into the pipe's buffer.
func pipeOf(data []byte) (*os.File, error) {
	r, w, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer w.Close()

	if _, err := w.Write(data); err != nil {
		_ = r.Close()
		return nil, err
	}
	return r, nil
}

func descriptorOf(f *os.File) int { return int(f.Fd()) }
