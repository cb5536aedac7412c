package tui

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/proto/adminpb"
)

// inspecting returns a dashboard that allows actions, and whose source switches at once when it is asked to.
func inspecting(t *testing.T, refusal error) *model {
	m, _ := withConsole(t)
	m.opt.AllowActions = true
	m.switchTo = func(on *Viewpoint) { m.Update(switchedMsg{on}) }

	peers := m.snap.byID
	m.opt.Inspect = func(_ context.Context, id string) (*Viewpoint, error) {
		why := func(context.Context, string) (Explanation, error) {
			return Explanation{Reasons: []string{"remote reason"}, Full: "remote measurements"}, nil
		}
		return &Viewpoint{ID: id, Name: peers[id].GetName(), From: "ops", Why: why}, refusal
	}
	return m
}

// After @, the screen has nothing of the local node, and no action works. Another @ brings both back.
func TestViewpointReplacesEverything(t *testing.T) {
	m := inspecting(t, nil)
	local, peer := proto.CloneOf(m.snap.Snapshot), m.selected()
	m.Update(eventsMsg{[]*adminpb.Event{{Seq: 9000, TimeMs: local.GetTimeMs(), Kind: "clone", Detail: "local event"}}})
	typeAndFinish(m, "< @")
	if m.snap != nil || len(m.events)+len(m.allEvents) > 0 || m.tokens.list != nil || m.ui.rewound > 0 {
		t.Fatalf("the dashboard still has data of the local node:\n%s", m.View())
	}
	wantOnScreen(t, m, "node "+peer.GetName()+" (from ops)", "waiting for "+peer.GetName())

	m.Update(snapshotMsg{proto.CloneOf(local)})
	typeAndFinish(m, "<")
	if m.ui.rewound > 0 {
		t.Error("the screen rewinds to a snapshot of the local node")
	}
	for key := range strings.FieldsSeq("p e V F D o T R N") {
		typeAndFinish(m, key)
		if m.ui.dialog != nil || m.ui.prompt != nil {
			t.Errorf("the key %s acts on the local node", key)
		}
		wantOnScreen(t, m, "another member can only be viewed")
	}

	typeAndFinish(m, "w")
	wantOnScreen(t, m, "remote measurements", " --on "+peer.GetName())
	typeAndFinish(m, "esc 5")
	wantOnScreen(t, m, "only the local node shows tokens", "@ back to ops")
	m.Update(lostMsg{why: "it lacks the role"})
	wantOnScreen(t, m, "✗ DISCONNECTED", "it lacks the role; @ returns to ops")
	m.Update(snapshotMsg{m.snap.Snapshot})
	if screen := m.View(); strings.Contains(screen, "it lacks the role") {
		t.Errorf("the reason is still shown after the member has returned:\n%s", screen)
	}

	typeAndFinish(m, "1 @")
	m.Update(snapshotMsg{local})
	if m.link.on != nil || m.selected().GetId() != peer.GetId() {
		t.Errorf("want the local node, with %s selected:\n%s", peer.GetName(), m.View())
	}
	typeAndFinish(m, "e")
	wantOnScreen(t, m, "the preview")
}

// The local node's explanation of a peer can arrive after the switch.
func TestLateExplanationOfAnotherViewpoint(t *testing.T) {
	m := inspecting(t, nil)
	typeAndFinish(m, "@")
	m.Update(whyMsg{id: "peer", reasons: []string{"local reason"}})
	if len(m.why.reasons) > 0 {
		t.Errorf("kept %q", m.why.reasons)
	}
}

func TestViewpointStaysLocal(t *testing.T) {
	refused := inspecting(t, errors.New("it lacks the role"))
	typeAndFinish(refused, "@")
	wantOnScreen(t, refused, "error: it lacks the role")

	recording := inspecting(t, nil)
	recording.opt.Record = io.Discard
	typeAndFinish(recording, "@")
	wantOnScreen(t, recording, "cannot change while recording")

	canceled := inspecting(t, nil)
	_, answer := canceled.Update(keyOf("@"))
	press(canceled, "esc")
	finish(canceled, answer)

	for _, m := range []*model{refused, recording, canceled} {
		if m.link.on != nil || m.snap == nil {
			t.Errorf("the viewpoint has changed:\n%s", m.View())
		}
	}
}

// Each snapshot and event follows the announcement of its node, although both nodes number their events alike.
func TestSwitcherSeparatesTheNodes(t *testing.T) {
	serve := func(name string) Dial {
		path := socket(t)
		n := &node{
			shows:  func() *adminpb.Snapshot { return &adminpb.Snapshot{Self: &adminpb.Self{Name: name}} },
			events: []*adminpb.Event{{Seq: 1, TimeMs: 5, Name: name}},
		}
		t.Cleanup(n.serve(t, path))
		return dialSocket(path)
	}
	s := switcher{local: serve("ops"), every: time.Millisecond, reconnect: make(chan struct{}), requests: make(chan *Viewpoint, 1)}
	next := map[string]*Viewpoint{"ops": {Name: "w5", Dial: serve("w5")}}

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	shown, switches := "ops", 0
	var snapshots, events int
	s.run(ctx, nil, func(msg any) {
		from := shown
		switch msg := msg.(type) {
		case switchedMsg:
			shown, from = "ops", "ops"
			if msg.on != nil {
				shown, from = msg.on.Name, msg.on.Name
			}
			snapshots, events = 0, 0
			switches++
		case snapshotMsg:
			from = msg.snapshot.GetSelf().GetName()
			snapshots++
		case eventsMsg:
			from = msg.events[0].GetName()
			events++
		case tokensMsg:
			from = "ops"
		}

		switch {
		case from != shown:
			t.Errorf("got %T from %s while %s is shown", msg, from, shown)
		case switches == 10:
			cancel()
		case snapshots > 0 && events == 1:
			events++ // asks only once
			s.requests <- next[shown]
		}
	})
	if switches != 10 {
		t.Errorf("switched %d times, want 10", switches)
	}
}
