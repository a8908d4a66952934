package backup

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/metadata"
	"github.com/chronik-go/chronik/internal/remote"
	"github.com/chronik-go/chronik/internal/tier"
)

// Method is the call between nodes that carries a Question and its Report, in JSON.
const Method uint16 = 0x1201

// Question asks a node for its Report or, with Look, to look at the bucket.
type Question struct {
	remote.Query
	Look bool
}

// Report is one node's part of a remote.Status.
type Report struct {
	remote.Usage
	Running remote.Backup
}

// askTimeout bounds the wait for the nodes' answers.
const askTimeout = 3 * time.Second

// Answer answers a question on this node.
func (s *Service) Answer(ctx context.Context, q Question) (Report, error) {
	if q.Look {
		s.Tier.Look(ctx)
		return Report{}, nil
	}
	return s.Report(q.Query), nil
}

// Report returns this node's report.
func (s *Service) Report(q remote.Query) Report {
	r := Report{Usage: s.Tier.Usage(q)}
	if q.Topic != "" {
		return r
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, duty := range slices.Sorted(maps.Keys(s.failures)) {
		if err := s.failures[duty]; err != nil {
			r.Add(remote.Usage{Problems: []string{duty + ": " + err.Error()}})
		}
	}
	r.Running = s.running
	return r
}

// WithoutBucket is Answer for a node without a Service.
func WithoutBucket(node int32) func(context.Context, Question) (Report, error) {
	return func(_ context.Context, q Question) (r Report, _ error) {
		r.Topic = q.Topic
		r.Problems = []string{fmt.Sprintf("node %d has no bucket: start it with the --remote-url of the others", node)}
		return r, nil
	}
}

// ask asks all nodes. The reports of those that do not answer are zero.
func (s *Service) ask(ctx context.Context, q Question) []Report {
	ctx, cancel := clock.WithTimeout(ctx, s.clock, askTimeout)
	defer cancel()
	nodes := slices.Sorted(maps.Keys(s.Tier.Image().Nodes))
	g, all := clock.Group{Clock: s.clock}, make([]Report, len(nodes))
	for i, node := range nodes {
		if s.Live(node) {
			g.Go(func() { all[i], _ = tier.Call(ctx, s.Tier, node, Method, q, s.Answer) })
		}
	}
	g.Wait()
	return all
}

// Status implements broker.Backups. It asks the nodes, and not the store.
func (s *Service) Status(ctx context.Context, q remote.Query) remote.Status {
	st := remote.Status{Backups: append([]remote.Backup{}, s.Tier.Sight().Backups...), Interval: s.Number(config.BackupInterval)}
	if seen := s.Tier.Sight(); seen.Owner.Life == 0 && seen.Err != tier.ErrUnclaimed {
		st.Unlisted = fmt.Sprint(seen.Err)
	}
	st.Topic = q.Topic
	for _, r := range s.ask(ctx, Question{Query: q}) {
		st.Add(r.Answering(q))
		for i, b := range st.Backups {
			if b.State == remote.Begun && b.ID() == r.Running.ID() {
				st.Backups[i].Note = r.Running.Note
			}
		}
	}
	st.Restoring = max(st.Restoring, unsettled(s.Tier.Image()))
	return st
}

// unsettled counts the partitions of a restored cluster that take no records yet.
func unsettled(img *metadata.Image) (n int) {
	if img.PendingRecoveries == 0 {
		return 0
	}
	for _, ref := range img.Groups.All() {
		if ref.Partition.Recovery.Stage == metadata.Restoring {
			n++
		}
	}
	return n
}
