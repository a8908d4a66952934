package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/raft/rpc"
	"github.com/chronik-go/chronik/internal/service/tier"
	"github.com/chronik-go/chronik/internal/storage/objformat"
)

// Request asks a node for its Report.
type Request struct {
	adminapi.BucketQuery
	// Refresh asks the node to refresh its tier.BucketState instead. The report is then empty.
	Refresh bool `json:"Look"`
}

// Report is one node's part of an adminapi.BucketStatus.
type Report struct {
	adminapi.BucketUsage
	Running objformat.Backup // the backup that the node is making, or zero
}

// askTimeout bounds the wait for the nodes' answers.
const askTimeout = 3 * time.Second

func (s *Service) endpoint() rpc.Endpoint[Request, Report] {
	return rpc.Endpoint[Request, Report]{Method: rpc.MethodBackup, Node: s.Tier.Node, Peers: s.Tier.Peers, Serve: s.Handle}
}

// Register has the service answer the requests of other nodes.
func (s *Service) Register(m *rpc.Mux) { s.endpoint().Register(m) }

// Handle answers a request on this node.
func (s *Service) Handle(ctx context.Context, req Request) (Report, error) {
	if req.Refresh {
		s.Tier.Refresh(ctx)
		return Report{}, nil
	}
	return s.Report(req.BucketQuery), nil
}

// Report returns this node's report. A report on one topic omits the cluster-wide tasks.
func (s *Service) Report(q adminapi.BucketQuery) Report {
	r := Report{BucketUsage: s.Tier.Usage(q)}
	if q.Topic != "" {
		return r
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(s.failures)) {
		if err := s.failures[name]; err != nil {
			r.Add(adminapi.BucketUsage{Problems: []string{name + ": " + err.Error()}})
		}
	}
	r.Running = s.running
	return r
}

// RegisterWithoutBucket takes the place of Register on a node without a Service.
func RegisterWithoutBucket(m *rpc.Mux, node int32) {
	serve := func(_ context.Context, req Request) (Report, error) {
		problem := fmt.Sprintf("node %d has no bucket: start it with the --remote-url of the others", node)
		return Report{BucketUsage: adminapi.BucketUsage{Topic: req.Topic, Problems: []string{problem}}}, nil
	}
	rpc.Endpoint[Request, Report]{Method: rpc.MethodBackup, Serve: serve}.Register(m)
}

// askAll sends a request to all nodes. The reports of those that do not answer are zero.
func (s *Service) askAll(ctx context.Context, req Request) []Report {
	ctx, cancel := clock.WithTimeout(ctx, s.clock, askTimeout)
	defer cancel()
	nodes := slices.Sorted(maps.Keys(s.Tier.Image().Nodes))
	reports := make([]Report, len(nodes))
	g := clock.Group{Clock: s.clock}
	for i, node := range nodes {
		if s.Live(node) {
			g.Go(func() { reports[i], _ = s.endpoint().Call(ctx, node, req) })
		}
	}
	g.Wait()
	return reports
}

// refreshAll tells all nodes that the bucket's owner or backups have changed. A node that misses
// this finds the change with its next regular refresh.
func (s *Service) refreshAll(ctx context.Context) { s.askAll(ctx, Request{Refresh: true}) }

// Status implements broker.Backups. It asks the nodes, and not the store.
func (s *Service) Status(ctx context.Context, q adminapi.BucketQuery) adminapi.BucketStatus {
	state := s.Tier.BucketState()
	st := adminapi.BucketStatus{
		BucketUsage: adminapi.BucketUsage{Topic: q.Topic},
		Backups:     append([]objformat.Backup{}, state.Backups...), // never nil, so that the JSON has a list
		Interval:    s.Number(config.BackupInterval),
	}
	if neverRead := state.Owner.Epoch == 0; neverRead && !errors.Is(state.Err, tier.ErrUnclaimed) {
		st.Unlisted = fmt.Sprint(state.Err)
	}
	if t := s.Tier.Image().Topics.At(q.Topic); t != nil {
		st.Partitions = len(t.Partitions)
	}
	for _, r := range s.askAll(ctx, Request{BucketQuery: q}) {
		st.Add(r.BucketUsage)
		for i, b := range st.Backups {
			if b.State == objformat.Begun && b.ID() == r.Running.ID() {
				st.Backups[i].Note = r.Running.Note
			}
		}
	}
	st.Restoring = max(st.Restoring, restoringPartitions(s.Tier.Image()))
	return st
}

// restoreRuns reports whether any partition of the cluster is being restored.
func (s *Service) restoreRuns(ctx context.Context) bool {
	return s.Status(ctx, adminapi.BucketQuery{}).Restoring > 0
}

// restoringPartitions counts the partitions of a restored cluster that accept no records yet.
func restoringPartitions(img *metadata.Image) int {
	if img.PendingRecoveries == 0 {
		return 0
	}
	n := 0
	for _, ref := range img.Groups.All() {
		if ref.Partition.Recovery.Stage == metadata.Restoring {
			n++
		}
	}
	return n
}
