package sharefetch

import (
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/base/waits"
	"github.com/chronik-go/chronik/internal/coord/group/consumer"
	"github.com/chronik-go/chronik/internal/kafka/access"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/partition/share"
)

const (
	// A client needs only one session per connection. These limits keep one connection from exhausting the node-wide
	// limits.
	maxConnSessions   = 64
	maxConnPartitions = 50_000
)

type sessionKey struct{ group, member string }

// shareSession is the session of a share group's member on this node. It ends with the connection
// on which it was opened. shareSessions.mu guards it.
type shareSession struct {
	sessionKey
	conn    *access.Session
	holder  *waits.Holder // of conn
	epoch   int32         // of the next request
	number  uint32        // distinguishes the member's successive sessions on this node (share.Via)
	fetches int
	// parts has the partitions in which the member may hold records. fetched is true for the partitions that the member
	// still fetches, and false for the partitions that it has listed as forgotten.
	parts   []consumer.Partition
	fetched map[consumer.Partition]bool
	// next is closed when the session's next request arrives or the session ends. Closing it ends the current long
	// poll.
	next   chan struct{}
	ended  atomic.Bool
	closed bool // the member has closed the session explicitly
	// failing is true if the last fetch had errors and no records.
	failing atomic.Bool
}

// shareSessions has the sessions of a node.
type shareSessions struct {
	mu     sync.Mutex
	all    map[sessionKey]*shareSession
	byConn map[*access.Session][]*shareSession
	parts  int // of all sessions
	// opened is the counter that numbers the sessions. It is initialized from the clock, so that the numbers differ
	// after a restart.
	opened uint32
	// freed gets a value when a client has given up a session. That ends the delay of one rejected request.
	freed chan struct{}
}

// Sessions returns the number of share sessions on this node.
func (e *Engine) Sessions() int {
	e.sessions.mu.Lock()
	defer e.sessions.mu.Unlock()
	return len(e.sessions.all)
}

// enter finds and updates the session of a request. Epoch 0 opens the session, and epoch -1 ends it. In the latter case
// all of the session's partitions are added to the request, so that their locks are released.
func (c *shareSessions) enter(op *shareRequest, forget []kmsg.ShareFetchRequestForgottenTopicsData) error {
	c.mu.Lock()
	defer c.mu.Unlock()

	key := sessionKey{op.member.Group, op.member.ID}
	se := c.all[key]
	defer func() {
		if se != nil {
			op.member.Via = share.Via(op.engine.env.Cluster.NodeID(), se.number)
		}
	}()

	switch {
	case op.epoch == epochOpen:
		if se = c.open(key, op); se == nil {
			return kerr.ShareSessionLimitReached
		}
	case se == nil:
		return kerr.ShareSessionNotFound
	case op.epoch == epochClose:
		se.closed = true
		c.end(se)
		c.signalFreed()
		for _, p := range se.parts {
			op.part(p)
		}
		return nil
	case op.epoch != se.epoch:
		return kerr.InvalidShareSessionEpoch
	}

	close(se.next)
	se.epoch = op.epoch%math.MaxInt32 + 1
	se.next = make(chan struct{})
	op.session = se
	op.interrupt = se.next
	if op.fetch == nil {
		return nil
	}

	partitionsLeft := maxConnPartitions
	for _, x := range c.byConn[se.conn] {
		partitionsLeft -= len(x.parts)
	}
	if partitionsLeft < 0 { // The session has moved here from another connection.
		c.end(se)
		return kerr.ShareSessionLimitReached
	}

	for _, p := range op.parts {
		if _, known := se.fetched[p.Partition]; !known {
			se.parts = append(se.parts, p.Partition)
			c.parts++
			partitionsLeft--
			if partitionsLeft < 0 || c.parts > op.engine.cfg.SessionPartitions {
				c.end(se) // Its locks expire.
				return kerr.ShareSessionLimitReached
			}
		}
		se.fetched[p.Partition] = true
	}

	for _, t := range forget {
		for _, index := range t.Partitions {
			if p := (consumer.Partition{Topic: t.TopicID, Index: index}); se.fetched[p] {
				se.fetched[p] = false
			}
		}
	}
	return nil
}

// addWanted sets op.wanted to the partitions that the session fetches, and returns the partitions that the request
// itself did not name. It runs in the second stage, because many small requests may be queued for that stage. It adds
// nothing if a later request of the session has already arrived.
func (c *shareSessions) addWanted(op *shareRequest) []*sharePart {
	c.mu.Lock()
	defer c.mu.Unlock()

	se := op.session
	named := len(op.parts)
	if se == nil || se.next != op.interrupt || se.ended.Load() {
		return nil
	}

	for _, p := range se.parts {
		if se.fetched[p] {
			op.wanted = append(op.wanted, op.part(p))
		}
	}

	// Each fetch begins with another partition, so that a busy one does not starve the others.
	se.fetches++
	if len(op.wanted) > 1 {
		first := se.fetches % len(op.wanted)
		op.wanted = slices.Concat(op.wanted[first:], op.wanted[:first])
	}
	return op.parts[named:]
}

// open opens a session, or resets an existing one and keeps its locks. It returns nil if a limit is
// reached.
func (c *shareSessions) open(key sessionKey, op *shareRequest) *shareSession {
	se := c.all[key]
	on := op.rc.Session
	switch {
	case (se == nil || se.conn != on) && len(c.byConn[on]) >= maxConnSessions, se == nil && len(c.all) >= op.config.maxSessions:
		return nil
	case se == nil:
		se = &shareSession{sessionKey: key, fetched: map[consumer.Partition]bool{}, next: make(chan struct{})}
		c.all[key] = se
	default:
		c.detach(se)
		for p := range se.fetched {
			se.fetched[p] = false
		}
	}

	c.opened++
	se.number = max(c.opened, 1)
	se.conn = on
	c.byConn[on] = append(c.byConn[on], se)
	se.holder = op.rc.Holder
	se.holder.Add(waits.ShareSessions, 1)
	return se
}

func (c *shareSessions) detach(se *shareSession) {
	se.holder.Add(waits.ShareSessions, -1)
	c.byConn[se.conn] = slices.DeleteFunc(c.byConn[se.conn], func(x *shareSession) bool { return x == se })
	if len(c.byConn[se.conn]) == 0 {
		delete(c.byConn, se.conn)
	}
}

func (c *shareSessions) end(se *shareSession) {
	c.detach(se)
	delete(c.all, se.sessionKey)
	c.parts -= len(se.parts)
	se.ended.Store(true)
	close(se.next)
}

// signalFreed lets one client that was rejected at the session limit try again.
func (c *shareSessions) signalFreed() {
	select {
	case c.freed <- struct{}{}:
	default:
	}
}

// Disconnected ends the sessions of a connection, and releases the records of their members.
func (e *Engine) Disconnected(on *access.Session, mode request.ListenerConfig) {
	c := &e.sessions
	c.mu.Lock()
	ended := slices.Clone(c.byConn[on])
	for _, se := range ended {
		c.end(se)
		c.signalFreed()
	}
	c.mu.Unlock()
	for _, se := range ended {
		e.release(mode, se)
	}
}

// release releases the records of a session that has ended. If that fails, their locks expire.
func (e *Engine) release(mode request.ListenerConfig, se *shareSession) {
	e.sessions.mu.Lock()
	_, back := e.sessions.all[se.sessionKey]
	e.sessions.mu.Unlock()
	if back { // The member has a new session here, whose locks can't be distinguished from the old locks.
		return
	}

	op := newShareRequest(e, &request.Context{Mode: mode}, &se.group, &se.member, epochClose)
	if op.config.Ordered && !se.closed {
		return // The member may still be processing the records.
	}

	for _, p := range se.parts {
		op.part(p)
	}
	op.may = access.OwnPermit
	op.resolve(op.parts)
	op.beginAcks(op.parts)
	if mode.ProxyMode {
		e.tasks.Start(func() { op.finishAcks(e.tasks.Context()) })
	}
}
