package client

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Kafka reads a log forwards only. To find the newest records, a search reads a window of offsets that ends at the log
// end, then the preceding window, and so on. If a window held few records, the next is four times as large, because
// compaction and transactions leave offsets without records.

// Newest asks for the newest records of a topic that match.
type Newest struct {
	Topic string
	// Partitions to look into, all if it is empty.
	Partitions []int32
	// Before has the offsets below which to search, by partition. If it is empty, Position sets that bound. If neither
	// is set, the search begins at the log end.
	Before   map[int32]int64
	Position Position
	// Forward reverses the search: it returns the oldest records, starting at Before or Position.
	Forward bool
	// Decode gives a record the key and the value that are to be matched and shown. It may be nil,
	// and is called by several goroutines.
	Decode func(*kgo.Record)
	// Match says which records are wanted, nil for all.
	Match func(*kgo.Record) bool
	// Most is how many records to return. The search also stops once Within has elapsed or it has read Bytes bytes. It
	// can then be resumed from Found.Before.
	Most   int
	Within time.Duration
	Bytes  int64
	// Clip is how many bytes of a key, a value and headers are kept; 0 keeps all.
	Clip int
	// Summarize, which may be nil, computes Clipped.Summary from a decoded record before it is truncated. It is called
	// by several goroutines, and its result must not refer to the record's bytes.
	Summarize func(*kgo.Record) any
}

// Found is the result of a search: the matching records, newest first, and how far the search got.
type Found struct {
	Records []Clipped
	// Before is the value of Newest.Before that resumes the search. It is empty if no records remain.
	Before map[int32]int64
	// End has the ends of the partitions, where newer records will be.
	End map[int32]int64
	// Searched counts the records that were examined. They include every record that is newer than Back.
	Searched int64
	Back     time.Time
	// Spent means that the search reached its time or byte limit before it had found enough records.
	Spent bool
	// Unread has the partitions that were left out.
	Unread Unread
}

// Clipped is a record that may be truncated. Size is that of the whole record's key and value.
type Clipped struct {
	*kgo.Record
	Size int
	// Cut means that the value is truncated. Partial means that the value, the key or the headers are truncated.
	Cut, Partial bool
	// Summary is the result of Newest.Summarize.
	Summary any
	// at is the sort key: the record's timestamp, or that of a later record in the partition if that is lower. Sorting
	// by it therefore preserves the offset order of each partition.
	at int64
}

// tail is the part of a partition that has not been read yet.
type tail struct {
	partition, leader int32
	start, next       int64 // its first offset, and the one after its last
	kept              int   // the matches so far, if it is read forwards
	bytes             int32 // bounds the next fetch; 0 stands for fetchBytes
	window            int64
	at                int64 // the lowest time so far, in milliseconds
	committed         bool  // fetches have the isolation level read_committed
	markers           bool  // fetches return transaction markers too
}

const (
	// firstWindow is how many offsets are read at first if one partition is looked into.
	firstWindow = 64
	maxWindow   = 1 << 20
	windowBytes = 32 << 20 // about how much a window has at most
	// fetchBytes bounds one answer. A larger batch comes whole.
	fetchBytes = 1 << 20
)

// Newest returns the newest records of a topic.
func (s *Cluster) Newest(ctx context.Context, q Newest) (*Found, error) {
	id, tails, unread, err := s.tails(ctx, q)
	if err != nil {
		return nil, err
	}
	deadline := time.Now().Add(q.Within)
	out := &Found{Before: map[int32]int64{}, End: map[int32]int64{}, Unread: unread}
	step := s.window
	if q.Forward {
		step = s.forward
	}
	for _, t := range tails {
		out.End[t.partition] = t.next
	}
	var read int64
	rest := map[int32]int64{}
	for {
		oldest := int64(math.MinInt64)
		if len(out.Records) >= q.Most {
			oldest = out.Records[q.Most-1].at
		}
		var open []*tail // may have records that are newer than the oldest of those found
		for _, t := range tails {
			if t.next > t.start && t.at >= oldest && t.kept < q.Most {
				open = append(open, t)
			}
		}
		if len(open) == 0 {
			break
		}
		if time.Now().After(deadline) || read >= q.Bytes {
			out.Spent = true
			break
		}
		var mu sync.Mutex
		err := side(open, func(t *tail) error {
			found, n, bytes, err := step(ctx, q, id, t)
			mu.Lock()
			defer mu.Unlock()
			out.add(q, found, rest)
			out.Searched, read = out.Searched+n, read+bytes
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	out.end(q, tails, rest)
	return out, nil
}

// add merges found into the result, and keeps only the first q.Most records. For each partition, it stores in rest the
// offset of the first record, in search order, that did not fit.
func (f *Found) add(q Newest, found []Clipped, rest map[int32]int64) {
	direction := 1
	if q.Forward {
		direction = -1
	}
	f.Records = append(f.Records, found...)
	slices.SortFunc(f.Records, func(a, b Clipped) int {
		return cmp.Or(cmp.Compare(b.at, a.at), cmp.Compare(a.Partition, b.Partition), direction*cmp.Compare(b.Offset, a.Offset))
	})
	n := min(q.Most, len(f.Records))
	for _, r := range f.Records[n:] {
		if at, ok := rest[r.Partition]; !ok || cmp.Compare(r.Offset, at) == direction {
			rest[r.Partition] = r.Offset
		}
	}
	f.Records = slices.Delete(f.Records, n, len(f.Records))
}

// end notes where the next search begins.
func (f *Found) end(q Newest, tails []*tail, rest map[int32]int64) {
	back := int64(math.MinInt64)
	for _, t := range tails {
		if at, ok := rest[t.partition]; ok && q.Forward {
			t.start = at
		} else if ok {
			t.next = at + 1
		}
		if t.next > t.start {
			if f.Before[t.partition] = t.next; q.Forward {
				f.Before[t.partition] = t.start
			}
			if t.at < math.MaxInt64 {
				back = max(back, t.at)
			}
		}
	}
	if back > math.MinInt64 {
		if q.Forward {
			back = -back
		}
		f.Back = time.UnixMilli(back)
	}
	for p := range f.Unread { // keep the offset, so later pages resume if the partition becomes readable
		if at, ok := q.Before[p]; ok && len(f.Before) > 0 {
			f.Before[p] = at
		}
	}
}

// side calls f for each partition, with at most eight calls running concurrently.
func side[P any](partitions []P, f func(P) error) error {
	var all sync.WaitGroup
	turns := make(chan struct{}, 8)
	errs := make([]error, len(partitions))
	for i, t := range partitions {
		turns <- struct{}{}
		all.Go(func() {
			errs[i] = f(t)
			<-turns
		})
	}
	all.Wait()
	return errors.Join(errs...)
}

// tails returns the offset range to search in each partition, and the partitions that can't be read.
func (s *Cluster) tails(ctx context.Context, q Newest) (id kadm.TopicID, out []*tail, unread Unread, err error) {
	v, unread, err := s.SurveyTopic(ctx, q.Topic, q.Partitions)
	if err != nil {
		return id, nil, nil, err
	}
	var later map[int32]kadm.ListedOffset
	if q.Position.IsTime() {
		later = s.askLeaders(ctx, v.Topics, max(q.Position.Milli(), 0))[q.Topic]
	}
	counted, err := s.countedBounds(ctx, q, v, unread)
	if err != nil {
		return id, nil, nil, err
	}
	for _, p := range v.Topics[q.Topic].Partitions.Sorted() {
		at, bounded := q.Before[p.Partition]
		if len(q.Partitions) > 0 && !slices.Contains(q.Partitions, p.Partition) || len(q.Before) > 0 && !bounded {
			continue
		}
		if err := cmp.Or(unread[p.Partition], later[p.Partition].Err); err != nil {
			unread[p.Partition] = err
			continue
		}
		t := &tail{partition: p.Partition, leader: p.Leader, start: v.Starts[q.Topic][p.Partition].Offset,
			next: v.Ends[q.Topic][p.Partition].Offset, at: math.MaxInt64}
		if !bounded && q.Position != (Position{}) {
			at, _ = q.Position.In(Extent{Start: t.start, End: t.next}, later[p.Partition].Offset, s.now())
			if counted != nil {
				at = counted[p.Partition]
			}
			bounded = true
		}
		if at = max(min(at, t.next), t.start); bounded && q.Forward {
			t.start = at
		} else if bounded {
			t.next = at
		}
		out = append(out, t)
	}
	for _, t := range out {
		if t.window = max(firstWindow/int64(len(out)), 4); q.Forward {
			t.bytes = int32(max(fetchBytes/len(out), 4<<10))
		}
	}
	return v.Topics[q.Topic].ID, out, unread, nil
}

// countedBounds returns the offsets of a search's position if that is a number of records, and otherwise nil.
func (s *Cluster) countedBounds(ctx context.Context, q Newest, v Survey, unread Unread) (map[int32]int64, error) {
	if q.Position.Records() == 0 || len(q.Before) > 0 {
		return nil, nil
	}

	found := TopicPosition{Topic: q.Topic, Pos: q.Position}
	for p := range v.Topics[q.Topic].Partitions {
		if unread[p] == nil && (len(q.Partitions) == 0 || slices.Contains(q.Partitions, p)) {
			log := Extent{Start: v.Starts[q.Topic][p].Offset, End: v.Ends[q.Topic][p].Offset}
			found.All = append(found.All, PartitionPosition{Partition: p, Log: log})
		}
	}
	if err := s.countRecords(ctx, found); err != nil {
		return nil, err
	}

	bounds := map[int32]int64{}
	for _, p := range found.All {
		bounds[p.Partition] = p.At
	}
	return bounds, nil
}

// window reads the t.window offsets before t.next, and lowers t.next to the first of them. If the window holds too many
// bytes, the read restarts with fewer offsets.
func (s *Cluster) window(ctx context.Context, q Newest, id kadm.TopicID, t *tail) (found []Clipped, searched, size int64, err error) {
	from, end, lowest := max(t.next-t.window, t.start), t.next, t.at
	most := max(min(windowBytes, q.Bytes), 1)
	for at := from; at < end; {
		if size > 2*most && searched > 1 { // the records are larger than expected
			t.window = max(min(most/max(size/searched, 1), (end-from)/2), 1)
			found, searched, size = nil, 0, 0
			from, lowest = end-t.window, t.at
			at = from
		}
		records, next, err := s.fetch(ctx, q.Topic, id, t, at)
		if err != nil {
			return nil, searched, size, err
		}
		for _, r := range records {
			if r.Offset >= end {
				break
			}
			searched++
			lowest = min(lowest, r.Timestamp.UnixMilli())
			n := len(r.Key) + len(r.Value)
			size += int64(n)
			if r = q.decoded(r); q.Match == nil || q.Match(r) {
				found = append(found, q.clip(r, n))
				// One more than a page is kept, because the next page begins with it.
				found = found[max(len(found)-1-q.Most, 0):]
			}
		}
		if next <= at { // the log now ends earlier than when the search began
			break
		}
		at = next
	}
	for i := len(found) - 1; i >= 0; i-- { // the time never grows towards older records
		t.at = min(t.at, found[i].Timestamp.UnixMilli())
		found[i].at = t.at
	}
	t.next, t.at = from, lowest
	if searched < t.window/2 || q.Match != nil {
		t.window = min(t.window*4, maxWindow)
	}
	if searched > 0 { // so that a search can end in time
		t.window = max(min(t.window, most/max(size/searched, 1)), 1)
	}
	return found, searched, size, nil
}

// clip returns what a search keeps of a matching record.
func (q *Newest) clip(r *kgo.Record, size int) Clipped {
	c := ClipRecord(r, size, q.Clip)
	if q.Summarize != nil {
		c.Summary = q.Summarize(r)
	}
	return c
}

// ClipRecord copies a record with the beginnings of its key, value and headers, so that the batch
// that it came in is freed. If most is 0, it copies all.
func ClipRecord(r *kgo.Record, size, most int) Clipped {
	most = cmp.Or(most, math.MaxInt)
	c := *r
	c.Key, c.Value = bytes.Clone(r.Key[:min(len(r.Key), most)]), bytes.Clone(r.Value[:min(len(r.Value), most)])
	c.Headers = nil
	left := most
	for _, h := range r.Headers {
		if left -= 1 + len(h.Key) + len(h.Value); left < 0 {
			break
		}
		c.Headers = append(c.Headers, kgo.RecordHeader{Key: strings.Clone(h.Key), Value: bytes.Clone(h.Value)})
	}
	cut := len(r.Value) > most
	return Clipped{Record: &c, Size: size, Cut: cut, Partial: cut || len(r.Key) > most || left < 0}
}

// fetch sends one Fetch request from offset at. It returns the records in the response, and the next offset to fetch.
func (s *Cluster) fetch(ctx context.Context, name string, id kadm.TopicID, t *tail, at int64) ([]*kgo.Record, int64, error) {
	request := LeaderFetch{
		Leader:     t.leader,
		Topic:      name,
		TopicID:    id,
		Partitions: []kmsg.FetchRequestTopicPartition{FetchFrom(t.partition, at, cmp.Or(t.bytes, fetchBytes))},
		Committed:  t.committed,
		Markers:    t.markers,
		MaxBytes:   fetchBytes,
		MaxWait:    5 * time.Second,
		Retry:      true,
	}
	parts, err := s.Fetch(ctx, request)
	if len(parts) != 1 {
		err = cmp.Or(err, errors.New("it is missing from the broker's response"))
		return nil, 0, fmt.Errorf("%s-%d: %w", name, t.partition, err)
	}

	got, next := request.Records(&parts[0])
	if got.Err != nil && next <= at { // Otherwise the next fetch begins at the batch that can't be read.
		return nil, 0, fmt.Errorf("%s-%d: %w", name, t.partition, got.Err)
	}
	return got.Records, next, nil
}

// Record returns the record at an offset, or the first one after it.
func (s *Cluster) Record(ctx context.Context, topic string, partition int32, offset int64) (*kgo.Record, error) {
	topics, err := s.Admin.ListTopicsWithInternal(ctx, topic)
	if err != nil {
		return nil, err
	}
	t := topics[topic]
	if t.Err != nil {
		return nil, fmt.Errorf("topic %s: %w", topic, t.Err)
	}
	p, ok := t.Partitions[partition]
	if !ok {
		return nil, fmt.Errorf("%s has no partition %d", topic, partition)
	}
	if p.Leader < 0 {
		return nil, Unread{partition: kerr.LeaderNotAvailable}.Err()
	}
	at := &tail{partition: partition, leader: p.Leader}
	for from := offset; ; {
		records, next, err := s.fetch(ctx, topic, t.ID, at, from)
		if err != nil || len(records) > 0 {
			return first(records), err
		}
		if next <= from {
			return nil, fmt.Errorf("%s-%d has no record at offset %d or after it", topic, partition, offset)
		}
		from = next
	}
}

func first(records []*kgo.Record) *kgo.Record {
	if len(records) == 0 {
		return nil
	}
	return records[0]
}

// Withheld says why consumers with read_committed do not get some of these records of one topic. A
// record is "aborted", or "pending" while its transaction or an earlier one is open.
func (s *Cluster) Withheld(ctx context.Context, records []*kgo.Record) (map[*kgo.Record]string, error) {
	records = slices.DeleteFunc(slices.Clone(records), func(r *kgo.Record) bool { return !r.Attrs.IsTransactional() })
	if len(records) == 0 {
		return nil, nil
	}
	slices.SortFunc(records, func(a, b *kgo.Record) int {
		return cmp.Or(cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.Offset, b.Offset))
	})
	topics, err := s.Admin.ListTopicsWithInternal(ctx, records[0].Topic)
	if err != nil {
		return nil, err
	}
	t, out := topics[records[0].Topic], map[*kgo.Record]string{}
	var committed []*kgo.Record
	var next int64
	for i, r := range records {
		if i == 0 || r.Partition != records[i-1].Partition || r.Offset >= next {
			from := &tail{partition: r.Partition, leader: t.Partitions[r.Partition].Leader, committed: true}
			if committed, next, err = s.fetch(ctx, r.Topic, t.ID, from, r.Offset); err != nil {
				return nil, err
			}
		}
		if r.Offset >= next {
			out[r] = "pending"
		} else if !slices.ContainsFunc(committed, func(c *kgo.Record) bool { return c.Offset == r.Offset }) {
			out[r] = "aborted"
		}
	}
	return out, nil
}
