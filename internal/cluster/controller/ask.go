package controller

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/controller/controllerpb"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/raft/rpc"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// The values of an Answer's status.
const (
	statusDone = iota
	statusNotLeader
	statusUnknown
	statusOverloaded
	statusRefused
	statusNotDone
	statusForgotten
)

// The backoff between the attempts of a request grows from firstBackoff to maxBackoff. An attempt on another node
// times out after attemptTimeout, so that a hung node does not use up the request's deadline. Retries are safe
// because the request keeps its id.
const (
	firstBackoff   = 5 * time.Millisecond
	maxBackoff     = 250 * time.Millisecond
	attemptTimeout = 5 * time.Second
)

// bounded gives ctx a deadline, unless it has one.
func (c *Controller) bounded(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return context.WithCancel(ctx)
	}
	return clock.WithTimeout(ctx, c.cfg.Clock, c.cfg.Timeout)
}

// ask sends a request to the leader, on whichever node it is, and tries again until there is an
// answer or ctx ends. The answer has an item for each item of the request.
func (c *Controller) ask(ctx context.Context, a *controllerpb.Ask, items int) (*controllerpb.Answer, error) {
	if items == 0 && a.GetBarrier() == nil {
		return &controllerpb.Answer{}, nil
	}
	if items > c.cfg.Limits.Items {
		return nil, refuse(ErrPolicy, "%d items in one request, at most %d are allowed", items, c.cfg.Limits.Items)
	}
	ctx, cancel := c.bounded(ctx)
	defer cancel()
	id, err := metadata.NewRequestID(c.machine.Image().Index, rand.Reader)
	if err != nil {
		return nil, err
	}
	a.Id = id[:]
	t := &attempts{c: c, ask: a, backoff: firstBackoff, turn: -1, silent: -1, term: 1}
	for {
		ans, err := t.once(ctx)
		switch {
		case err == nil && len(ans.Items) != items:
			return nil, &CorruptError{What: "call", Reason: fmt.Sprintf("answer with %d items to a request of %d", len(ans.Items), items)}
		case err == nil:
			return ans, nil
		case a.Again && errors.Is(err, ErrClosed): // An earlier attempt may have been carried out.
			return nil, t.giveUp(err)
		case !t.retry(err):
			if a.Again { // The error is about this attempt only.
				err = unknownOutcome(err)
			}
			return nil, err
		case t.term > a.Term && ctx.Err() == nil: // The answer has named a later leader.
			continue
		}
		if err := c.pause(ctx, t.backoff); err != nil {
			return nil, t.giveUp(err)
		}
		t.backoff = min(2*t.backoff, maxBackoff)
	}
}

// attempts is the state of sending one request to the leader.
type attempts struct {
	c       *Controller
	ask     *controllerpb.Ask
	body    []byte
	backoff time.Duration
	turn    int32  // the peer that the round robin chose last, or -1
	silent  int32  // the node that the last attempt did not reach, -1 if there is none
	term    uint64 // the latest term that is known to have a leader
	last    error
}

// once makes one attempt, on the node that probably leads.
func (t *attempts) once(ctx context.Context) (*controllerpb.Answer, error) {
	c := t.c
	s := c.status()
	if t.term = max(t.term, leadersTerm(s)); t.term != t.ask.Term {
		t.ask.Term, t.body = t.term, nil
	}
	if s.Ready {
		return c.execute(ctx, t.ask)
	}
	node := t.target()
	if node < 0 {
		return nil, &multiraft.NotLeaderError{Group: 1, LeaderNode: -1}
	}
	if t.body == nil {
		var err error
		if t.body, err = seal(magicCall, t.ask); err != nil {
			return nil, notEncodable(err)
		}
	}
	ctx, cancel := clock.WithTimeout(ctx, c.cfg.Clock, attemptTimeout)
	defer cancel()
	reply, err := c.cfg.Caller.Call(ctx, node, rpc.MethodController, t.body)
	if err != nil {
		c.hint.CompareAndSwap(node, -1)
		t.silent = node
		if notSent(err) {
			return nil, fmt.Errorf("%w: asking node %d: %w", errNotDone, node, err)
		}
		return nil, unknownOutcome(fmt.Errorf("asking node %d: %w", node, err))
	}
	var ans controllerpb.Answer
	if err := unseal(magicCall, "call", reply, &ans); err != nil {
		return nil, fmt.Errorf("answer of node %d: %w", node, err)
	}
	if ans.Status == statusNotLeader {
		node, t.term = ans.Leader, max(t.term, ans.Term)
	}
	c.hint.Store(node)
	c.learnNodes(&ans)
	return &ans, answerError(&ans)
}

// learnNodes passes the nodes of an answer to Config.Learned, if the answer is newer than this
// node's image.
func (c *Controller) learnNodes(ans *controllerpb.Answer) {
	if c.cfg.Learned == nil || ans.Index <= c.machine.Image().Index {
		return
	}
	var nodes []*metadata.Node
	for _, n := range append(ans.Members, ans.Node) {
		if n == nil {
			continue
		}
		if node, err := nodeFromProto(n); err == nil {
			nodes = append(nodes, node)
		}
	}
	if len(nodes) > 0 {
		c.cfg.Learned(ans.Index, nodes)
	}
}

// notSent reports whether a failed call certainly did not reach the other node.
func notSent(err error) bool {
	for _, e := range []error{transport.ErrPeerUnknown, transport.ErrPeerDown, transport.ErrNotSent, transport.ErrOverloaded, transport.ErrTooLarge} {
		if errors.Is(err, e) {
			return true
		}
	}
	return false
}

// target returns the node to ask, or -1 if there is none besides this one. If no leader is known, it picks the peers
// in round-robin order. It also asks another peer once after the leader was unreachable, because that leader may have
// another address now, which the other nodes know (learnNodes).
func (t *attempts) target() int32 {
	c := t.c
	if c.cfg.Caller == nil {
		return -1
	}
	silent := t.silent
	t.silent = -1
	for _, n := range []int32{c.status().LeaderNode, c.hint.Load()} {
		if n >= 0 && n != c.cfg.NodeID && n != silent {
			return n
		}
	}
	var peers []int32
	if c.cfg.Peers != nil {
		peers = slices.Clone(c.cfg.Peers())
	} else {
		for id := range c.machine.Image().Nodes {
			peers = append(peers, id)
		}
	}
	peers = slices.DeleteFunc(peers, func(id int32) bool { return id == c.cfg.NodeID || id == silent })
	if len(peers) == 0 {
		return -1
	}
	slices.Sort(peers)
	// The round robin goes by node id. An index would skip nodes, because the list omits the unreachable one.
	t.turn = peers[max(0, slices.IndexFunc(peers, func(id int32) bool { return id > t.turn }))]
	return t.turn
}

// retry reports whether another attempt can succeed after err, and remembers whether the request
// may have been carried out.
func (t *attempts) retry(err error) bool {
	t.last = err
	ce := (*CorruptError)(nil)
	switch {
	case errors.Is(err, errForgotten):
		return false
	case errors.Is(err, multiraft.ErrUnknownOutcome), errors.As(err, &ce) && ce.What == "call": // The leader's answer can't be read.
		t.ask.Again, t.body = true, nil
		return true
	case errors.Is(err, multiraft.ErrNotLeader), errors.Is(err, multiraft.ErrOverloaded), errors.Is(err, errNotDone),
		errors.Is(err, multiraft.ErrStopped), errors.Is(err, multiraft.ErrFenced):
		// If the replica here was stopped or fenced, another one can lead.
		return true
	}
	return errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled)
}

// giveUp returns the error of a request that ran out of time.
func (t *attempts) giveUp(cause error) error {
	switch {
	case t.ask.Again:
		return fmt.Errorf("%w: this may have been done, or be done once the cluster's metadata has a leader again (see chronik cluster status): %w",
			multiraft.ErrUnknownOutcome, cause)
	case errors.Is(t.last, multiraft.ErrOverloaded):
		return fmt.Errorf("%w: %w", t.last, cause)
	}
	return fmt.Errorf("%w: %w (last: %w)", ErrNoLeader, cause, t.last)
}

// pause waits for d. It returns an error if ctx ends or the controller is closed before that.
func (c *Controller) pause(ctx context.Context, d time.Duration) error {
	fired, stop := clock.After(c.cfg.Clock, d)
	defer stop()
	if clock.Select(c.cfg.Clock, fired, ctx.Done(), c.stop) == 2 {
		return ErrClosed
	}
	return ctx.Err()
}

// execute decides a request on this node, which must lead. For a node that joins, it also adds the
// learner to the metadata group.
func (c *Controller) execute(ctx context.Context, a *controllerpb.Ask) (*controllerpb.Answer, error) {
	d, err := newDecision(a, c.cfg.Limits.Items)
	if err != nil {
		return nil, err
	}
	var refusal *Error
	if d.cleared, refusal = c.Directories.examine(ctx, a); refusal != nil {
		return nil, refusal
	}
	ans, err := c.decide(ctx, d)
	if err != nil {
		return nil, err
	}
	if n := ans.Node; n != nil && !n.Voter && len(ans.Items) == 1 && ans.Items[0].Error == nil {
		g := c.group.Load()
		if g == nil || g.Membership == nil {
			return nil, refuse(ErrPolicy, "this cluster does not accept new nodes")
		}
		if err := g.AddLearner(ctx, n.MetadataReplica, n.Id); err != nil {
			// The node is registered. When the request is repeated, it becomes a learner.
			return nil, unknownOutcome(fmt.Errorf("adding node %d to the metadata group: %w", n.Id, err))
		}
	}
	return ans, nil
}

// errForgotten says that a repeated request was refused, because the first attempt may have been
// carried out (metadata.Builder.MayHaveForgotten).
var errForgotten = fmt.Errorf("%w: this may have been done: the answer was lost, and so many other changes came since then that the cluster has forgotten it",
	multiraft.ErrUnknownOutcome)

// errNotDone says that another node did nothing, and that the request can be repeated.
var errNotDone = errors.New("not done")

func answerError(a *controllerpb.Answer) error {
	switch a.Status {
	case statusDone:
		return nil
	case statusNotLeader:
		return &multiraft.NotLeaderError{Group: 1, LeaderNode: a.Leader}
	case statusOverloaded:
		return multiraft.ErrOverloaded
	case statusRefused:
		if a.Error == nil {
			return &Error{Kind: ErrInvalidRequest, Msg: "refused by the controller, which gave no reason"}
		}
		return fromProto(a.Error)
	case statusForgotten:
		return errForgotten
	case statusNotDone:
		return fmt.Errorf("%w: %s", errNotDone, a.Error.GetMessage())
	}
	return unknownOutcome(errors.New(a.Error.GetMessage()))
}

// HandleCall answers a call of another node's controller. It never passes the call on: a node that
// does not lead answers which node does. It returns an error only for a call that it can't read.
func (c *Controller) HandleCall(ctx context.Context, from int32, method uint16, body []byte) ([]byte, error) {
	if method != rpc.MethodController {
		return nil, fmt.Errorf("controller: no method %#x", method)
	}
	var a controllerpb.Ask
	if err := unseal(magicCall, "call", body, &a); err != nil {
		return nil, fmt.Errorf("call of node %d: %w", from, err)
	}
	ctx, cancel := c.bounded(ctx)
	defer cancel()
	var ans *controllerpb.Answer
	s := c.status()
	err := c.notLeader(s)
	if s.Ready {
		ans, err = c.execute(ctx, &a)
	} else if refusal := c.Directories.examineAsFollower(ctx, &a, s.LeaderNode); refusal != nil {
		err = refusal
	}
	img := c.machine.Image()
	if err != nil {
		ans = errorAnswer(err)
		ans.Index, ans.Term = img.Index, leadersTerm(c.status())
	}
	if err != nil || a.GetBarrier() != nil { // the caller may not know the leader, or any candidate
		for _, id := range slices.Sorted(maps.Keys(img.Nodes)) {
			ans.Members = append(ans.Members, nodeProto(img.Nodes[id]))
		}
	}
	return seal(magicCall, ans)
}

func errorAnswer(err error) *controllerpb.Answer {
	a := &controllerpb.Answer{Leader: -1, Error: &controllerpb.Error{Message: err.Error()}}
	var nl *multiraft.NotLeaderError
	var refused *Error
	switch {
	case errors.Is(err, errForgotten):
		a.Status = statusForgotten
	case errors.Is(err, multiraft.ErrUnknownOutcome):
		a.Status = statusUnknown
	case errors.As(err, &nl):
		a.Status, a.Leader = statusNotLeader, nl.LeaderNode
	case errors.Is(err, multiraft.ErrNotLeader):
		a.Status = statusNotLeader
	case errors.Is(err, multiraft.ErrOverloaded):
		a.Status = statusOverloaded
	case errors.As(err, &refused):
		a.Status, a.Error = statusRefused, refused.proto()
	default:
		a.Status = statusNotDone
	}
	return a
}
