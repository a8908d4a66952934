package link

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/group"
	"github.com/chronik-go/chronik/internal/metadata"
)

// Method is the call between nodes that carries a Question and its Answer, in JSON.
const Method uint16 = 0x1300

// Question asks a node for one thing. Without any, it asks for its findings about the link and for
// reports on the partitions of Topics that it leads.
type Question struct {
	Link   string
	Topics []string `json:",omitempty"`
	// Probe has the node connect to the source.
	Probe bool `json:",omitempty"`
	// Offsets are for group.Copy, by group. Gaps are for group.Advance in the partition Shard.
	Offsets map[string][]group.Copied `json:",omitempty"`
	Gaps    []group.Gap               `json:",omitempty"`
	Shard   int32                     `json:",omitempty"`
	Verify  *metadata.LinkOrder       `json:",omitempty"`
}

// Answer answers a Question.
type Answer struct {
	Error           string
	Reports         reports
	Problems, Notes []string
	Cluster         string
	Compared        metadata.Compared
	Kept            groupsByTopic `json:",omitempty"` // see uncopied
}

// report is a leader's word on a partition. It has only committed facts, so a deposed leader's is
// outdated at worst.
type report struct {
	metadata.Progress
	Term           uint64
	Round          int32
	Active, Failed bool
	// End and Stable are the log's. Copied is the end of the source's records.
	End, Stable, Copied int64
}

// reports are by Raft group.
type reports map[uint64]report

// of returns the report on a mirror's partition, if there is one of the present round.
func (r reports) of(t *metadata.Topic, index int32) (report, bool) {
	if index < 0 || int(index) >= len(t.Partitions) {
		return report{}, false
	}
	got := r[t.Partitions[index].Group]
	return got, got.Round == t.Mirror.Round
}

// Answer answers a question on this node. A failure is in the answer, so that it arrives as it is.
func (s *Service) Answer(ctx context.Context, q Question) (a Answer, _ error) {
	var err error
	switch {
	case q.Probe:
		from := s.source(q.Link, "")
		defer from.close()
		_, err = from.connect(ctx, "")
		a.Cluster = from.cluster
	case q.Offsets != nil:
		a.Kept, err = s.commitOffsets(ctx, q.Offsets)
	case q.Gaps != nil:
		err = s.await(ctx, 1, func(_ int, done func(error)) { group.Advance(s.Groups, q.Shard, q.Gaps, done) })
	case q.Verify != nil:
		a.Compared, err = s.compare(ctx, q.Verify)
	default:
		a.Reports = s.report(q.Topics)
		if r := s.running(q.Link); r != nil {
			a.Problems, a.Notes = r.findings.list()
		}
	}
	if err != nil {
		a.Error = err.Error()
	}
	return a, nil
}

// await begins n operations, waits for them, and returns the first error.
func (s *Service) await(ctx context.Context, n int, begin func(i int, done func(error))) (first error) {
	ended := make(chan error, n)
	for i := range n {
		begin(i, func(err error) { ended <- err })
	}
	for range n {
		outcome, err := clock.Recv(s.Clock, ctx, ended)
		first = cmp.Or(first, err, outcome)
	}
	return first
}

func (s *Service) report(topics []string) reports {
	out, img, led := reports{}, s.Image(), s.led()
	for _, name := range topics {
		for _, part := range cmp.Or(img.Topics.At(name), &metadata.Topic{}).Partitions {
			p, ok := s.Partitions.Group(part.Group)
			if !ok || p.Leading() == 0 {
				continue
			}
			at, m := p.Mirror().Position(), led[part.Group]
			if m == nil {
				m = &mirror{s: s, sourceEnd: -1}
			}
			r := report{m.progress(&at), at.Term, at.Round, at.Active, at.Failure != "", at.End, p.LastStable(), at.End}
			if at.Closed != 0 {
				r.Copied = at.Copied
			}
			out[part.Group] = r
		}
	}
	return out
}

// ask asks a node, which may be this one.
func (s *Service) ask(ctx context.Context, node int32, q Question) (a Answer, err error) {
	ctx, cancel := clock.WithTimeout(ctx, s.Clock, s.Timeout+s.Tick)
	defer cancel()
	switch node {
	case -1:
		return a, errors.New("a partition has no leader in this cluster")
	case s.Node:
		a, err = s.Answer(ctx, q)
	default:
		body, _ := json.Marshal(q) // texts and numbers can't fail
		if body, err = s.Call(ctx, node, Method, body); err == nil {
			err = json.Unmarshal(body, &a)
		}
	}
	if err != nil {
		a.Error = err.Error()
	}
	if a.Error != "" {
		err = fmt.Errorf("node %d: %s", node, a.Error)
	}
	return a, err
}

// askAll asks the reachable nodes, and returns their answers with the first error.
func (s *Service) askAll(ctx context.Context, q Question) ([]Answer, error) {
	nodes := slices.Sorted(slices.Values(s.Live()))
	g, all, errs := clock.Group{Clock: s.Clock}, make([]Answer, len(nodes)), make([]error, len(nodes))
	for i, node := range nodes {
		g.Go(func() { all[i], errs[i] = s.ask(ctx, node, q) })
	}
	g.Wait()
	return all, cmp.Or(errs...)
}

// survey joins the nodes' answers about a link and some topics. Those of slow nodes are missing.
func (s *Service) survey(ctx context.Context, link string, topics []*metadata.Topic) Answer {
	ctx, cancel := clock.WithTimeout(ctx, s.Clock, 3*s.Tick)
	defer cancel()
	sum := Answer{Reports: reports{}}
	all, _ := s.askAll(ctx, Question{Link: link, Topics: namesOf(topics)})
	for _, a := range all {
		sum.Problems, sum.Notes = append(sum.Problems, a.Problems...), append(sum.Notes, a.Notes...)
		for id, r := range a.Reports {
			if r.Term > sum.Reports[id].Term {
				sum.Reports[id] = r
			}
		}
	}
	return sum
}
