package link

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/storage/objformat"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// compareBytes is how much of each side is fetched at a time.
const compareBytes = 4 << 20

// verifier compares a partition that this node leads with its source.
type verifier struct {
	*Service
	topic  *metadata.Topic
	p      *partition.Partition
	source *source
	leader leader // the partition at the source
	found  adminapi.Compared
}

// compare compares a partition that this node leads with its source, for about a Tick. With an error
// it returns what it has found until then.
func (s *Service) compare(ctx context.Context, cmd *adminapi.LinkCommand) (adminapi.Compared, error) {
	name := cmp.Or(cmd.Topics...)
	t := s.Image().Topics.At(name)
	p, ok := s.Partitions.Lookup(name, cmd.Partition)
	if !ok || t == nil || t.Mirror == nil {
		return adminapi.Compared{}, partition.ErrUnknownPartition
	}
	v := &verifier{Service: s, topic: t, p: p, source: s.newSource(cmd.Name, t.Mirror.Cluster)}
	defer v.source.close()
	err := v.run(ctx, cmd.From)
	return v.found, err
}

// run compares from an offset on.
func (v *verifier) run(ctx context.Context, from int64) error {
	md, err := v.source.describe(ctx, []string{v.topic.Name})
	if err != nil {
		return err
	}
	v.leader, err = md.leader(v.topic.Name, v.topic.Mirror, v.p.Index())
	if errors.Is(err, errGone) {
		v.found.Difference = err.Error()
		return nil
	}
	if err != nil {
		return err
	}
	if err := v.p.Confirm(ctx); err != nil {
		return err
	}
	if err := v.compareBounds(ctx, from, len(md.topics[v.topic.Name].partitions)); err != nil {
		return err
	}
	began := v.Clock.Now()
	for v.found.Next < v.found.End && v.found.Difference == "" && v.Clock.Now().Sub(began) < v.Tick {
		if err := v.compareNext(ctx); err != nil {
			return err
		}
	}
	return nil
}

// compareBounds compares the ends and the numbers of partitions. It sets found.Next and found.End to the range that
// both sides have below their last stable offsets.
func (v *verifier) compareBounds(ctx context.Context, from int64, sourcePartitions int) error {
	c := &v.found
	c.End = v.p.LastStable()
	if at := v.p.Mirror().Position(); at.Closed != 0 {
		c.End = min(c.End, at.Copied)
	} else if m := v.topic.Mirror; !m.ReadOnly() && int(v.p.Index()) < len(m.Ends) {
		c.End = min(c.End, m.Ends[v.p.Index()]) // A recovery has restored it from object storage.
	}
	start, err := v.sourceOffset(ctx, logStart)
	if err != nil {
		return err
	}
	stable, err := v.sourceOffset(ctx, lastStable)
	if err != nil {
		return err
	}
	end, err := v.sourceOffset(ctx, highWatermark)
	if err != nil {
		return err
	}
	if v.topic.Mirror.ReadOnly() {
		c.Lag = max(end-v.p.HighWatermark(), 0)
		if n := len(v.topic.Partitions); sourcePartitions != n {
			c.Difference = fmt.Sprintf("the source has %d partitions, and the mirror %d so far", sourcePartitions, n)
		}
	}
	if end < c.End {
		c.Difference = fmt.Sprintf("the source ends at offset %d, and the copy at %d", end, c.End)
	}
	c.Next = max(from, v.p.LogStart(), start)
	c.End = min(c.End, stable)
	return nil
}

func (v *verifier) sourceOffset(ctx context.Context, kind offsetKind) (int64, error) {
	got, err := v.source.offsets(ctx, kind, v.leader)
	return got[v.leader.TopicPartition], err
}

// compareNext fetches once from each side, and compares the range that both responses cover.
func (v *verifier) compareNext(ctx context.Context) error {
	c := &v.found
	theirs, err := v.fetchSource(ctx, c.Next)
	if err != nil {
		return err
	}
	ours, err := v.fetchMirror(ctx, c.Next)
	if err != nil {
		return err
	}
	end := min(theirs.end, ours.end, c.End)
	if end <= c.Next {
		return fmt.Errorf("no records came for offset %d", c.Next)
	}
	c.Next = end
	matchRecords(c, theirs.records, ours.records, v.p.Tier().Config().Compaction.Enabled)
	return nil
}

func (v *verifier) fetchSource(ctx context.Context, offset int64) (side, error) {
	req := kmsg.NewPtrFetchRequest()
	req.ReplicaID = -1
	req.SessionEpoch = -1
	req.IsolationLevel = 1
	req.MinBytes = 1
	req.MaxBytes = compareBytes
	req.MaxWaitMillis = int32(v.Timeout.Milliseconds() / 2)
	key := fetchKey{topic: v.topic.Mirror.Topic, name: v.topic.Name, partition: v.leader.Partition}
	key.limitVersion(req)
	addPartition(req, key, fetchPoint{offset: offset, lastEpoch: -1, leaderEpoch: v.leader.epoch})
	resp, err := ask[*kmsg.FetchResponse](ctx, v.source, v.leader.addr, req)
	if err != nil {
		return side{}, err
	}
	if len(resp.Topics) == 0 || len(resp.Topics[0].Partitions) == 0 {
		return side{}, nil
	}
	p := &resp.Topics[0].Partitions[0]
	if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
		return side{}, fmt.Errorf("at the source: %w", err)
	}
	got, err := readSide(p.RecordBatches, p.AbortedTransactions, offset)
	if err != nil {
		return side{}, fmt.Errorf("at the source: %w", err)
	}
	return got, nil
}

// fetchMirror reads this side. It waits until ctx ends for records that come from the bucket.
func (v *verifier) fetchMirror(ctx context.Context, offset int64) (side, error) {
	for {
		res, err := v.p.Fetch(partition.FetchRequest{
			Offset:             offset,
			MaxBytes:           compareBytes,
			CurrentLeaderEpoch: -1,
			LastFetchedEpoch:   -1,
			Committed:          true,
		})
		if _, coming := errors.AsType[*objformat.Pending](err); coming && v.sleep(ctx, nil, v.Tick/50) {
			continue
		}
		if err != nil {
			return side{}, err
		}
		var aborted []record.AbortedTransaction
		for _, a := range res.Aborted {
			aborted = append(aborted, record.AbortedTransaction{ProducerID: a.ProducerID, FirstOffset: a.First})
		}
		return readSide(res.Records, aborted, offset)
	}
}
