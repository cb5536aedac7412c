package serve

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/serve/roster"
	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/host"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

// stateVersion is the format of both state files.
const stateVersion = 1

// emptyList is the JSON encoding of a nil slice.
const emptyList = "null"

// refreshInterval is how often the queue file is rewritten while it exists. After a crash, the time
// in the file is the only record of when the node stopped.
const refreshInterval = time.Minute

// handlerState is what handlers keep in the data directory. Only their own goroutines write it, so
// a slow disk delays handlers but not the node.
type handlerState struct {
	members, queue stateFile
	dirty          chan struct{} // asks saveInBackground to save
}

// A stateFile is a JSON file that holds a list. It does not exist while the list is empty.
type stateFile struct {
	dir, name string
	mu        sync.Mutex // held from taking a snapshot until it is on disk; taken before handlers.mu
	saved     []byte     // the list on disk; nil if it is not known
	savedAt   time.Time  // when this process last wrote it
	failing   bool       // whether the latest save failed
	closed    bool       // whether the last save is done
}

type stateContents struct {
	Version int             `json:"version"`
	Saved   time.Time       `json:"saved"`
	Entries json.RawMessage `json:"entries"`
}

type savedMember struct {
	ID      string      `json:"id"`
	Name    string      `json:"name"`
	Address string      `json:"address"`
	Tags    []string    `json:"tags,omitempty"`
	State   roster.Kind `json:"state"`
	Roles   []string    `json:"roles,omitempty"`
}

type savedBroadcast struct {
	Run     []string `json:"run"`
	Ordinal int      `json:"ordinal,omitempty"` // index among the entries that run this command for the broadcast
	Started bool     `json:"started,omitempty"`
	Name    string   `json:"name"`
	Sender  string   `json:"sender"`
	Chain   []byte   `json:"chain"`
	Number  uint64   `json:"number"`
	Payload []byte   `json:"payload"`
}

type broadcastID struct {
	sender pki.ID
	number uint64
}

// load reads the file's list into entries, and returns when it was saved.
func (f *stateFile) load(entries any) (time.Time, error) {
	savedAt, err := f.read(entries)
	if errors.Is(err, fs.ErrNotExist) {
		f.saved = []byte(emptyList)
		return time.Time{}, nil
	}
	return savedAt, err
}

// read is like load, but does not change f, and fails if the file does not exist.
func (f *stateFile) read(entries any) (time.Time, error) {
	data, err := fs.ReadFile(os.DirFS(f.dir), f.name)
	var contents stateContents
	if err == nil {
		err = json.Unmarshal(data, &contents)
	}
	if err == nil && contents.Version != stateVersion {
		err = fmt.Errorf("unsupported version %d", contents.Version)
	}
	if err == nil {
		err = json.Unmarshal(contents.Entries, entries)
	}
	return contents.Saved, err
}

// save writes the list entries, unless the same list is already on disk or the file is closed. Pass nil for an
// empty list. The caller holds f.mu.
func (f *stateFile) save(entries any) error {
	list, err := json.Marshal(entries)
	if err != nil || f.closed || bytes.Equal(list, f.saved) {
		return err
	}
	f.saved = nil // if the write fails, the contents of the file are unknown
	return f.write(list)
}

// refresh updates the time in the file, at most once a second. If that fails, the file still holds the same list.
// The caller holds f.mu.
func (f *stateFile) refresh() {
	exists := f.saved != nil && string(f.saved) != emptyList
	if !f.closed && exists && time.Since(f.savedAt) > time.Second {
		_ = f.write(f.saved)
	}
}

// write replaces the file with one that holds list, or removes the file if list is empty.
func (f *stateFile) write(list []byte) (err error) {
	var data []byte
	if string(list) != emptyList {
		if data, err = json.Marshal(stateContents{stateVersion, time.Now(), list}); err != nil {
			return err
		}
	}
	if err := store.SaveHandlerFile(f.dir, f.name, data); err != nil {
		return err
	}
	f.saved, f.savedAt = list, time.Now()
	return nil
}

// save is like stateFile.save, but also logs the first of several failures in a row.
func (h *handlers) save(f *stateFile, entries any) error {
	err := f.save(entries)
	if err != nil && !f.failing {
		h.log.Warn("failed to save the state of handlers", "error", err)
	}
	f.failing = err != nil
	return err
}

// loadState reads the journal, and queues the broadcasts that did not run before the restart.
func (h *handlers) loadState() {
	s := &h.state
	s.members.dir, s.members.name = h.dir, store.HandlerMembersFile
	s.queue.dir, s.queue.name = h.dir, store.HandlerQueueFile

	var members []savedMember
	if _, err := s.members.load(&members); err != nil {
		h.log.Warn("failed to load the members known to handlers; their lists may keep stale entries",
			"file", s.members.name, "error", err)
	}
	h.journal = roster.Journal{}
	for _, m := range members {
		if id, err := pki.ParseID(m.ID); err == nil {
			roles, _ := pki.NewRoles(m.Roles...) // none if they are invalid
			h.journal[id] = roster.Member{ID: id, Name: m.Name, Address: m.Address, Tags: m.Tags, Roles: roles, State: m.State}
		}
	}

	var queued []savedBroadcast
	savedAt, err := s.queue.load(&queued)
	if err != nil {
		h.log.Warn("failed to load the queued broadcasts; their handlers will not run", "file", s.queue.name, "error", err)
		queued = nil
	}
	h.restored = map[broadcastID]bool{}
	h.restoring = len(queued) > 0
	for _, b := range queued {
		if sender, err := pki.ParseID(b.Sender); err == nil && len(b.Run) > 0 && b.Name != "" {
			h.requeue(b, sender, time.Since(savedAt))
		}
	}
	h.saveSoon()
}

// requeue queues a saved broadcast, or logs why it cannot run.
func (h *handlers) requeue(b savedBroadcast, sender pki.ID, downtime time.Duration) {
	e := host.Event{Kind: node.EventBroadcast, Peer: sender, Broadcast: b.Name, Number: b.Number, Payload: b.Payload}
	h.restored[broadcastID{sender, b.Number}] = true // after a crash, the node may deliver it again
	switch entries := entriesRunning(h.currentEntries(), b.Run, e); {
	case b.Started:
		h.logInterrupted(b.Run, e)
	case downtime > host.BroadcastLife:
		h.logLost(b.Run, e, "the node was stopped for too long")
	case b.Ordinal < 0 || b.Ordinal >= len(entries):
		h.logLost(b.Run, e, errEntryChanged.Error())
	default:
		h.push(&job{entry: entries[b.Ordinal], event: e, senderChain: b.Chain, restored: true, saved: true})
	}
}

// entriesRunning returns those of the entries that run the given command for e.
func entriesRunning(entries []*handler, run []string, e host.Event) []*handler {
	return slices.DeleteFunc(entriesFor(entries, e), func(entry *handler) bool { return !slices.Equal(entry.Run, run) })
}

// broadcastJobs returns the jobs for broadcasts, in the order of each queue. The caller holds h.mu.
func (h *handlers) broadcastJobs() (jobs []*job) {
	for _, q := range h.queues() {
		jobs = append(jobs, q.jobs...)
	}
	return slices.DeleteFunc(jobs, func(j *job) bool { return !j.isBroadcast() })
}

// restoreBroadcasts waits until the node can check the senders of the saved broadcasts, and then
// lets all broadcasts run.
func (h *handlers) restoreBroadcasts() {
	h.mu.Lock()
	jobs := slices.DeleteFunc(h.broadcastJobs(), func(j *job) bool { return !j.restored })
	h.mu.Unlock()

	for _, j := range jobs {
		e, err := h.node.RestoreEvent(h.ctx, j.event, j.senderChain)
		if h.ctx.Err() != nil || errors.Is(err, node.ErrStopped) || h.node.AwaitRoles(h.ctx) != nil {
			return
		}

		h.mu.Lock()
		if q := j.entry.queue; err != nil {
			h.logLost(j.entry.Run, j.event, err.Error())
			q.jobs = slices.DeleteFunc(q.jobs, func(other *job) bool { return other == j })
			h.saveSoon()
		} else {
			j.event = e
		}
		h.mu.Unlock()
	}

	h.mu.Lock()
	defer h.mu.Unlock()
	h.restoring = false
	for _, q := range h.queues() {
		h.wake(q)
	}
}

// saveSoon asks saveInBackground to save. It does not block.
func (h *handlers) saveSoon() { notify(h.state.dirty) }

// saveInBackground saves both state files on request and every refreshInterval, until the handlers are canceled.
func (h *handlers) saveInBackground() {
	refresh := time.NewTicker(refreshInterval)
	defer refresh.Stop()
	for h.ctx.Err() == nil {
		refreshDue := false
		select {
		case <-h.state.dirty:
		case <-refresh.C:
			refreshDue = true
		case <-h.ctx.Done():
		}
		h.saveJournal()
		h.state.queue.mu.Lock()
		_ = h.saveQueue() // h.save logs a failure
		if refreshDue {
			h.state.queue.refresh()
		}
		h.state.queue.mu.Unlock()
	}
}

// saveJournal writes the journal of members to its file. The caller holds no lock.
func (h *handlers) saveJournal() {
	f := &h.state.members
	f.mu.Lock()
	defer f.mu.Unlock()
	var members []savedMember
	h.mu.Lock()
	for _, id := range slices.SortedFunc(maps.Keys(h.journal), pki.ID.Compare) {
		m := h.journal[id]
		members = append(members, savedMember{id.String(), m.Name, m.Address, m.Tags, m.State, m.Roles.Names()})
	}
	h.mu.Unlock()
	_ = h.save(f, members) // logged; handlers must also run while the disk is full
}

// errStaleQueue means that the queue file is out of date and could not be removed. The handler of a
// saved broadcast then does not start, and runs after a restart if the broadcast is still in the file.
// The node reports that in a handler event.
var errStaleQueue = errors.New("cannot record the run in the data directory")

// saveQueue writes the queued broadcasts. If that fails, it removes the file, because an outdated file could make
// a broadcast run twice. It returns errStaleQueue if the removal fails too. The caller holds the file's lock.
func (h *handlers) saveQueue() error {
	var list []savedBroadcast
	h.mu.Lock()
	jobs := h.broadcastJobs()
	for _, j := range jobs {
		if j.started && h.ctx.Err() != nil {
			continue // runBroadcast logs how it ends
		}
		e := j.event
		list = append(list, savedBroadcast{
			Run: j.entry.Run, Ordinal: slices.IndexFunc(entriesRunning(h.entries, j.entry.Run, e), j.isFor), Started: j.started,
			Name: e.Broadcast, Sender: e.Peer.String(), Chain: j.senderChain, Number: e.Number, Payload: e.Payload,
		})
	}
	h.mu.Unlock()
	err := h.save(&h.state.queue, list)
	if err != nil && h.state.queue.save(nil) != nil {
		return errStaleQueue
	}
	for _, j := range jobs {
		j.saved = err == nil && !j.started
	}
	return err
}

// wouldRunAgain reports whether a restart could find j in the queue file as not started. Besides checking j.saved,
// it reads the file, because a save can report an error after it has replaced the file. The caller holds the
// file's lock.
func (h *handlers) wouldRunAgain(j *job) bool {
	var list []savedBroadcast
	_, _ = h.state.queue.read(&list) // j.saved covers a file that is unreadable at the moment
	return j.saved || slices.ContainsFunc(list, func(b savedBroadcast) bool {
		return !b.Started && b.Sender == j.event.Peer.String() && b.Number == j.event.Number
	})
}

// markStarted records on disk that a broadcast's handler is about to run. It returns
// [context.Canceled] if the node is shutting down, and another error if the handler must not run.
func (h *handlers) markStarted(j *job) error {
	h.state.queue.mu.Lock()
	defer h.state.queue.mu.Unlock()
	j.started = true
	err := h.saveQueue()
	switch {
	case h.ctx.Err() != nil:
		j.started = false
		return context.Canceled
	case errors.Is(err, errStaleQueue) && h.wouldRunAgain(j):
		return err
	}
	return nil
}

// closeState saves both state files for the last time, and logs the broadcasts that are lost if that fails.
// Another process may use the data directory afterward.
func (h *handlers) closeState() {
	h.cancel()
	h.saveJournal()
	s := &h.state
	s.members.mu.Lock()
	s.members.closed = true
	s.members.mu.Unlock()

	s.queue.mu.Lock()
	defer s.queue.mu.Unlock()
	err := h.saveQueue()
	s.queue.refresh()
	s.queue.closed = true
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, j := range h.broadcastJobs() {
		if err != nil && !j.started && !j.saved {
			h.logLost(j.entry.Run, j.event, "the queue could not be saved")
		}
	}
}
