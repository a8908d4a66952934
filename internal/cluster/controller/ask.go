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

// The values of an Answer's status. They are sent between nodes, so their order must not change.
const (
	statusDone       = iota // the request was decided; each item has its own result
	statusNotLeader         // the node does not lead, and names the leader if it knows one
	statusUnknown           // the request may have been carried out
	statusOverloaded        // the leader has no capacity for the request now
	statusRejected          // the whole request was rejected
	statusNotDone           // see errNotDone
	statusForgotten         // see errForgotten
)

// askBackoff is the pause between the attempts of a request.
var askBackoff = clock.Backoff{Min: 5 * time.Millisecond, Max: 250 * time.Millisecond}

// attemptTimeout bounds an attempt on another node, so that a hung node does not use up the request's deadline.
// Retries are safe because the request keeps its id.
const attemptTimeout = 5 * time.Second

// withDefaultTimeout applies Config.Timeout to ctx, unless ctx has a deadline already.
func (c *Controller) withDefaultTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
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
		return nil, reject(ErrPolicy, "%d items in one request, at most %d are allowed", items, c.cfg.Limits.Items)
	}

	ctx, cancel := c.withDefaultTimeout(ctx)
	defer cancel()
	id, err := metadata.NewRequestID(c.machine.Image().Index, rand.Reader)
	if err != nil {
		return nil, err
	}
	a.Id = id[:]

	s := &sender{controller: c, ask: a, lastPeer: noNode, unreachable: noNode, term: 1}
	ans, err := s.run(ctx)
	if err != nil {
		return nil, err
	}
	if len(ans.Items) != items {
		reason := fmt.Sprintf("answer with %d items to a request of %d", len(ans.Items), items)
		return nil, &CorruptError{What: "call", Reason: reason}
	}
	return ans, nil
}

// sender sends one request to the leader, in as many attempts as it takes.
type sender struct {
	controller *Controller
	// ask is the request. Its field Again is set once an attempt may have been carried out.
	ask *controllerpb.Ask
	// body is the encoding of ask. It is reset to nil whenever ask changes.
	body []byte

	lastPeer    int32  // the peer that the round robin chose last, or noNode
	unreachable int32  // the node that the last attempt did not reach, or noNode
	term        uint64 // the latest term that is known to have a leader
	lastErr     error  // the error of the last attempt
}

// run makes attempts until one succeeds, one fails with an error that a retry can't fix, or ctx ends.
func (s *sender) run(ctx context.Context) (*controllerpb.Answer, error) {
	backoff := askBackoff.Min
	for {
		ans, err := s.attempt(ctx)
		if err == nil {
			return ans, nil
		}

		// If an earlier attempt may have been carried out, the outcome is unknown, whatever this attempt's error is.
		if s.ask.Again && errors.Is(err, ErrClosed) {
			return nil, s.giveUp(err)
		}
		if !s.noteFailure(err) {
			if s.ask.Again {
				err = unknownOutcome(err)
			}
			return nil, err
		}

		// If the answer has named the leader of a later term, try that leader at once.
		if s.term > s.ask.Term && ctx.Err() == nil {
			continue
		}
		if err := s.controller.pause(ctx, backoff); err != nil {
			return nil, s.giveUp(err)
		}
		backoff = askBackoff.Next(backoff)
	}
}

// attempt sends the request once, to the node that probably leads.
func (s *sender) attempt(ctx context.Context) (*controllerpb.Answer, error) {
	status := s.controller.status()
	s.term = max(s.term, termOfKnownLeader(status))
	if s.term != s.ask.Term {
		s.ask.Term = s.term
		s.body = nil
	}
	if status.Ready {
		return s.controller.execute(ctx, s.ask)
	}

	node := s.target()
	if node < 0 {
		return nil, &multiraft.NotLeaderError{Group: metadata.MetadataGroup, LeaderNode: noNode}
	}
	return s.call(ctx, node)
}

// call sends the request to another node, and updates what this node knows about the leader and the other nodes.
func (s *sender) call(ctx context.Context, node int32) (*controllerpb.Answer, error) {
	c := s.controller
	if s.body == nil {
		body, err := encodeFrame(magicCall, s.ask)
		if err != nil {
			return nil, notEncodable(err)
		}
		s.body = body
	}

	ctx, cancel := clock.WithTimeout(ctx, c.cfg.Clock, attemptTimeout)
	defer cancel()
	reply, err := c.cfg.Caller.Call(ctx, node, rpc.MethodController, s.body)
	if err != nil {
		c.leaderHint.CompareAndSwap(node, noNode)
		s.unreachable = node
		if notSent(err) {
			return nil, fmt.Errorf("%w: asking node %d: %w", errNotDone, node, err)
		}
		return nil, unknownOutcome(fmt.Errorf("asking node %d: %w", node, err))
	}

	var ans controllerpb.Answer
	if err := decodeFrame(magicCall, "call", reply, &ans); err != nil {
		return nil, fmt.Errorf("answer of node %d: %w", node, err)
	}

	leader := node
	if ans.Status == statusNotLeader {
		leader = ans.Leader
		s.term = max(s.term, ans.Term)
	}
	c.leaderHint.Store(leader)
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
	return errors.Is(err, transport.ErrPeerUnknown) ||
		errors.Is(err, transport.ErrPeerDown) ||
		errors.Is(err, transport.ErrNotSent) ||
		errors.Is(err, transport.ErrOverloaded) ||
		errors.Is(err, transport.ErrTooLarge)
}

// target returns the node to ask, or noNode if there is none besides this one. If no leader is known, it picks the
// peers in round-robin order. It also asks another peer once after the leader was unreachable, because that leader may
// have another address now, which the other nodes know (learnNodes).
func (s *sender) target() int32 {
	c := s.controller
	if c.cfg.Caller == nil {
		return noNode
	}

	unreachable := s.unreachable
	s.unreachable = noNode
	skip := func(id int32) bool { return id == c.cfg.NodeID || id == unreachable }

	for _, leader := range []int32{c.status().LeaderNode, c.leaderHint.Load()} {
		if leader >= 0 && !skip(leader) {
			return leader
		}
	}

	peers := slices.DeleteFunc(c.peers(), skip)
	if len(peers) == 0 {
		return noNode
	}

	// The round robin goes by node id. An index would skip nodes, because the list omits the unreachable one.
	slices.Sort(peers)
	next := slices.IndexFunc(peers, func(id int32) bool { return id > s.lastPeer })
	if next < 0 {
		next = 0
	}
	s.lastPeer = peers[next]
	return s.lastPeer
}

// peers returns the nodes that can be asked for the leader, in a slice that the caller may change.
func (c *Controller) peers() []int32 {
	if c.cfg.Peers != nil {
		return slices.Clone(c.cfg.Peers())
	}
	return slices.Collect(maps.Keys(c.machine.Image().Nodes))
}

// noteFailure records the error of an attempt, and whether the attempt may have been carried out. It reports whether
// another attempt can succeed.
func (s *sender) noteFailure(err error) (retriable bool) {
	s.lastErr = err

	var corrupt *CorruptError
	unreadableAnswer := errors.As(err, &corrupt) && corrupt.What == "call"
	switch {
	case errors.Is(err, errForgotten):
		return false
	case errors.Is(err, multiraft.ErrUnknownOutcome), unreadableAnswer:
		s.ask.Again = true
		s.body = nil
		return true
	case errors.Is(err, multiraft.ErrNotLeader), errors.Is(err, multiraft.ErrOverloaded), errors.Is(err, errNotDone):
		return true
	case errors.Is(err, multiraft.ErrStopped), errors.Is(err, multiraft.ErrFenced):
		return true // The replica on this node was stopped or fenced, but another one can lead.
	}
	return errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled)
}

// giveUp returns the error of a request that ran out of time, or whose controller was closed.
func (s *sender) giveUp(cause error) error {
	switch {
	case s.ask.Again:
		return fmt.Errorf("%w: this may have been done, or be done once the cluster's metadata has a leader again "+
			"(see chronik cluster status): %w", multiraft.ErrUnknownOutcome, cause)
	case errors.Is(s.lastErr, multiraft.ErrOverloaded):
		return fmt.Errorf("%w: %w", s.lastErr, cause)
	}
	return fmt.Errorf("%w: %w (last: %w)", ErrNoLeader, cause, s.lastErr)
}

// pause waits for d. It returns an error if ctx ends or the controller is closed before that.
func (c *Controller) pause(ctx context.Context, d time.Duration) error {
	const stopClosed = 2 // the position of c.stop in the Select below

	fired, stopTimer := clock.After(c.cfg.Clock, d)
	defer stopTimer()
	if clock.Select(c.cfg.Clock, fired, ctx.Done(), c.stop) == stopClosed {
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
	approval, rejection := c.Directories.examine(ctx, a)
	if rejection != nil {
		return nil, rejection
	}
	d.approval = approval

	ans, err := c.decide(ctx, d)
	if err != nil {
		return nil, err
	}

	registered := ans.Node != nil && len(ans.Items) == 1 && ans.Items[0].Error == nil
	if registered && !ans.Node.Voter {
		if err := c.addLearner(ctx, ans.Node); err != nil {
			return nil, err
		}
	}
	return ans, nil
}

// addLearner adds the replica of a registered node to the metadata group.
func (c *Controller) addLearner(ctx context.Context, n *controllerpb.Node) error {
	group := c.group.Load()
	if group == nil || group.Membership == nil {
		return reject(ErrPolicy, "this cluster does not accept new nodes")
	}

	if err := group.AddLearner(ctx, n.MetadataReplica, n.Id); err != nil {
		// The node is registered. When the request is repeated, it becomes a learner.
		return unknownOutcome(fmt.Errorf("adding node %d to the metadata group: %w", n.Id, err))
	}
	return nil
}

// errForgotten says that a repeated request was rejected, because the first attempt may have been
// carried out (metadata.Builder.MayHaveForgotten).
var errForgotten = fmt.Errorf("%w: this may have been done: the answer was lost, "+
	"and so many other changes came since then that the cluster has forgotten it", multiraft.ErrUnknownOutcome)

// errNotDone says that another node did nothing, and that the request can be repeated.
var errNotDone = errors.New("not done")

// answerError returns the error for the status of an answer, or nil. It is the reverse of errorAnswer.
func answerError(a *controllerpb.Answer) error {
	switch a.Status {
	case statusDone:
		return nil
	case statusNotLeader:
		return &multiraft.NotLeaderError{Group: metadata.MetadataGroup, LeaderNode: a.Leader}
	case statusOverloaded:
		return multiraft.ErrOverloaded
	case statusRejected:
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
	if err := decodeFrame(magicCall, "call", body, &a); err != nil {
		return nil, fmt.Errorf("call of node %d: %w", from, err)
	}

	ctx, cancel := c.withDefaultTimeout(ctx)
	defer cancel()
	ans, err := c.executeIfLeader(ctx, &a)

	img := c.machine.Image()
	if err != nil {
		ans = errorAnswer(err)
		ans.Index = img.Index
		ans.Term = termOfKnownLeader(c.status())
	}
	// List the cluster's nodes, because the caller may not know the leader, or any candidate.
	if err != nil || a.GetBarrier() != nil {
		ans.Members = append(ans.Members, nodesProto(img.Nodes)...)
	}
	return encodeFrame(magicCall, ans)
}

// executeIfLeader executes another node's request if this node leads. Otherwise it returns an error.
func (c *Controller) executeIfLeader(ctx context.Context, a *controllerpb.Ask) (*controllerpb.Answer, error) {
	status := c.status()
	if status.Ready {
		return c.execute(ctx, a)
	}

	if rejection := c.Directories.examineAsFollower(ctx, a, status.LeaderNode); rejection != nil {
		return nil, rejection
	}
	return nil, c.notLeader(status)
}

// errorAnswer returns the answer to a request that has failed as a whole.
func errorAnswer(err error) *controllerpb.Answer {
	a := &controllerpb.Answer{Leader: noNode, Error: &controllerpb.Error{Message: err.Error()}}

	var notLeader *multiraft.NotLeaderError
	var rejection *Error
	switch {
	case errors.Is(err, errForgotten):
		a.Status = statusForgotten
	case errors.Is(err, multiraft.ErrUnknownOutcome):
		a.Status = statusUnknown
	case errors.As(err, &notLeader):
		a.Status = statusNotLeader
		a.Leader = notLeader.LeaderNode
	case errors.Is(err, multiraft.ErrNotLeader):
		a.Status = statusNotLeader
	case errors.Is(err, multiraft.ErrOverloaded):
		a.Status = statusOverloaded
	case errors.As(err, &rejection):
		a.Status = statusRejected
		a.Error = rejection.proto()
	default:
		a.Status = statusNotDone
	}
	return a
}
