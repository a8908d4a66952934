package main

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"log"
	"os"
	"os/exec"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const orderedKeys = 12

// ordered is a topic whose jobs are numbered for each key, with an ordered share group for each client.
type ordered struct {
	*cluster
	topic  string
	cancel context.CancelCauseFunc
	groups []*orderedGroup
	rounds int
	sent   int // for each key
}

// orderedGroup has members that print to one pipe, which keeps the order of their lines.
type orderedGroup struct {
	name    string
	members []*exec.Cmd

	mu   sync.Mutex
	done [orderedKeys]int // the number of each key's last job
}

// ordered is the case in which no job may come early or out of order. During the rolling restart locks
// last for an hour, so the case also fails if any key waits for one to end.
func (c *cluster) ordered(ctx context.Context, clients []*client, brokers, topic string) error {
	q := &ordered{cluster: c, topic: topic}
	ctx, q.cancel = context.WithCancelCause(ctx)
	var running sync.WaitGroup
	defer running.Wait()
	defer q.cancel(nil)
	if _, err := c.admin.CreateTopic(ctx, partitions, 3, nil, topic); err != nil {
		return err
	}
	for _, cl := range clients {
		if err := q.start(ctx, cl, brokers, &running); err != nil {
			return err
		}
	}
	if err := cmp.Or(q.send(ctx), q.drained(ctx)); err != nil {
		return err
	}
	for _, n := range c.nodes.Nodes {
		log.Println("restarting node", n.ID)
		if err := cmp.Or(q.send(ctx), n.Terminate(ctx), n.StartAndAwait(ctx), q.drained(ctx)); err != nil {
			return err
		}
	}
	for _, g := range q.groups {
		if err := c.setGroup(ctx, g.name, "share.record.lock.duration.ms", "15000"); err != nil {
			return err
		}
	}
	log.Println("killing a leader, and a member of each group")
	err := q.send(ctx)
	for _, g := range q.groups {
		err = cmp.Or(err, g.members[0].Process.Kill())
	}
	return cmp.Or(err, c.killLeader(ctx, topic, func() error { return cmp.Or(q.send(ctx), q.worked(ctx)) }), q.drained(ctx), context.Cause(ctx))
}

// start starts a group with two members.
func (q *ordered) start(ctx context.Context, cl *client, brokers string, running *sync.WaitGroup) error {
	g := &orderedGroup{name: q.topic + "-" + cl.name}
	q.groups = append(q.groups, g)
	err := q.setGroup(ctx, g.name, "share.auto.offset.reset", "earliest", "share.order", "key", "share.delivery.delay.ms", "0",
		"share.record.lock.duration.ms", "3600000")
	if err != nil {
		return err
	}
	printed, pipe, err := os.Pipe()
	if err != nil {
		return err
	}
	defer pipe.Close()
	running.Go(func() {
		defer printed.Close()
		for lines := bufio.NewScanner(printed); lines.Scan(); {
			if err := g.accepted(lines.Text()); err != nil {
				q.cancel(fmt.Errorf("%s: job %q: %w", g.name, lines.Text(), err))
			}
		}
	})
	for range 2 {
		member := command(ctx, cl.command(brokers, g.name, q.topic))
		member.Stdout, member.Stderr = pipe, os.Stderr
		if err := member.Start(); err != nil {
			return err
		}
		g.members = append(g.members, member)
		running.Go(func() {
			if err := member.Wait(); member.ProcessState.Exited() {
				q.cancel(fmt.Errorf("a member of %s has ended: %v", g.name, err))
			}
		})
	}
	return nil
}

// accepted checks a job that a member has printed. Only a key's last job may come again.
func (g *orderedGroup) accepted(job string) error {
	var kind string
	var key, number int
	var due int64
	if _, err := fmt.Sscan(job, &kind, &key, &number, &due); err != nil {
		return err
	}
	if early := time.Until(time.UnixMilli(due)); early > 0 {
		return fmt.Errorf("it comes %v early", early)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if last := g.done[key]; number != last && number != last+1 {
		return fmt.Errorf("it comes after job %d of its key", last)
	}
	g.done[key] = number
	return nil
}

// send writes a round of jobs, each time with another codec. Some fail once, and the last are for later.
func (q *ordered) send(ctx context.Context) error {
	const perKey = 40
	codecs := []kgo.CompressionCodec{kgo.NoCompression(), kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(), kgo.ZstdCompression()}
	producer, err := kgo.NewClient(kgo.SeedBrokers(q.nodes.Brokers()...), kgo.ProducerBatchCompression(codecs[q.rounds%len(codecs)]))
	if err != nil {
		return err
	}
	defer producer.Close()
	q.rounds++
	var jobs []*kgo.Record
	for i := range perKey {
		q.sent++
		due := time.Now()
		if i == perKey-1 {
			due = due.Add(3 * time.Second)
		}
		for key := range orderedKeys {
			kind := "plain"
			if (i+key)%9 == 0 {
				kind = "retry"
			}
			value := fmt.Appendf(nil, "%s %d %d %d", kind, key, q.sent, due.UnixMilli())
			jobs = append(jobs, &kgo.Record{Topic: q.topic, Key: fmt.Append(nil, key), Value: value, Timestamp: due})
		}
	}
	return producer.ProduceSync(ctx, jobs...).FirstErr()
}

// drained waits until the cluster too says that all jobs are finished.
func (q *ordered) drained(ctx context.Context) error {
	err := q.worked(ctx)
	for _, g := range q.groups {
		err = cmp.Or(err, q.finished(ctx, g.name, q.topic))
	}
	return err
}

// worked waits until all groups have accepted all jobs.
func (q *ordered) worked(ctx context.Context) error {
	for _, g := range q.groups {
		err := await(ctx, func() error {
			g.mu.Lock()
			defer g.mu.Unlock()
			for _, number := range g.done {
				if number < q.sent {
					return fmt.Errorf("the keys of %s are at %v of %d", g.name, g.done, q.sent)
				}
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}
