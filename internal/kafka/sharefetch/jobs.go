package sharefetch

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/kafka/proxy"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/partition/share"
)

// This file has the code that only share groups with key ordering, delayed delivery or retention of
// unfinished jobs need.

func rulesOf(group config.Values) share.Rules {
	rules := share.Rules{Ordered: group.String(config.ShareOrder) == "key"}
	if group.Int(config.ShareDeliveryDelay) >= 0 {
		rules.Timed = true
		rules.After = group.Duration(config.ShareDeliveryDelay)
	}
	return rules
}

// Needs returns the requirements that a share group places on a topic's retention.
func Needs(img *metadata.Image, group, topic string) partition.ShareNeeds {
	set := img.GroupConfigs.At(group)
	if !config.HasJobConfigs(set) {
		return partition.ShareNeeds{}
	}
	kept, _ := config.ParseKept(set[config.ShareKeep])
	return partition.ShareNeeds{
		Keep:    kept[topic],
		Rules:   rulesOf(config.Layers{}.Group(set)),
		Longest: img.Policies.MaxRetention(topic),
	}
}

// describeJobs returns the status of a group's jobs in a partition, or nil if there is nothing to
// report.
func (e *Engine) describeJobs(p *partition.Partition, call *proxy.ShareCall, waiting share.Waiting) *adminapi.Jobs {
	s := p.Shares()
	jobs := adminapi.Jobs{Scheduled: waiting.Time, Blocked: waiting.Key, Risk: string(s.Risk(call.Group))}
	jobs.Dropped = e.health.dropped(queueID{p.Group(), call.Group})
	jobs.StalledSeconds = int64(e.Stalled(p, call.Group).Seconds())
	if call.WithFinished {
		s.Read(func(st *share.State, _ uint64) { jobs.Finished = st.Finished(call.Group) })
	}
	if waiting == (share.Waiting{}) && jobs.Risk == "" && len(jobs.Finished) == 0 && jobs.Dropped == 0 && jobs.StalledSeconds == 0 {
		return nil
	}
	return &jobs
}

// followLeaders retries an ordered group's acks that failed because of a leader change in proxy mode.
// The client would drop them, and process the records again.
func (op *shareRequest) followLeaders(ctx context.Context) {
	if !op.config.Ordered || !op.rc.Mode.ProxyMode && !op.alwaysForward || op.rc.FromPeer {
		return
	}
	clk := op.engine.env.Clock
	ended := func(p *sharePart) bool { return request.CodeOf(p.ackErr) != kerr.NotLeaderForPartition.Code }
	moved := slices.DeleteFunc(slices.Clone(op.parts), ended)
	for late := clk.Now().Add(request.ReachWait); len(moved) > 0 && clk.Now().Before(late); {
		if clock.Sleep(ctx, clk, request.ReachPause) != nil {
			return
		}
		for _, p := range moved {
			*p = sharePart{Partition: p.Partition, named: true, sent: p.sent, node: proxy.NoNode}
		}
		op.resolve(moved)
		op.beginAcks(moved)
		op.awaitAcks(ctx, moved)
		tried := moved
		moved = slices.DeleteFunc(slices.Clone(moved), ended)
		for _, p := range tried {
			if request.CodeOf(p.ackErr) == kerr.InvalidRecordState.Code {
				p.ackErr = kerr.NotLeaderForPartition // The first try may have ended the locks.
			}
		}
	}
}

// salvageAcks passes an ordered group's acks to the partition leaders even though the client gets
// SHARE_SESSION_NOT_FOUND or NOT_LEADER_OR_FOLLOWER. The client will not resend the acks, and may not contact the new
// leader for a while, so later records with the same keys would be blocked. refusal is the error of the whole request.
func (op *shareRequest) salvageAcks(ctx context.Context, refusal error) {
	if !op.config.Ordered || !op.acked || op.rc.FromPeer || op.epoch == NoSession {
		return
	}
	again := newShareRequest(op.engine, op.rc, &op.member.Group, &op.member.ID, 1)
	again.member.Via = op.member.Via
	again.may = op.may
	again.renews = op.renews
	again.alwaysForward = true
	for _, p := range op.parts {
		moved := request.CodeOf(p.ackErr) == kerr.NotLeaderForPartition.Code && !op.rc.Mode.ProxyMode
		if len(p.sent) > 0 && (moved || errors.Is(refusal, kerr.ShareSessionNotFound)) {
			again.part(p.Partition).sent = p.sent
			again.acked = true
		}
	}
	ctx, cancel := clock.WithTimeout(ctx, op.engine.env.Clock, share.HandoverTime)
	defer cancel()
	again.resolve(again.parts)
	again.beginAcks(again.parts)
	again.finishAcks(ctx)
}

// endUncertainSession ends the session of an ordered group's member that may hold locks which it will
// never acknowledge. In proxy mode the session would otherwise survive, and the records' keys would be
// blocked until the locks expire. The member gets these records again in its next session
// (share.Queue.Relock).
func (op *shareRequest) endUncertainSession() {
	if op.session == nil || !op.config.Ordered || !op.rc.Mode.ProxyMode {
		return
	}
	c := &op.engine.sessions
	c.mu.Lock()
	defer c.mu.Unlock()
	if !op.session.ended.Load() {
		c.end(op.session)
	}
}

// sessionTag is a tagged field of forwarded requests. Its eight bytes identify the member's node and share session
// (share.Via). workerTag is empty, and marks the requests of a partition.ShareMember.Worker.
const (
	sessionTag = 0x63_686e
	workerTag  = 0x63_6857
)

func (op *shareRequest) putSessionTag(tags *kmsg.Tags) {
	tags.Set(sessionTag, binary.BigEndian.AppendUint64(nil, uint64(op.member.Via)))
	if op.member.Worker {
		tags.Set(workerTag, nil)
	}
}

func (op *shareRequest) readSessionTag(tags *kmsg.Tags) {
	if via, _ := adminapi.Bytes(tags, sessionTag); op.rc.FromPeer && len(via) == 8 {
		op.member.Via = int64(binary.BigEndian.Uint64(via))
	}
	if op.rc.FromPeer {
		_, op.member.Worker = adminapi.Bytes(tags, workerTag)
	}
}
