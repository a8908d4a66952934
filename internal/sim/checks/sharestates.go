package checks

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/partition/share"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// Observe compares the share state of all replicas that have applied something since the last call.
func (s *Shares) Observe() {
	for _, n := range s.w.Nodes {
		if !n.Up() || n.Process.Core == nil {
			continue
		}
		for _, q := range s.Queues {
			p, ok := n.Process.Core.Partitions().Lookup(q.Topic, q.Index)
			if !ok {
				continue
			}
			q.raft = s.w.raftGroup(p.Group(), q.Topic, q.Index)
			of := viewOf{n.Process.Life, p.ReplicaID()}
			p.Shares().Read(func(st *share.State, index uint64) {
				if q.seen[of] != index {
					q.seen[of] = index
					s.compare(q, n.ID, st, index)
				}
			})
		}
	}
}

func (s *Shares) compare(q *Queue, node int32, st *share.State, index uint64) {
	sum := fullSum(st.Encode())
	if known, ok := q.sums[index]; ok {
		if s.w.Counts["share states compared"]++; sum != known {
			s.w.Fail("%s on node %d: the share state at index %d differs from the one seen there before", q, node, index)
		}
		return
	}
	q.sums[index] = sum
	at, err := st.Progress(ShareGroup, 0, 0)
	if err != nil {
		at.Start = -1
	}
	if index > q.index {
		if at.Start < q.start {
			s.w.Fail("%s on node %d: the share group's start went from %d to %d", q, node, q.start, at.Start)
		}
		q.index, q.start = index, at.Start
	}
	for _, m := range st.Dead(ShareGroup, math.MaxInt64).Marks {
		for at := m.First; at < m.End; at++ {
			q.at(at).dead = true
		}
	}
}

// Unfinished describes a partition in which the group has not reached the end, or returns "".
func (s *Shares) Unfinished() string {
	for _, q := range s.Queues {
		if q.raft == nil || len(q.raft.readHW) == 0 {
			return fmt.Sprintf("%s has had no leader", q)
		}
		if end := q.raft.readHW[len(q.raft.readHW)-1].hw; q.start < end {
			return fmt.Sprintf("%s is at %d of %d", q, q.start, end)
		}
	}
	return ""
}

// Check reads the logs at the end of a run. Each record below the group's start offset must have been
// accepted, or have a dead-letter record.
func (s *Shares) Check() {
	s.Observe()
	if !s.eachRecord(DeadLetterTopic, 0, s.checkDeadLetter) {
		return
	}
	for _, q := range s.Queues {
		for _, at := range slices.Sorted(maps.Keys(q.records)) {
			if r := q.records[at]; r.dead && !r.lettered && at < q.start {
				s.w.Fail("%s: offset %d was dead, and has no dead letter", q, at)
			}
		}
		last := map[string]int64{} // The leader may have compacted further than the replica that is read.
		if q.Compacted != nil {
			s.eachRecord(q.Topic, q.Index, func(at int64, x record.Record) error {
				last[string(x.Key)] = at
				return nil
			})
		}
		s.eachRecord(q.Topic, q.Index, func(at int64, x record.Record) error {
			removable := q.Compacted != nil && (at < last[string(x.Key)] || x.Value == nil)
			if r := q.at(at); at < q.start && !removable && r.accepts == 0 && !r.lettered {
				return fmt.Errorf("the share group has passed offset %d, which is not accepted and has no dead letter", at)
			}
			s.w.Counts["shared records checked in the end"]++
			return nil
		})
	}
}

func (s *Shares) checkDeadLetter(_ int64, deadLetter record.Record) error {
	says := map[string]string{}
	for _, h := range deadLetter.Headers {
		says[strings.TrimPrefix(string(h.Key), "__dlq.errors.")] = string(h.Value)
	}
	i := slices.IndexFunc(s.Queues, func(q *Queue) bool { return q.String() == says["topic"]+"-"+says["partition"] })
	at, err := strconv.ParseInt(says["offset"], 10, 64)
	if i < 0 || err != nil || says["group"] != ShareGroup {
		return fmt.Errorf("a dead letter for no record: %q", says)
	}
	r := s.Queues[i].at(at)
	if r.lettered = true; r.rejects > 0 {
		return nil
	}
	if says["delivery.count"] != fmt.Sprint(s.Limit) {
		return fmt.Errorf("a dead letter for a record that is neither rejected nor at the limit: %q", says)
	}
	s.w.Counts["shared records exhausted"]++
	return nil
}

// eachRecord calls f for the committed records of a partition, and reports whether it has read all.
func (s *Shares) eachRecord(topic string, index int32, f func(offset int64, r record.Record) error) bool {
	replicas, _ := s.w.readableReplicas(s.w.IntactNode().Image().Topics.At(topic).Partitions[index])
	if len(replicas) == 0 {
		return false
	}
	for fetch, at := fetcher(s.w.Config.Store, replicas[0]), replicas[0].LogStart(); ; {
		res, err := fetch(partition.FetchRequest{Offset: at, MaxBytes: 64 << 10, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1, Committed: true, Follower: true})
		if err == nil {
			at, _, err = EachVisible(res.Records, abortedIn(&res), func(h record.Header, batch []byte) error {
				return record.Records(batch, 1<<20, func(r record.Record) error {
					if offset := h.BaseOffset + int64(r.OffsetDelta); offset >= at {
						return f(offset, r)
					}
					return nil
				})
			})
		}
		if err != nil {
			s.w.Fail("%s-%d: %v", topic, index, err)
		}
		if err != nil || len(res.Records) == 0 {
			return err == nil
		}
	}
}
