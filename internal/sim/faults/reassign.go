package faults

import (
	"context"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/sim/checks"
	"github.com/chronik-go/chronik/internal/sim/engine"
)

// reassign asks a node for moves. over returns true when the node has answered or its process has
// ended.
func (w *Nemesis) reassign(n *engine.Node, asks []controller.Reassignment) (over func() bool) {
	p, done := n.Process, false
	var moves []*checks.Move
	for _, a := range asks {
		moves = append(moves, w.NewMove(n, a.Topic, a.Partition, a.Nodes, a.Cancel))
	}
	w.Spawn(p, func() {
		ctx, cancel := clock.WithTimeout(context.Background(), p.Clock(), 5*time.Second)
		defer cancel()
		for i, res := range p.Core.Controller().Reassign(ctx, asks, true) {
			m := moves[i]
			m.Answered(res)
			w.Log("%s-%d goes to nodes %v (turned back: %v): %v", m.Topic, m.Index, asks[i].Nodes, m.Cancel, res.Err)
			if res.Err == nil {
				w.Counts["moves of replicas begun"]++
			}
		}
		done = true
	})
	return func() bool { return done || p.Dead }
}
