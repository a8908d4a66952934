package node

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
)

// status is a node's lifecycle state. A node starts, serves clients once it is ready, and may fail at any time.
type status struct {
	stage    atomic.Pointer[string] // what a starting node is waiting for
	ready    chan struct{}          // closed once the node serves clients
	failed   chan struct{}          // closed when the node can't go on
	failOnce sync.Once
	err      error // set before failed is closed
}

func (n *Node) waitingFor(what string) { n.stage.Store(&what) }

// readiness returns nil if the node serves clients, and otherwise an error that gives the reason.
// It answers /readyz.
func (n *Node) readiness() error {
	// A failure comes first, because the node may have been ready before it.
	if err := n.Err(); err != nil {
		return err
	}
	if n.ctx.Err() != nil {
		return errors.New("stopping")
	}
	select {
	case <-n.ready:
		return n.servesNobody()
	default:
		return fmt.Errorf("waiting for %s", *n.stage.Load())
	}
}

// Waiting describes what a starting node is waiting for, and what blocks it.
func (n *Node) Waiting() string {
	what, obstacles := *n.stage.Load(), ""
	if n.formation.Identity().Member() {
		var away []string
		for _, p := range n.cfg.Members() {
			if p.ID != n.cfg.ID() && !n.client.Connected(p.ID) {
				away = append(away, fmt.Sprintf("node %d at %s is not connected", p.ID, p.Addr))
			}
		}
		obstacles = strings.Join(away, "; ")
	} else {
		obstacles = n.formation.Obstacles()
	}
	if obstacles == "" {
		return what
	}
	return what + ": " + obstacles
}

// Ready is closed once the node serves clients.
func (n *Node) Ready() <-chan struct{} { return n.ready }

// Failed is closed when the node can't go on. Err says why. The node must still be closed.
func (n *Node) Failed() <-chan struct{} { return n.failed }

// Err returns why the node failed, nil if it did not.
func (n *Node) Err() error {
	select {
	case <-n.failed:
		return n.err
	default:
		return nil
	}
}

func (n *Node) fail(err error) {
	n.failOnce.Do(func() {
		n.err = err
		close(n.failed)
	})
}
