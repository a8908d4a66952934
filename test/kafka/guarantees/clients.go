// Package guarantees checks Kafka's guarantees from the clients' side. Clients write and read
// numbered records while leaders and replicas move, topics are deleted and created again, and links
// fail. Package numbered has the rules for the records that each reader must get. Everything but
// the failing links uses Kafka's protocol only. So the same check runs against Apache Kafka.
package guarantees

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/testutil/numbered"
)

// endpoint has the addresses by which clients reach the cluster: those of the brokers, or the address
// of a load balancer.
type endpoint struct {
	name  string
	addrs []string
}

func (d endpoint) client(opts ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(d.addrs...), kgo.MetadataMinAge(250 * time.Millisecond), kgo.MetadataMaxAge(time.Second)}, opts...)...)
}

// writer sends numbered records to all partitions.
type writer struct {
	endpoint
	name          string
	transactional bool // every third transaction is aborted
	gives         bool // it never repeats a record, and goes on after records without an answer
	opts          []kgo.Opt
}

// perRound is how many records a writer sends to each partition before it waits for their outcomes,
// or ends its transaction.
const perRound = 20

// write writes until stop is closed or the topic is deleted.
func (c *check) write(ctx context.Context, w writer, stop <-chan struct{}) error {
	name := fmt.Sprintf("%s at %s, %s", w.name, w.endpoint.name, c.life)
	cl, err := w.client(append(w.opts, kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.DefaultProduceTopic(c.topic),
		kgo.RecordDeliveryTimeout(time.Minute))...)
	if err != nil {
		return err
	}
	defer cl.Close()
	settled := sync.OnceFunc(func() { c.unsettled.Add(-1) })
	defer settled()
	stream := name
	for round := 0; ; round++ {
		select {
		case <-stop:
			return nil
		default:
		}
		err := c.round(ctx, cl, w, stream, round%3 == 2)
		if err == nil {
			settled()
		}
		switch {
		case c.isDeleted():
			return nil
		case err != nil && w.gives && ctx.Err() == nil:
			stream = fmt.Sprintf("%s, after round %d", name, round) // records that it gave up may still be written, after later ones
		case err != nil:
			return fmt.Errorf("%s: %w", name, err)
		}
	}
}

// sent is a record, and the error that the client returned for it.
type sent struct {
	numbered.Stream
	number int
	err    error
}

// round sends perRound records to each partition, one after the other without a wait, and notes
// their outcomes.
func (c *check) round(ctx context.Context, cl *kgo.Client, w writer, name string, abort bool) error {
	if w.transactional {
		if err := cl.BeginTransaction(); err != nil {
			return err
		}
	}
	var all []*sent
	for range perRound {
		for p := range c.partitions {
			s := &sent{Stream: numbered.Stream{Writer: name, Partition: p}}
			s.number = c.ledger.Next(s.Stream)
			all = append(all, s)
			cl.Produce(ctx, &kgo.Record{Partition: p, Key: []byte(name), Value: []byte(strconv.Itoa(s.number))}, func(_ *kgo.Record, err error) { s.err = err })
		}
	}
	err := cl.Flush(ctx)
	if err != nil {
		return err // the outcomes are not known yet
	}
	for _, s := range all {
		err = errors.Join(err, s.err)
	}
	outcome := numbered.Acknowledged
	if w.transactional {
		if abort = abort || err != nil; abort {
			outcome = numbered.Aborted
		}
		if err := cl.EndTransaction(ctx, kgo.TransactionEndTry(!abort)); err != nil {
			return fmt.Errorf("ending a transaction: %w", err)
		}
	}
	for _, s := range all {
		if s.err == nil || outcome == numbered.Aborted {
			c.ledger.Settle(s.Stream, s.number, outcome)
		}
	}
	if w.transactional {
		return nil // the transaction was aborted if a record has failed
	}
	return err
}

// reader reads everything, with a new client from time to time.
type reader struct {
	endpoint
	name      string
	committed bool
	group     string // its consumer group; "" if it has none and keeps its offsets itself
	opts      []kgo.Opt
}

// sessions is how many records a client reads before a new client replaces it.
const sessions = 3000

// read reads until written is closed and all acknowledged records are read, or until the topic is
// deleted. It returns an error if the cluster answers that an offset is out of range.
func (c *check) read(ctx context.Context, rd reader, written <-chan struct{}) (*numbered.Reading, error) {
	name := fmt.Sprintf("%s at %s, %s", rd.name, rd.endpoint.name, c.life)
	got := numbered.NewReading(name, rd.committed)
	for {
		done, err := c.session(ctx, rd, got, written)
		if c.isDeleted() {
			return got, nil
		}
		if err != nil {
			err = fmt.Errorf("%s: %w", name, err)
		}
		if done || err != nil {
			return got, err
		}
	}
}

func (c *check) session(ctx context.Context, rd reader, got *numbered.Reading, written <-chan struct{}) (done bool, err error) {
	opts := append([]kgo.Opt{kgo.FetchMaxWait(100 * time.Millisecond), kgo.ConsumeStartOffset(kgo.NewOffset().AtStart()),
		kgo.ConsumeResetOffset(kgo.NoResetOffset())}, rd.opts...)
	if rd.committed {
		opts = append(opts, kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	}
	var told resumptions
	if rd.group != "" {
		// If the coordinator changes just after a member has left, the next one waits until that
		// member's session ends, in Kafka too.
		opts = append(opts, kgo.SessionTimeout(15*time.Second), kgo.ConsumerGroup(rd.group),
			kgo.ConsumeTopics(c.topic), kgo.DisableAutoCommit(), kgo.BlockRebalanceOnPoll(), kgo.AdjustFetchOffsetsFn(told.note))
	} else {
		from := map[int32]kgo.Offset{}
		for p := range c.partitions {
			from[p] = kgo.NewOffset().At(got.Next(p))
		}
		opts = append(opts, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{c.topic: from}))
	}
	cl, err := rd.client(opts...)
	if err != nil {
		return false, err
	}
	defer cl.CloseAllowingRebalance()
	for n := 0; n < sessions; {
		cl.AllowRebalance()
		poll, cancel := context.WithTimeout(ctx, time.Second) // there may be no more records
		fs := cl.PollFetches(poll)
		cancel()
		if ctx.Err() != nil {
			return false, fmt.Errorf("it does not get to the end: %w", ctx.Err())
		}
		fs.EachError(func(_ string, p int32, e error) {
			var retried *kgo.ErrGroupSession // franz-go joins the group again
			if !errors.Is(e, context.DeadlineExceeded) && !errors.As(e, &retried) {
				err = errors.Join(err, fmt.Errorf("partition %d: %w", p, e))
			}
		})
		if err != nil {
			return false, err
		}
		offsets := told.take()
		if (len(offsets) > 0 || n == 0) && c.isDeleted() {
			return true, nil // the offsets, or a new client's records, may be those of the next topic
		}
		for p, at := range offsets {
			got.Resume(p, at)
		}
		fs.EachRecord(func(r *kgo.Record) {
			n++
			number, _ := strconv.Atoi(string(r.Value)) // the ledger reports keys that no writer has
			got.Take(numbered.Stream{Writer: string(r.Key), Partition: r.Partition}, number, r.Offset)
		})
		if rd.group == "" {
			for p := range c.partitions {
				got.Commit(p, got.Next(p))
			}
		} else {
			commit(ctx, cl, got)
		}
		select {
		case <-written:
			if !c.ledger.Lacks(got) {
				return true, nil
			}
		default:
		}
	}
	return false, nil
}

// commit commits the positions of a group's member. If that fails it will read some records again.
func commit(ctx context.Context, cl *kgo.Client, got *numbered.Reading) {
	now := cl.UncommittedOffsets()
	if cl.CommitUncommittedOffsets(ctx) != nil {
		return
	}
	for _, parts := range now {
		for p, o := range parts {
			got.Commit(p, o.Offset)
		}
	}
}

// resumptions are the offsets at which a member of a group is told to go on.
type resumptions struct {
	mu sync.Mutex
	at map[int32]int64
}

func (r *resumptions) note(_ context.Context, offsets map[string]map[int32]kgo.Offset) (map[string]map[int32]kgo.Offset, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.at == nil {
		r.at = map[int32]int64{}
	}
	for _, parts := range offsets {
		for p, o := range parts {
			r.at[p] = max(o.EpochOffset().Offset, 0) // without a committed offset it goes to the beginning
		}
	}
	return offsets, nil
}

// take returns the new offsets, and forgets them.
func (r *resumptions) take() map[int32]int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	at := r.at
	r.at = nil
	return at
}
