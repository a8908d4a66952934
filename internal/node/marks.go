package node

import (
	"crypto/rand"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/controller/bootstrap"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

const (
	// markInterval is how often a node that is writing adds a generation mark to its data directory
	// (bootstrap.Marks). A copy that is older than this is detected as stale.
	markInterval = time.Minute
	// learnInterval is how often the marks learnt from other nodes are made durable.
	learnInterval = 10 * time.Second
)

func (n *Node) openMarks() {
	n.marks.Store(bootstrap.OpenMarks(n.fs, n.cfg.DataDir, n.id.Dir, rand.Reader, n.log))
}

// keepMarks adds a mark at intervals, if the log has grown since the last mark. Close saves the
// marks learnt from other nodes since the last Save.
func (n *Node) keepMarks() {
	m := n.marks.Load()
	written, passed := n.wal.Stats().BytesWritten, time.Duration(0)
	for clock.Sleep(n.ctx, clock.System{}, learnInterval) == nil {
		passed += learnInterval
		if now := n.wal.Stats().BytesWritten; passed >= markInterval && now != written {
			written, passed = now, 0
			m.Add()
		}
		m.Save()
	}
}

// marks returns this directory's latest mark, and the latest mark that this node knows of the peer's directory. Both
// are sent to the peer (transport.Config.Marks).
func (p *peers) marks(peer int32) (own, known string) {
	if m := p.node.marks.Load(); m != nil {
		return m.Latest(), m.Of(peer)
	}
	return "", ""
}

// verify checks the marks that a peer sends when it connects or calls. An error means that this
// node's data directory is an old copy. The node then stops.
func (p *peers) verify(peer transport.PeerInfo) error {
	if p.notRemoved(peer) == nil {
		p.callers.observe(peer)
	}
	m := p.node.marks.Load()
	if m == nil {
		return nil
	}
	if err := m.Check(peer.NodeID, peer.Known); err != nil {
		p.node.fail(err)
		return err
	}
	if peer.Checked {
		m.Learn(peer.NodeID, peer.Mark, p.registered(peer))
	}
	return nil
}

// registered reports whether a peer uses the data directory that is registered for its node id in this node's
// metadata.
func (p *peers) registered(peer transport.PeerInfo) bool {
	c := p.node.core.Load()
	if c == nil {
		return false
	}
	n := c.metadata.Image().Nodes[peer.NodeID]
	return n != nil && n.Dir == peer.Dir
}
