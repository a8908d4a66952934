package broker

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/coord/group"
	"github.com/chronik-go/chronik/internal/kafka/access"
	"github.com/chronik-go/chronik/internal/kafka/proxy"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/partition/share"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// Shares is the broker's part of share groups (KIP-932). It connects the coordinators with the
// leaders of partitions (this file), keeps the sessions of members (share_session.go), takes their
// acks and gives them records (share_request.go, share_take.go), and writes dead letters.
type Shares struct {
	*request.Background
	b        *Broker
	configs  request.PerImage[*sync.Map] // *shareConfig by group; under "" for groups without configs
	sessions shareSessions
	refusals sessionRefusals
	letters  deadLetters
}

func newShares(b *Broker) *Shares {
	s := &Shares{Background: request.NewBackground(b.env.Clock), b: b}
	s.sessions.all, s.sessions.byConn = map[sessionKey]*shareSession{}, map[*access.Session][]*shareSession{}
	s.letters.Shares, s.letters.listed, s.letters.refused = s, map[letterJob]bool{}, map[letterJob]wrongLetterTopic{}
	return s
}

// SharesOf returns the broker's part of share groups.
func SharesOf(b *Broker) *Shares { return b.shares }

// shareConfig has the configs in force for a share group.
type shareConfig struct {
	share.Settings
	config.Values
	renew       bool
	maxSessions int
}

func (s *Shares) config(img *metadata.Image, id string) *shareConfig {
	known, set := s.configs.Of(img, func() *sync.Map { return &sync.Map{} }), img.GroupConfigs.At(id)
	if len(set) == 0 {
		id = ""
	}
	if c, ok := known.Load(id); ok {
		return c.(*shareConfig)
	}
	l := s.b.configLayers(img)
	v := l.Group(set)
	c := &shareConfig{Values: v, renew: v.Bool(config.ShareRenew), maxSessions: int(l.BrokerNumber(config.ShareMaxSessions)), Settings: share.Settings{
		LockDuration: v.Duration(config.ShareLockDuration), DeliveryLimit: int16(v.Int(config.ShareDeliveryLimit)),
		MaxLocks: v.Int(config.ShareMaxLocks), Delay: v.Duration(config.ShareRedeliveryDelay),
		Committed: v.String(config.ShareIsolation) == "read_committed",
	}}
	known.Store(id, c)
	return c
}

func (s *Shares) settings(id string) share.Settings {
	return s.config(s.b.env.Cluster.Image(), id).Settings
}

// Timeouts implements group.Config.Share.
func (s *Shares) Timeouts(id string) (session, heartbeat time.Duration) {
	c := s.config(s.b.env.Cluster.Image(), id)
	return c.Duration(config.ShareSessionTimeout), c.Duration(config.ShareHeartbeatInterval)
}

// requireVersion comes before a request that may be the first use of a feature. While the cluster
// has older nodes, it returns an error that clients retry.
func requireVersion(b *Broker, ctx context.Context, version uint32, feature string) error {
	if b.cfg.RequireVersion == nil {
		return nil
	}
	ctx, cancel := clock.WithTimeout(ctx, b.env.Clock, b.env.RequestTimeout)
	defer cancel()
	if err := b.cfg.RequireVersion(ctx, version); err != nil {
		b.env.Complain("clients wait for a feature that all nodes must know", "feature", feature, "error", err)
		return request.Coded(kerr.CoordinatorNotAvailable, feature+" can't be used yet: "+err.Error())
	}
	return nil
}

// neverRequired reports that requireVersion has never succeeded. Then the cluster has no groups of
// the types that need the version, and a coordinator may be too old to say so.
func neverRequired(b *Broker, ctx context.Context, version uint32) bool {
	if b.env.Cluster.Image().MinVersion >= version {
		return false
	}
	img, outdated := b.env.LatestImage(ctx)
	return !outdated && img.MinVersion < version
}

// creatingRequest is memberRequest for a request that may create a share group.
func (s *Shares) creatingRequest(ctx context.Context, rc *request.Context, id string, req kmsg.Request) (kmsg.Response, error) {
	if s.b.guard.Sees(rc.Subject, auth.Read, auth.Group, id) {
		if len(id) > share.MaxID {
			return nil, request.Coded(kerr.InvalidGroupID, fmt.Sprintf("the id of a share group has at most %d bytes", share.MaxID))
		}
		if err := requireVersion(s.b, ctx, transport.ShareVersion, "share groups"); err != nil {
			return nil, err
		}
	}
	answer, err := s.b.memberRequest(ctx, rc, id, s.b.env.RequestTimeout, req)
	if answer == nil && err == nil {
		_, err = s.b.env.PresentImage(ctx) // The group's configs and topics may be new.
	}
	return answer, err
}

// replica returns this node's replica in a Raft group, or nil.
func (s *Shares) replica(raftGroup uint64) *partition.Partition {
	p, _ := s.b.env.Partitions.Replica(raftGroup)
	local, _ := p.(*partition.Partition)
	return local
}

// Change implements group.Config.ChangeShares.
func (s *Shares) Change(c group.ShareCall, done func([]error)) {
	each := slices.Repeat([]error{group.ErrNotAvailable}, len(c.Changes))
	if !s.Start(func() { s.change(&c, each); done(each) }) {
		done(each)
	}
}

func (s *Shares) change(c *group.ShareCall, each []error) {
	b := s.b
	// An old image could have another share.auto.offset.reset, or lack a topic that exists.
	img, outdated := b.env.LatestImage(s.Context())
	log := b.offsetsPartition(img, c.Group)
	if outdated || log == nil {
		return
	}
	cfg := s.config(img, c.Group)
	call := proxy.ShareCall{Group: c.Group, Stamp: share.Stamp{Log: log.Group, Term: c.Term, Sequence: c.Sequence}, Committed: cfg.Committed}
	call.Timestamp, _ = config.ResetTimestamp(cfg.String(config.ShareOffsetReset), b.env.Clock.Now())
	var asked []int
	for i, ch := range c.Changes {
		each[i] = nil // A deleted topic needs nothing.
		if t := img.TopicsByID.At(ch.Topic); t != nil && int(ch.Index) < len(t.Partitions) {
			call.Items = append(call.Items, proxy.ShareItem{RaftGroup: t.Partitions[ch.Index].Group, Kind: ch.Kind, Start: ch.Start})
			asked = append(asked, i)
		}
	}
	for i, r := range s.askLeaders(s.Context(), &call) {
		if each[asked[i]] = kerr.ErrorForCode(r.Code); r.Code == request.CodeOf(share.ErrFull) {
			each[asked[i]] = share.ErrFull
		}
	}
}

// askLeaders passes each item of a call to its partition's leader. It waits out an election.
func (s *Shares) askLeaders(ctx context.Context, call *proxy.ShareCall) []proxy.ShareResult {
	clk := s.b.env.Clock
	unreached := proxy.ShareResult{ShareProgress: proxy.ShareProgress{Code: kerr.NotLeaderForPartition.Code, Start: -1, Lag: -1}}
	results := slices.Repeat([]proxy.ShareResult{unreached}, len(call.Items))
	for late := clk.Now().Add(request.ReachWait); ; {
		byNode := map[int32][]int{}
		for i, it := range call.Items {
			if node, _ := s.b.env.Cluster.Leader(it.RaftGroup); node >= 0 && results[i] == unreached {
				byNode[node] = append(byNode[node], i)
			}
		}
		var work []func()
		for _, node := range slices.Sorted(maps.Keys(byNode)) {
			work = append(work, func() { s.askNode(ctx, node, call, byNode[node], results) })
		}
		request.InParallel(clk, work, request.ParallelLookups)
		if !slices.Contains(results, unreached) || !clk.Now().Before(late) || clock.Sleep(ctx, clk, request.ReachPause) != nil {
			return results
		}
	}
}

// askNode sets the results of the items with these indexes, as far as the node answers.
func (s *Shares) askNode(ctx context.Context, node int32, call *proxy.ShareCall, indexes []int, results []proxy.ShareResult) {
	for some := range slices.Chunk(indexes, proxy.MaxShareItems) {
		part := *call
		part.Items = nil
		for _, i := range some {
			part.Items = append(part.Items, call.Items[i])
		}
		var got []proxy.ShareResult
		var err error
		ctx, cancel := clock.WithTimeout(ctx, s.b.env.Clock, request.CallTimeout)
		if node == s.b.env.Cluster.NodeID() {
			got = s.answerCall(ctx, &part)
		} else {
			got, err = proxy.AskShares(ctx, s.b.env.Forwarder, node, &part)
		}
		if cancel(); err != nil {
			return
		}
		for k, i := range some {
			results[i] = got[k]
		}
	}
}

// answerCall carries out a call on the node that leads its partitions.
func (s *Shares) answerCall(ctx context.Context, call *proxy.ShareCall) []proxy.ShareResult {
	results, work := make([]proxy.ShareResult, len(call.Items)), make([]func(), len(call.Items))
	for i, it := range call.Items {
		work[i] = func() {
			r := &results[i]
			r.Start, r.Lag = -1, -1
			r.Code = request.CodeOf(s.answerItem(ctx, call, it, r))
		}
	}
	request.InParallel(s.b.env.Clock, work, proxy.MaxShareItems)
	return results
}

func (s *Shares) answerItem(ctx context.Context, call *proxy.ShareCall, it proxy.ShareItem, r *proxy.ShareResult) (err error) {
	p := s.replica(it.RaftGroup)
	if p == nil {
		return kerr.NotLeaderForPartition
	}
	if it.Kind == 0 {
		if err := p.Confirm(ctx); err != nil {
			return err
		}
		if at, _, err := p.Shares().Progress(call.Group); err == nil {
			r.Start, r.Lag, r.Epoch = at.Start, at.Lag, p.LeaderEpoch()
		}
		r.Limit = s.Limit(p, call.Group)
		return nil
	}
	if it.Start < 0 {
		end := p.Readable(call.Committed)
		if it.Start, _, _, err = p.ListOffset(ctx, call.Timestamp, -1, call.Committed); err != nil {
			return err
		}
		if it.Start < 0 { // All records are older.
			it.Start = end
		}
	}
	return s.commit(ctx, p, share.Op{Kind: it.Kind, Group: call.Group, Stamp: call.Stamp, Start: it.Start})
}

func (s *Shares) commit(ctx context.Context, p *partition.Partition, op share.Op) error {
	var o verdict
	p.Shares().Commit(op, o.done)
	return o.wait(s.b, ctx)
}

// verdict is the future outcome of a request to a partition.
type verdict struct{ request.Future[error] }

func (o *verdict) done(err error) { o.Set(err, nil) }

func (o *verdict) wait(b *Broker, ctx context.Context) error {
	err, late := o.Await(b.env, ctx, b.env.RequestTimeout)
	if late != nil {
		return kerr.RequestTimedOut
	}
	return err
}
