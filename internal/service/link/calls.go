package link

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/coord/group"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/raft/rpc"
)

// Request is an RPC between nodes. The field that is set selects the operation. With only Link and Topics, it asks for
// the node's problems and notes about the link, and for reports on the partitions of these topics that the node leads.
type Request struct {
	Link   string
	Topics []string `json:",omitempty"`
	// WithQueues adds Response.Queues to the reports.
	WithQueues bool `json:",omitempty"`
	// Probe makes the node connect to the source.
	Probe bool `json:",omitempty"`
	// Offsets are committed with group.Copy. The keys are the groups' ids.
	Offsets map[string][]group.Copied `json:",omitempty"`
	// Starts are the start offsets of share groups, by group id. They are committed with group.CopyStarts.
	Starts map[string][]group.CopiedStarts `json:",omitempty"`
	// Places asks which of these group partitions already have a committed offset or a share group's start offset in
	// this cluster.
	Places []groupPartition `json:",omitempty"`
	// Releases let partition leaders advance their log start offsets. The keys are Raft groups.
	Releases map[uint64]release `json:",omitempty"`
	// HighestSchema asks the leader of the _schemas mirror for the highest schema id in it.
	HighestSchema bool `json:",omitempty"`
	// Gaps are the offset ranges that a promotion has skipped. The group coordinator's partition Shard moves the
	// committed offsets past them (group.Advance).
	Gaps  []group.Gap `json:",omitempty"`
	Shard int32       `json:",omitempty"`
	// Verify makes the leader of a partition compare it with its source.
	Verify *adminapi.LinkCommand `json:",omitempty"`
}

// Response answers a Request.
type Response struct {
	Error           string
	Reports         reports
	Problems, Notes []string
	Obstacles       []adminapi.Obstacle `json:",omitempty"`
	Cluster         string              // the source's id, after a probe
	Compared        adminapi.Compared
	Kept            groupsByTopic    `json:",omitempty"` // the groups that keep their own offsets
	Queues          queueStarts      `json:",omitempty"`
	HighestSchema   int32            `json:",omitempty"`
	Filled          []groupPartition `json:",omitempty"` // answers Request.Places
}

// report is what a leader says about a partition. It has only committed facts, so the report of a
// deposed leader is outdated at worst.
type report struct {
	adminapi.Progress
	Term           uint64
	Round          int32
	Active, Failed bool
	// End and Stable are the log's end and last stable offset. Copied is where the source's records end.
	End, Stable, Copied int64
	// Start is the log start offset. First says that the mirror is in its initial sync: it has not caught up since its
	// first record.
	Start int64 `json:",omitempty"`
	First bool  `json:",omitempty"`
}

// reports holds the leaders' reports by Raft group.
type reports map[uint64]report

// of returns the report on a mirror's partition, if there is one for the current metadata.Mirror.Round.
func (r reports) of(t *metadata.Topic, index int32) (report, bool) {
	if index < 0 || int(index) >= len(t.Partitions) {
		return report{}, false
	}
	got := r[t.Partitions[index].Group]
	return got, got.Round == t.Mirror.Round
}

// Handle answers a request on this node. The error is always nil: a failure is part of the response,
// so that its text arrives unchanged.
func (s *Service) Handle(ctx context.Context, req Request) (Response, error) {
	var resp Response
	var err error
	switch {
	case req.Probe:
		resp.Cluster, err = s.probe(ctx, req.Link)
	case req.Offsets != nil:
		resp.Kept, err = commitOffsets(ctx, s, req.Offsets, group.Copy)
	case req.Starts != nil:
		resp.Kept, err = commitOffsets(ctx, s, req.Starts, group.CopyStarts)
	case req.Places != nil:
		resp.Filled = s.filterSynced(ctx, req.Places)
	case req.Releases != nil:
		s.takeReleases(req.Releases)
	case req.HighestSchema:
		resp.HighestSchema, err = s.highestSchema(ctx)
	case req.Gaps != nil:
		err = s.await(ctx, 1, func(_ int, done func(error)) { group.Advance(s.Groups, req.Shard, req.Gaps, done) })
	case req.Verify != nil:
		resp.Compared, err = s.compare(ctx, req.Verify)
	default:
		resp.Reports = s.report(req.Topics)
		if req.WithQueues {
			resp.Queues = s.reportQueues(resp.Reports)
		}
		if r := s.running(req.Link); r != nil {
			resp.Problems, resp.Notes = r.findings.list()
			resp.Obstacles = r.findings.obstacles()
		}
	}
	if err != nil {
		resp.Error = err.Error()
	}
	return resp, nil
}

// probe connects to the source of a link, and returns its cluster id.
func (s *Service) probe(ctx context.Context, link string) (string, error) {
	from := s.newSource(link, "")
	defer from.close()

	md, err := from.describe(ctx, []string{})
	if err != nil {
		return "", err
	}
	if err := from.checkAdvertised(ctx, md); err != nil {
		return "", err
	}
	return from.cluster, nil
}

// await begins n operations, waits for them, and returns the first error.
func (s *Service) await(ctx context.Context, n int, begin func(i int, done func(error))) error {
	ended := make(chan error, n)
	for i := range n {
		begin(i, func(err error) { ended <- err })
	}
	var first error
	for range n {
		result, err := clock.Recv(s.Clock, ctx, ended)
		first = cmp.Or(first, err, result)
	}
	return first
}

// report describes the partitions of some topics that this node leads.
func (s *Service) report(topics []string) reports {
	img := s.Image()
	led := s.ledMirrors()
	out := reports{}
	for _, name := range topics {
		t := img.Topics.At(name)
		if t == nil {
			continue
		}
		for _, part := range t.Partitions {
			p, ok := s.Partitions.Group(part.Group)
			if !ok || p.Leading() == 0 {
				continue
			}
			m := led[part.Group]
			if m == nil {
				m = &mirror{s: s, sourceEnd: -1}
			}
			out[part.Group] = reportOn(p, m)
		}
	}
	return out
}

// reportOn builds the report on a partition that this node leads.
func reportOn(p *partition.Partition, m *mirror) report {
	stable := p.LastStable() // Read first, so that at reflects any promotion that has moved this offset.
	at := p.Mirror().Position()
	st := m.currentState(&at)
	r := report{
		Progress: m.progress(&at),
		Term:     at.Term,
		Round:    at.Round,
		Active:   at.Active,
		Failed:   at.Failure != "",
		End:      at.End,
		Stable:   stable,
		Start:    at.Start,
		First:    st.SourceEnd < 0 || st.Synced < st.Began,
		Copied:   at.End,
	}
	if at.Closed != 0 {
		r.Copied = at.Copied
	}
	return r
}

func (s *Service) endpoint() rpc.Endpoint[Request, Response] {
	return rpc.Endpoint[Request, Response]{Method: rpc.MethodLink, Node: s.Node, Peers: s.Peers, Serve: s.Handle}
}

// Register has the service answer the requests of other nodes.
func (s *Service) Register(m *rpc.Mux) { s.endpoint().Register(m) }

// call sends a request to a node, which may be this one. A response with an error may have results too.
func (s *Service) call(ctx context.Context, node int32, req Request) (Response, error) {
	ctx, cancel := clock.WithTimeout(ctx, s.Clock, s.Timeout+s.Tick)
	defer cancel()
	if node == -1 {
		return Response{}, errors.New("a partition has no leader in this cluster")
	}
	resp, err := s.endpoint().Call(ctx, node, req)
	if err != nil {
		resp.Error = err.Error()
	}
	if resp.Error != "" {
		return resp, fmt.Errorf("node %d: %s", node, resp.Error)
	}
	return resp, nil
}

// callAll sends a request to all reachable nodes, and returns their responses with the first error.
func (s *Service) callAll(ctx context.Context, req Request) ([]Response, error) {
	nodes := slices.Sorted(slices.Values(s.Live()))
	all := make([]Response, len(nodes))
	errs := make([]error, len(nodes))
	calls := clock.Group{Clock: s.Clock}
	for i, node := range nodes {
		calls.Go(func() { all[i], errs[i] = s.call(ctx, node, req) })
	}
	calls.Wait()
	return all, cmp.Or(errs...)
}

// survey asks all nodes for the status of a link and the given topics, and merges their responses.
func (s *Service) survey(ctx context.Context, link string, topics []*metadata.Topic) Response {
	return s.collect(ctx, Request{Link: link, Topics: namesOf(topics)})
}

// collect sends a request to all reachable nodes, and merges the responses that arrive within three ticks.
func (s *Service) collect(ctx context.Context, req Request) Response {
	ctx, cancel := clock.WithTimeout(ctx, s.Clock, 3*s.Tick)
	defer cancel()
	// A slow or failing node shows as reports that are missing.
	all, _ := s.callAll(ctx, req)
	return joinResponses(all)
}

// joinResponses merges the nodes' responses. If two nodes report on one partition, the report with the higher Raft term
// wins.
func joinResponses(all []Response) Response {
	joined := Response{Reports: reports{}, Queues: queueStarts{}}
	for _, resp := range all {
		joined.Problems = append(joined.Problems, resp.Problems...)
		joined.Notes = append(joined.Notes, resp.Notes...)
		joined.Obstacles = append(joined.Obstacles, resp.Obstacles...)
		joined.Filled = append(joined.Filled, resp.Filled...)
		for id, r := range resp.Reports {
			if r.Term > joined.Reports[id].Term {
				joined.Reports[id] = r
				joined.Queues[id] = resp.Queues[id]
			}
		}
	}
	return joined
}
