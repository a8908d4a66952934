package main

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// fleet is the load of many applications with default clients: -producers producers with a new key for
// each record, and -groups consumer groups of -members members that read along and commit.
type fleet struct {
	*bench
	topic   string
	fail    context.CancelCauseFunc
	writers []*kgo.Client

	written, read atomic.Int64 // records; each group reads all
	delays        atomic.Pointer[distribution]
	straggler     *straggler // the last group, which then counts in neither read nor delays; may be nil

	acks    atomic.Pointer[ackTimer] // nil unless produce latencies are measured
	stopped atomic.Bool              // the producers end before their time
}

// straggler is a group that may fall behind.
type straggler struct {
	paused atomic.Bool
	read   atomic.Int64 // records
}

// take counts the records of a poll, once the group is not paused.
func (s *straggler) take(ctx context.Context, fetches kgo.Fetches) {
	for s.paused.Load() && ctx.Err() == nil {
		time.Sleep(100 * time.Millisecond)
	}
	s.read.Add(int64(fetches.NumRecords()))
}

// runFleet measures the fleet at -rate records a second, or at full speed if that is 0.
func (b *bench) runFleet(ctx context.Context) error {
	return b.withFleet(ctx, func(run load) error {
		m, err := b.measure(run)
		if err == nil {
			(&fleet{bench: b}).describe(m)
		}
		return err
	})
}

// withFleet assembles the fleet, and calls work with its load.
func (b *bench) withFleet(ctx context.Context, work func(load) error) error {
	f := &fleet{bench: b}
	return f.assemble(ctx, func(ctx context.Context) error {
		return work(func(d time.Duration, delays *distribution) (int64, error) { return f.run(ctx, d, delays) })
	})
}

// punctual returns how many groups read along all the time.
func (f *fleet) punctual() int {
	if f.straggler != nil {
		return f.groups - 1
	}
	return f.groups
}

// assemble makes the topic and the clients, calls work once the groups are complete, and ends the clients.
func (f *fleet) assemble(ctx context.Context, work func(context.Context) error) (err error) {
	b := f.bench
	if f.topic, err = b.topic(ctx, b.partitions); err != nil {
		return err
	}
	var readers sync.WaitGroup
	defer readers.Wait()
	ctx, f.fail = context.WithCancelCause(ctx)
	defer f.fail(nil)
	for range b.producers {
		cl, err := b.client(kgo.RecordPartitioner(kgo.StickyKeyPartitioner(nil)), kgo.MaxBufferedRecords(max(b.waiting/b.producers, 1)))
		if err != nil {
			return err
		}
		defer cl.Close()
		f.writers = append(f.writers, cl)
	}
	var groups []string
	for i := range b.groups {
		group := fmt.Sprint(f.topic, "-", i)
		groups = append(groups, group)
		take := f.take
		if i == f.punctual() {
			take = f.straggler.take
		}
		for range b.perGroup {
			readers.Go(func() { f.fail(f.readAlong(ctx, group, take)) })
		}
	}
	if err := f.await(ctx, "the groups' members", func() bool { return f.assembled(ctx, groups) }); err != nil {
		return err
	}
	return work(ctx)
}

func (f *fleet) await(ctx context.Context, what string, done func() bool) error {
	err := poll.Every(10*time.Millisecond).For(time.Minute).Wait(ctx, what, done)
	return cmp.Or(err, context.Cause(ctx))
}

func (f *fleet) assembled(ctx context.Context, groups []string) bool {
	for _, name := range groups {
		found, _ := kadm.NewClient(f.writers[0]).DescribeGroups(ctx, name) // The next try may succeed.
		if g := found[name]; g.State != "Stable" || len(g.Members) < f.perGroup {
			return false
		}
	}
	return true
}

// readAlong is a member of a group.
func (f *fleet) readAlong(ctx context.Context, group string, take func(context.Context, kgo.Fetches)) error {
	return f.poll(ctx, take, kgo.ConsumerGroup(group), kgo.Balancers(kgo.RangeBalancer()))
}

// poll is a consumer of the topic. It passes its records to take until ctx ends or a fetch fails.
func (f *fleet) poll(ctx context.Context, take func(context.Context, kgo.Fetches), opts ...kgo.Opt) error {
	cl, err := f.client(append(opts, kgo.ConsumeTopics(f.topic), kgo.FetchMaxWait(500*time.Millisecond))...)
	if err != nil {
		return err
	}
	defer cl.Close()
	for {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return err
		}
		take(ctx, fetches)
	}
}

// take counts and times the records of a poll. At full speed it times only a sample, because it shares
// the cores.
func (f *fleet) take(_ context.Context, fetches kgo.Fetches) {
	now := time.Now()
	for r := range fetches.RecordsAll() {
		if f.rate > 0 || r.Offset%16 == 0 {
			f.delays.Load().add(now.Sub(timeInKey(r)))
		}
	}
	f.read.Add(int64(fetches.NumRecords()))
}

// run writes for some time, waits until all groups have read everything, and returns the number of records.
func (f *fleet) run(ctx context.Context, d time.Duration, delays *distribution) (int64, error) {
	f.delays.Store(delays)
	before, end := f.written.Load(), time.Now().Add(d)
	var writing sync.WaitGroup
	for _, cl := range f.writers {
		writing.Go(func() { f.write(ctx, cl, end) })
	}
	writing.Wait()
	err := f.await(ctx, "the last records", func() bool { return f.read.Load() >= f.written.Load()*int64(f.punctual()) })
	return f.written.Load() - before, err
}

// write is one producer. A record's key is the time at which it was sent. At a fixed rate, records come
// at random times, as those of independent applications do.
func (f *fleet) write(ctx context.Context, cl *kgo.Client, end time.Time) {
	value := payload(f.size)
	acknowledged := f.acknowledged // This allocates once, and not for each record.
	for due := time.Now(); ctx.Err() == nil && !f.stopped.Load(); {
		if f.rate > 0 {
			due = due.Add(time.Duration(rand.ExpFloat64() * float64(time.Second) * float64(f.producers) / float64(f.rate)))
			time.Sleep(min(time.Until(due), time.Until(end)))
		}
		now := time.Now()
		if !now.Before(end) {
			break
		}
		cl.Produce(ctx, f.record(now, value), acknowledged)
	}
	_ = cl.Flush(ctx) // It fails only with ctx.
}

func (f *fleet) record(now time.Time, value []byte) *kgo.Record {
	return &kgo.Record{Topic: f.topic, Key: binary.BigEndian.AppendUint64(nil, uint64(now.UnixNano())), Value: value}
}

func timeInKey(r *kgo.Record) time.Time {
	return time.Unix(0, int64(binary.BigEndian.Uint64(r.Key)))
}

func (f *fleet) acknowledged(r *kgo.Record, err error) {
	if err != nil {
		f.fail(err)
	}
	f.written.Add(1)

	timer := f.acks.Load()
	if timer != nil && !timeInKey(r).Before(timer.from) {
		timer.latencies.add(time.Since(timeInKey(r)))
	}
}

func (f *fleet) describe(m measured) {
	bytes := m.done * int64(f.size)
	each := figure{value: float64(m.servers.Written) / float64(bytes*int64(f.replication)), unit: writtenUnit, less: true}
	speed, busy := throughput(bytes, m.elapsed), cores(m.cpu, m.elapsed)
	figures := []figure{speed, p99(m.latency), cpuPerMB(m.cpu, bytes), m.diskWrites(), each}
	rate := "full speed"
	if f.rate > 0 {
		rate = fmt.Sprintf("%d/s", f.rate)
		figures = []figure{p50(m.latency), p99(m.latency), busy.asMain(), m.diskWrites()}
	}
	f.report(fmt.Sprintf("fleet (%s, %d producers, %d groups, %s): %.1f MB/s, to the consumers %v; servers: "+
		"%.2f written for each byte, %.1f cpu-ms/MB, %.2f cores; whole machine: %.0f disk writes/s",
		rate, f.producers, f.groups, f.params(), speed.value, m.latency, each.value, cpuPerMB(m.cpu, bytes).value, busy.value, m.diskWrites().value), figures...)
}
