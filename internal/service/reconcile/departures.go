package reconcile

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/raft/rpc"
)

// A node deletes its replica of an existing partition only if the partition's Raft group says that
// the replica is not a member. The metadata are not enough for that: they follow the Raft group,
// and may be old or wrong. The node asks the leader, which first has a quorum confirm its
// leadership, and then returns the members (rpc.MethodMembers).

const (
	// membersTimeout bounds one membership query, and askAgainAfter is the time until the next.
	membersTimeout = 2 * time.Second
	askAgainAfter  = 500 * time.Millisecond
	// maxQueries is how many Raft groups are asked at a time.
	maxQueries = 64
)

var (
	errNoAnswer      = errors.New("no leader of the partition can be asked, or it has no majority")
	errLeaderDamaged = errors.New("the partition's leader has corrupt records")
)

// queryTimeout bounds a membership query. A query that names a fenced replica waits for a Raft entry to commit, and
// that entry may queue behind many records or a slow disk.
func queryTimeout(fenced uint64) time.Duration {
	if fenced != 0 {
		return replaceTimeout
	}
	return membersTimeout
}

// HandleMembers answers a call of rpc.MethodMembers. The request is the id of the Raft group as a uvarint. The id of a
// fenced replica may follow: the leader then does not make it a needed voter (multiraft.Replica.ConfirmWithout).
//
// The response is 0 if the node does not lead, or if no quorum confirms it, and 2 if its corruption keeps it from
// answering. Otherwise it begins with 1, and has the replica id of each member and its node plus 1 (0: unknown), as
// uvarints.
func (r *Reconciler) HandleMembers(ctx context.Context, body []byte) ([]byte, error) {
	id, n := binary.Uvarint(body)
	if n <= 0 {
		return nil, errors.New("malformed Raft membership request")
	}
	fenced, _ := binary.Uvarint(body[n:])
	ctx, cancel := clock.WithTimeout(ctx, r.cfg.Clock, queryTimeout(fenced))
	defer cancel()
	members, err := r.cfg.confirmedMembers(ctx, id, fenced)
	if errors.Is(err, errLeaderDamaged) {
		return []byte{2}, nil
	}
	if err != nil {
		return []byte{0}, nil
	}
	answer := []byte{1}
	for _, m := range members {
		answer = binary.AppendUvarint(answer, m.Replica)
		answer = binary.AppendUvarint(answer, uint64(m.Node+1))
	}
	return answer, nil
}

// confirmedMembers returns the members of a Raft group that this node leads, once a quorum has confirmed that it does.
// It refuses while the replica here is corrupt: the replica that is to be deleted may have the only intact copy of some
// records.
func (c *Config) confirmedMembers(ctx context.Context, raftGroup, fenced uint64) ([]multiraft.Member, error) {
	r, ok := c.RaftGroup(raftGroup)
	if !ok {
		return nil, errNoAnswer
	}
	confirmed := make(chan error, 1)
	if fenced != 0 {
		r.ConfirmWithout(fenced, func(err error) { confirmed <- err })
		if err, late := clock.Recv(c.Clock, ctx, confirmed); late != nil || err != nil {
			return nil, errors.Join(errNoAnswer, err, late)
		}
	}
	r.ReadIndex(func(err error) { confirmed <- err })
	if err, late := clock.Recv(c.Clock, ctx, confirmed); late != nil || err != nil {
		return nil, errors.Join(errNoAnswer, err, late)
	}
	type answer struct {
		members []multiraft.Member
		err     error
	}
	got := make(chan answer, 1)
	r.Configuration(func(conf multiraft.Configuration, err error) {
		a := answer{err: err}
		if self, _ := progressOf(conf, conf.Self); self.Damaged {
			a.err = errLeaderDamaged
		}
		for _, p := range conf.Progress {
			a.members = append(a.members, p.Member)
		}
		got <- a
	})
	a, late := clock.Recv(c.Clock, ctx, got)
	return a.members, errors.Join(a.err, late)
}

// askMembers asks the leader of a Raft group for its members. A leader with corrupt records rejects the query.
// fenced is 0, or a replica whose vote the leader must not depend on from now on.
func (c *Config) askMembers(ctx context.Context, raftGroup, fenced uint64) (members []multiraft.Member, err error) {
	ctx, cancel := clock.WithTimeout(ctx, c.Clock, queryTimeout(fenced))
	defer cancel()
	leader := c.Leader(raftGroup)
	switch {
	case leader == c.Node:
		return c.confirmedMembers(ctx, raftGroup, fenced)
	case leader < 0 || c.Peers.PeerVersion(leader) == 0:
		return nil, errNoAnswer
	}
	b, err := c.Peers.Call(ctx, leader, rpc.MethodMembers, binary.AppendUvarint(binary.AppendUvarint(nil, raftGroup), fenced))
	switch {
	case err != nil:
		return nil, err
	case len(b) > 0 && b[0] == 2:
		return nil, errLeaderDamaged
	case len(b) == 0 || b[0] != 1:
		return nil, errNoAnswer
	}
	for b = b[1:]; len(b) > 0; {
		id, n := binary.Uvarint(b)
		node, m := binary.Uvarint(b[max(n, 0):])
		if n <= 0 || m <= 0 {
			return nil, fmt.Errorf("node %d's answer for the members of group %d does not decode", leader, raftGroup)
		}
		members, b = append(members, multiraft.Member{Replica: id, Node: int32(node) - 1}), b[n+m:]
	}
	return members, nil
}

// leftover is an orphaned replica: it is on this node, but the metadata no longer assign it here.
type leftover struct {
	raftGroup uint64
	// replica is the replica's id, or 0 if it is not open and the node knows only its log. log is then the id of that
	// log.
	replica, log uint64
	// damaged says that the replica is fenced, and is being replaced. It may still be a member.
	damaged bool
}

// departures asks the Raft groups of orphaned replicas whether those may be deleted.
type departures struct {
	cfg     *Config
	answers func() // is called when mayDelete begins to return true for a leftover; must not block
	wake    chan struct{}

	mu    sync.Mutex
	asked map[leftover]bool // the leftovers in question; true once the leftover may be deleted
	// warned holds the leftovers in asked for which the node has logged that it keeps them because their leader is
	// corrupt.
	warned []leftover
}

// mayDelete reports whether a leftover may be deleted. If this is not known yet, step asks the Raft
// group in the background. The answer for a log stays until keepLogs forgets it.
func (d *departures) mayDelete(x leftover) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	may, asked := d.asked[x]
	switch {
	case may && x.replica != 0:
		delete(d.asked, x)
	case !asked:
		d.asked[x] = false
		wake(d.wake)
	}
	return may
}

// keepLogs forgets the queries and answers for all logs except the given logs.
func (d *departures) keepLogs(logs map[leftover]bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	maps.DeleteFunc(d.asked, func(x leftover, _ bool) bool { return x.replica == 0 && !logs[x] })
}

func (d *departures) run(ctx context.Context) {
	for {
		if !d.step(ctx) {
			if _, err := clock.Recv(d.cfg.Clock, ctx, d.wake); err != nil {
				return
			}
		} else if clock.Sleep(ctx, d.cfg.Clock, askAgainAfter) != nil {
			return
		}
	}
}

// step asks once about each leftover, and reports whether it must ask about some of them again.
func (d *departures) step(ctx context.Context) (again bool) {
	var open []leftover
	d.mu.Lock()
	img := d.cfg.Metadata.Image() // under the lock, so that no query comes from a later image
	for x, may := range d.asked {
		if _, exists := img.Groups.Get(x.raftGroup); !exists {
			delete(d.asked, x) // deleted with its topic
		} else if !may {
			open = append(open, x)
		}
	}
	d.warned = slices.DeleteFunc(d.warned, func(x leftover) bool { _, asked := d.asked[x]; return !asked })
	d.mu.Unlock()
	slices.SortFunc(open, func(a, b leftover) int {
		return slices.Compare([]uint64{a.raftGroup, a.replica, a.log}, []uint64{b.raftGroup, b.replica, b.log})
	})
	gone := 0
	for all := range slices.Chunk(open, maxQueries) {
		tasks := clock.Group{Clock: d.cfg.Clock}
		for _, x := range all {
			tasks.Go(func() {
				if d.isNoMember(ctx, x) {
					d.mu.Lock()
					if _, asked := d.asked[x]; asked {
						d.asked[x] = true
					}
					gone++
					d.mu.Unlock()
				}
			})
		}
		tasks.Wait()
	}
	if gone > 0 {
		d.answers()
	}
	return gone < len(open)
}

// isNoMember asks the Raft group's leader whether a leftover has left the group, and reports whether it may be deleted.
func (d *departures) isNoMember(ctx context.Context, x leftover) bool {
	members, err := d.cfg.askMembers(ctx, x.raftGroup, 0)
	if errors.Is(err, errLeaderDamaged) {
		d.warnOnce(x, err)
		return false
	}
	if err != nil {
		d.cfg.Logger.Debug("a replica that the metadata do not name any more is kept", "group", x.raftGroup, "replica", x.replica, "reason", err)
		return false
	}
	if x.damaged {
		return true // the leader has a quorum without the corrupt replica
	}
	ref := d.cfg.Metadata.Image().Groups.At(x.raftGroup)
	stays := slices.ContainsFunc(members, func(m multiraft.Member) bool {
		if x.replica != 0 {
			return m.Replica == x.replica
		}
		return m.Node < 0 || m.Node == d.cfg.Node && !d.isHeld(ref.Partition, m.Replica)
	})
	if stays {
		d.cfg.Logger.Warn("a replica is kept that the metadata do not name: its partition's Raft group still counts it as a member",
			"group", x.raftGroup, "replica", x.replica)
	}
	return !stays
}

func (d *departures) warnOnce(x leftover, reason error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !slices.Contains(d.warned, x) {
		d.warned = append(d.warned, x)
		d.cfg.Logger.Warn("a removed replica is kept: its records may be needed", "group", x.raftGroup, "reason", reason)
	}
}

// isHeld says whether the metadata give a replica to this node, or gave it before it was corrupt.
func (d *departures) isHeld(p *metadata.Partition, replica uint64) bool {
	held, ok := p.Held(d.cfg.Node, d.cfg.Dir)
	return ok && held.ID == replica || p != nil && p.Lost(replica)
}
