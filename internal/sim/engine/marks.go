package engine

import (
	"encoding/binary"
	"log/slog"
	"math/rand/v2"
	"time"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/cluster/controller/bootstrap"
)

// This file simulates starting a node from an old copy of its disk, and the marks that detect this (see the package
// comment). A server stores and exchanges its bootstrap.Marks outside of node.Core, which is the part that the simulator
// runs. So this file repeats the steps of internal/node/marks.go and the transport.

// A node that writes to its log adds a mark every markInterval. It saves its peers' marks every learnInterval.
const (
	markInterval  = time.Minute
	learnInterval = 10 * time.Second
)

// CopyDisk returns an atomic snapshot of the node's disk.
func (n *Node) CopyDisk() *vfs.Mem { return n.FS.CrashCloneWith(vfs.KeepUnsynced()) }

// Restore kills the node and replaces its disk by an old copy. Config.Marks must be set, and all other nodes must know a
// mark of this node that is newer than the copy.
func (n *Node) Restore(old *vfs.Mem) {
	n.Kill()
	n.FS = old
	n.w.Log("node %d: its disk is replaced by an old copy", n.ID)
	n.w.SetStanding(n, Restored)
}

// openMarks opens the marks of the data directory, and regularly adds and saves marks while the process runs. It returns
// an error if the directory was refused at an earlier start.
func (p *Process) openMarks(logger *slog.Logger) error {
	n, w := p.Node, p.Node.w
	if !w.Config.Marks {
		return nil
	}
	seed := [32]byte{8: byte(n.ID)}
	binary.LittleEndian.PutUint64(seed[:], uint64(n.boots))
	p.marks = bootstrap.OpenMarks(p.fs, dataDir, p.identity.Dir, rand.NewChaCha8(seed), logger)
	written, passed := p.log.Stats().BytesWritten, time.Duration(0)
	var keep func()
	later := func() { w.After(n.simulated(learnInterval), func() { p.Callback(keep) }) }
	keep = func() {
		passed += learnInterval
		if now := p.log.Stats().BytesWritten; passed >= markInterval && now != written {
			written, passed = now, 0
			p.marks.Add()
		}
		p.marks.Save()
		later()
	}
	later()
	return p.marks.Err()
}

// greeting has the marks that a process sends to a peer: its own latest one, and the latest one
// that it knows of the peer.
type greeting struct {
	from       *Process
	own, known string
}

func (p *Process) greet(peer int32) greeting {
	if p.marks == nil {
		return greeting{from: p}
	}
	return greeting{p, p.marks.Latest(), p.marks.Of(peer)}
}

// verify checks the marks that a peer has sent. If they show that this process has an old copy, the
// process ends and verify returns false. checked says that the peer has accepted this node's marks.
func (p *Process) verify(g greeting, checked bool) bool {
	if p.marks == nil || g.own == "" {
		return true
	}
	peer := g.from.Node.ID
	if err := p.marks.Check(peer, g.known); err != nil {
		if p.marks.Save(); !p.Dead {
			p.Node.isRefused(err)
		}
		return false
	}
	if p.Node.Standing == Restored {
		p.Node.w.Fail("node %d takes part with an old copy of its disk: node %d knows the mark %q", p.Node.ID, peer, g.known)
	}
	if checked {
		registered := false
		if p.Core != nil {
			n := p.Core.Metadata().Image().Nodes[peer]
			registered = n != nil && n.Dir == g.from.identity.Dir
		}
		p.marks.Learn(peer, g.own, registered)
	}
	return true
}

// shakeHands exchanges the marks of two processes that connect. It returns false if either process turns out to have an
// old copy of its disk.
func shakeHands(from, to *Process) bool {
	return to.verify(from.greet(to.Node.ID), false) && from.verify(to.greet(from.Node.ID), true)
}
