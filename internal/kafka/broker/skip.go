package broker

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/coord/group"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// An OffsetCommit with adminapi.SkipTag is a skip (group.Coordinator.Skip). It needs only the permissions of a commit,
// because those include the one with which LeaveGroup removes any member.

// skip is offsetCommit.write for a skip. It names the removed members in resp.
func (b *Broker) skip(ctx context.Context, c *offsetCommit, err error, req *kmsg.OffsetCommitRequest, resp *kmsg.OffsetCommitResponse, did *effects) {
	if len(c.partitions) == 0 {
		return
	}

	asked, malformed := adminapi.Get[adminapi.Skip](&req.UnknownTags, adminapi.SkipTag)
	if malformed != nil || req.Generation >= 0 || len(c.partitions) > 1 {
		err = kerr.InvalidRequest
	}

	to := c.partitions[0]
	var skipped group.Skipped
	if err == nil {
		skipped, err = request.Wait(b.env, ctx, b.env.RequestTimeout, func(done func(group.Skipped, error)) {
			b.coordinators.groups.Skip(group.SkipRequest{Group: req.Group, From: asked.From, To: to}, done)
		})
	}
	if err == nil {
		err = skipped.Err
	}
	if err == nil {
		did.noteReplaced(record.TopicPartition{Topic: to.Topic, Partition: to.Partition}, asked.From)
	}

	for _, code := range c.codes {
		*code, _ = b.env.Refusal(c.rc, err)
	}
	adminapi.Put(&resp.UnknownTags, adminapi.SkipTag, adminapi.SkipResult{Removed: skipped.Removed})
}

// skipped logs the members that a skip has removed, and keeps its entry for the offset from being merged with others.
func (l *changeLog) skipped(groupID string, resp *kmsg.OffsetCommitResponse) {
	l.routine = false
	l.skip = true

	result, _ := adminapi.Get[adminapi.SkipResult](&resp.UnknownTags, adminapi.SkipTag) // A refused request has none.
	for _, member := range result.Removed {
		l.result(nil, audit.MemberRemoved, "group", groupID, "member", member)
	}
}
