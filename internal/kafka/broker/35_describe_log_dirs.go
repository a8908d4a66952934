package broker

import (
	"cmp"
	"context"
	"os"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// DescribeLogDirs (key 35), 1–5. KIP-113, KIP-827.
//
// v2  flexible
// v3  an error for the whole request
// v4  the volume's size and free space
// v5  whether a directory is cordoned, which none is
//
// A node describes its own directory; it has only one. Null topics mean all partitions in it.
// Partitions that are not there are left out, and those that are named twice are listed once. Chronik's
// own tools also ask for corrupt and failed replicas (adminapi.DamagedTag, TroublesTag).

func init() {
	serve(api{
		key: 35, min: 1, max: 5, handle: handleDescribeLogDirs,
		access:    []need{{auth.Describe, auth.Cluster}},
		audit:     audit.ReadOnly,
		forwarded: true,
	})
}

func handleDescribeLogDirs(b *Broker, ctx context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	resp := make([]*kmsg.DescribeLogDirsResponse, 1)
	err := request.Collect(b.env, ctx, rc, resp, func(_ int, out **kmsg.DescribeLogDirsResponse) (size int64) {
		*out = b.describeLogDirs(ctx, rc, r.(*kmsg.DescribeLogDirsRequest))
		b.hideTransactionalIDs(rc, &(*out).UnknownTags)

		for _, dir := range (*out).Dirs {
			for _, t := range dir.Topics {
				size += int64(itemBytes*(1+len(t.Partitions)) + len(t.Topic))
			}
		}
		(*out).UnknownTags.Each(func(_ uint32, value []byte) { size += int64(len(value)) })
		return size
	})
	return resp[0], err
}

func (b *Broker) describeLogDirs(ctx context.Context, rc *request.Context, req *kmsg.DescribeLogDirsRequest) *kmsg.DescribeLogDirsResponse {
	resp := req.ResponseKind().(*kmsg.DescribeLogDirsResponse)
	may, err := b.authorizer.permitCluster(rc, auth.Describe)
	var answer kmsg.Response
	var forwarded bool
	if err == nil {
		answer, forwarded, err = b.front.route(ctx, rc, may, req)
	}
	if err != nil {
		resp.ErrorCode, _ = b.env.Refusal(rc, err)
		return resp
	}
	if forwarded {
		return answer.(*kmsg.DescribeLogDirsResponse)
	}

	if b.cfg.DataDir == nil {
		resp.ErrorCode = kerr.KafkaStorageError.Code
		return resp
	}
	dir := kmsg.NewDescribeLogDirsResponseDir()
	dir.Dir = b.cfg.DataDir.Path()
	if total, free, err := b.cfg.DataDir.Space(); err == nil {
		dir.TotalBytes, dir.UsableBytes = int64(total), int64(free)
	}
	if adminapi.Has(&req.UnknownTags, adminapi.PlacementTag) && b.cfg.Placement != nil {
		if inputs := b.cfg.Placement(); inputs != nil {
			adminapi.Put(&resp.UnknownTags, adminapi.PlacementTag, inputs)
		}
	}
	if adminapi.Has(&req.UnknownTags, adminapi.ContainmentTag) && b.cfg.Containment != nil {
		adminapi.Put(&resp.UnknownTags, adminapi.ContainmentTag, b.cfg.Containment())
	}
	if adminapi.Has(&req.UnknownTags, adminapi.NotesTag) && b.cfg.Notes != nil {
		adminapi.Put(&resp.UnknownTags, adminapi.NotesTag, b.cfg.Notes())
	}
	img := b.env.Cluster.Image()
	if adminapi.Has(&req.UnknownTags, adminapi.TroublesTag) && b.cfg.Trouble != nil {
		adminapi.Put(&resp.UnknownTags, adminapi.TroublesTag, b.troubles(img))
	}
	if adminapi.Has(&req.UnknownTags, adminapi.SigningKeysTag) && b.cfg.SigningKeys != nil {
		adminapi.Put(&resp.UnknownTags, adminapi.SigningKeysTag, b.cfg.SigningKeys())
	}
	withDamage := adminapi.Has(&req.UnknownTags, adminapi.DamagedTag)
	if withDamage {
		resp.UnknownTags.Set(adminapi.DamagedTag, nil)
	}
	if req.Topics == nil {
		for _, t := range img.Topics.All() {
			b.addLogDirTopic(&dir, t, withDamage, func(int32) bool { return true })
		}
		slices.SortFunc(dir.Topics, func(a, b kmsg.DescribeLogDirsResponseDirTopic) int {
			return cmp.Compare(a.Topic, b.Topic)
		})
	}
	asked, order := askedLogs(req.Topics)
	for _, name := range order {
		if t := img.Topics.At(name); t != nil {
			b.addLogDirTopic(&dir, t, withDamage, func(index int32) bool { return asked[name][index] })
		}
	}
	resp.Dirs = append(resp.Dirs, dir)
	return resp
}

// hideTransactionalIDs removes the budgets' holders that are transactional ids which the user may not describe. The
// permission to describe the cluster reveals the names of groups and topics, as in Kafka, but not these.
func (b *Broker) hideTransactionalIDs(rc *request.Context, tags *kmsg.Tags) {
	report, err := adminapi.Get[adminapi.Containment](tags, adminapi.ContainmentTag)
	if err != nil {
		return
	}

	for i, budget := range report.Budgets {
		switch budget.Name {
		case adminapi.TransactionalIDs, adminapi.TransactionalIDCount, adminapi.OpenTransactions:
			if !b.guard.Sees(rc.Subject, auth.Describe, auth.TransactionalID, budget.Holder) {
				report.Budgets[i] = adminapi.Budget{Name: budget.Name, Used: budget.Used, Limit: budget.Limit, Rejecting: budget.Rejecting}
			}
		}
	}
	adminapi.Put(tags, adminapi.ContainmentTag, report)
}

// askedLogs returns the partitions of a request by topic, and the topics in the order of the
// request.
func askedLogs(topics []kmsg.DescribeLogDirsRequestTopic) (asked map[string]map[int32]bool, order []string) {
	asked = make(map[string]map[int32]bool, len(topics))
	for i := range topics {
		t := &topics[i]
		if asked[t.Topic] == nil {
			asked[t.Topic] = make(map[int32]bool, len(t.Partitions))
			order = append(order, t.Topic)
		}
		for _, index := range t.Partitions {
			asked[t.Topic][index] = true
		}
	}
	return asked, order
}

// addLogDirTopic adds the partitions of t that are asked for and have a replica on this node.
func (b *Broker) addLogDirTopic(dir *kmsg.DescribeLogDirsResponseDir, t *metadata.Topic, withDamage bool, asked func(index int32) bool) {
	out := kmsg.NewDescribeLogDirsResponseDirTopic()
	out.Topic = t.Name
	for _, p := range t.Partitions {
		if !asked(p.Index) {
			continue
		}
		local, ok := b.env.Partitions.Replica(p.Group)
		if !ok {
			continue
		}
		part := kmsg.NewDescribeLogDirsResponseDirTopicPartition()
		// The files have committed records only, so that the offset lag is always 0.
		part.Partition, part.Size = p.Index, local.Size()
		if withDamage && len(local.Damage()) > 0 {
			part.UnknownTags.Set(adminapi.DamagedTag, nil)
		}
		out.Partitions = append(out.Partitions, part)
	}
	if len(out.Partitions) > 0 {
		dir.Topics = append(dir.Topics, out)
	}
}

// troubles lists this node's failed replicas, by topic and cause. Blocked dead-letter records have an
// entry for each reason.
func (b *Broker) troubles(img *metadata.Image) (all []adminapi.Trouble) {
	dlq := b.shares.RefusedDeadLetters()
	for _, name := range b.view.sortedTopics(img) {
		first := len(all)
		for _, p := range img.Topics.At(name).Partitions {
			add := func(cause adminapi.Cause, detail string) {
				i := first + slices.IndexFunc(all[first:], func(t adminapi.Trouble) bool {
					return t.Cause == cause && (cause != adminapi.DeadLettersBlocked || t.Detail == detail)
				})
				if i < first {
					i, all = len(all), append(all, adminapi.Trouble{Cause: cause, Topic: name, Detail: detail})
				}
				if all[i].Partitions = append(all[i].Partitions, p.Index); cause == adminapi.Forbidden {
					all[i].User = os.Geteuid()
				}
			}
			if cause, detail := b.cfg.Trouble(p); cause != "" {
				add(cause, detail)
				continue
			}
			for _, reason := range dlq[p.Group] {
				add(adminapi.DeadLettersBlocked, reason)
			}
		}
	}
	return all
}
