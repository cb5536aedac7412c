package demo

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/local"
	"github.com/g2g-net/g2g/node/naming"
	"github.com/g2g-net/g2g/proto/adminpb"
)

const (
	demoAll    = "all"     // all nodes of a demo
	demoRegion = "region-" // followed by a region number from 1, names the nodes of that region
)

// act applies an action to a node, a region or all nodes. It blocks until the network has formed.
func (d *demo) act(ctx context.Context, act demoAct, target string) error {
	d.forming.Wait()
	d.acting.Lock()
	defer d.acting.Unlock()

	if d.over {
		return errors.New("the demo has shut down")
	}
	nodes, regions, err := d.targets(target)
	if err != nil {
		return err
	}

	for _, r := range regions {
		if act.verb == "cut" || act.verb == "heal" {
			d.net.cutRegion(r, act.verb == "cut")
		}
	}
	// The nodes of a region that is cut off still reach each other, so they are not cut individually.
	if act.verb == "cut" && len(regions) > 0 {
		return nil
	}

	// With several nodes, continue after a failure, and name the node in each error.
	var errs []error
	for _, node := range nodes {
		if err := act.do(d, ctx, node); err != nil && len(nodes) > 1 {
			errs = append(errs, node.failure(err))
		} else if err != nil {
			return err
		}
	}
	return errors.Join(errs...)
}

// targets returns the nodes that target names. If target is a region or "all", it also returns the indexes of the
// regions.
func (d *demo) targets(target string) (nodes []*demoNode, regions []int, err error) {
	target = naming.FoldName(target)
	if number, isRegion := strings.CutPrefix(target, demoRegion); isRegion {
		n, err := strconv.Atoi(number)
		populated := min(len(d.net.rtt), len(d.nodes)) // nodes are dealt to the regions in turn
		if err != nil || n < 1 || n > populated {
			return nil, nil, fmt.Errorf("%w matches %q: valid regions are %s1 to %s%d",
				errNoTarget, target, demoRegion, demoRegion, populated)
		}
		regions = []int{n - 1}
	}
	if target == demoAll {
		for r := range d.net.rtt {
			regions = append(regions, r)
		}
	}
	for _, node := range d.nodes {
		if node.name == target || slices.Contains(regions, d.net.region(node.index)) {
			nodes = append(nodes, node)
		}
	}
	if len(nodes) == 0 && len(regions) == 0 {
		return nil, nil, fmt.Errorf("%w matches %q", errNoTarget, target)
	}
	return nodes, regions, nil
}

// halt stops a node gracefully.
func (d *demo) halt(_ context.Context, node *demoNode) error {
	if node.Ended() {
		return errors.New("the node is already stopped")
	}
	return node.Stop()
}

// restart starts a node, and stops it first if it is running.
func (d *demo) restart(ctx context.Context, node *demoNode) error {
	if !node.Ended() {
		if err := node.Stop(); err != nil {
			return err
		}
	}
	node.stalled.Store(false)
	running, err := local.StartWith(ctx, node.dir, d.configOf(node), d.options(node))
	if err == nil {
		node.Running = running
	}
	return err
}

// rotate rotates a node's certificate through its admin socket.
func (d *demo) rotate(ctx context.Context, node *demoNode) error {
	c, err := api.Dial(ctx, node.dir)
	if err != nil {
		return err
	}
	defer c.Close()
	_, err = c.RPC.Rotate(ctx, &adminpb.RotateRequest{})
	return err
}

// stall stops a node's heartbeats. The node keeps responding.
func (d *demo) stall(_ context.Context, node *demoNode) error {
	if node.Ended() {
		return errors.New("the node is not running")
	}
	node.stalled.Store(true)
	return nil
}

// cut blocks all traffic of a node.
func (d *demo) cut(_ context.Context, node *demoNode) error {
	d.net.setCut(node.index, true)
	return nil
}

// heal undoes a stall, a cut and a backend failure.
func (d *demo) heal(_ context.Context, node *demoNode) error {
	node.stalled.Store(false)
	d.net.setCut(node.index, false)
	if node.backend != nil {
		node.backend.failing.Store(false)
	}
	return nil
}
