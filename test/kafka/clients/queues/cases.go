package main

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"log"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

const partitions, jobsInRound = 3, 300

// queue is a topic with jobs, and a share group for each client.
type queue struct {
	*cluster
	topic   string
	groups  map[string]*client
	sent    []string
	cancel  context.CancelCauseFunc
	members sync.WaitGroup

	mu       sync.Mutex
	accepted map[[2]string]int // how often, by group and job
}

// withMembers creates a queue, and calls f while its members run. The context ends if one fails.
func (c *cluster) withMembers(ctx context.Context, clients []*client, brokers, topic string, f func(context.Context, *queue) error) error {
	q := &queue{cluster: c, topic: topic, groups: map[string]*client{}, accepted: map[[2]string]int{}}
	ctx, q.cancel = context.WithCancelCause(ctx)
	defer q.members.Wait()
	defer q.cancel(nil)
	if _, err := c.admin.CreateTopic(ctx, partitions, 3, nil, topic); err != nil {
		return err
	}
	for _, cl := range clients {
		group := topic + "-" + cl.name
		q.groups[group] = cl
		if err := c.configure(ctx, group); err != nil {
			return err
		}
		member := func() {
			q.cancel(fmt.Errorf("a member of %s has ended: %v", group, q.member(ctx, group, cl.command(brokers, group, topic))))
		}
		if q.members.Go(member); !cl.acceptsAll {
			q.members.Go(member)
		}
	}
	err := f(ctx, q)
	return cmp.Or(err, context.Cause(ctx))
}

// member runs a process, and counts the jobs that it prints.
func (q *queue) member(ctx context.Context, group string, line []string) error {
	cmd := command(ctx, line)
	cmd.Stderr, cmd.WaitDelay, cmd.Cancel = os.Stderr, time.Minute, func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	out, err := cmd.StdoutPipe()
	if err = cmp.Or(err, cmd.Start()); err != nil {
		return err
	}
	for lines := bufio.NewScanner(out); lines.Scan(); {
		q.mu.Lock()
		q.accepted[[2]string{group, lines.Text()}]++
		q.mu.Unlock()
	}
	return cmd.Wait()
}

// send writes a round of jobs: one of each given kind, and plain ones.
func (q *queue) send(ctx context.Context, kinds ...string) error {
	var records []*kgo.Record
	for _, kind := range slices.Concat(kinds, slices.Repeat([]string{"plain"}, jobsInRound-len(kinds))) {
		job := fmt.Sprint(kind, " ", len(q.sent))
		q.sent, records = append(q.sent, job), append(records, &kgo.Record{Topic: q.topic, Value: []byte(job)})
	}
	return q.client.ProduceSync(ctx, records...).FirstErr()
}

// dies says whether a job must end as a dead letter.
func (c *client) dies(job string) bool {
	return !c.acceptsAll && (strings.HasPrefix(job, "poison") || strings.HasPrefix(job, "reject"))
}

// worked waits until each group has accepted all jobs that do not die.
func (q *queue) worked(ctx context.Context) error {
	return await(ctx, func() error {
		q.mu.Lock()
		defer q.mu.Unlock()
		for group, cl := range q.groups {
			for _, job := range q.sent {
				if q.accepted[[2]string{group, job}] == 0 && !cl.dies(job) {
					return fmt.Errorf("%s has not accepted %q", group, job)
				}
			}
		}
		return nil
	})
}

// drained waits until the cluster too says that all jobs are finished.
func (q *queue) drained(ctx context.Context) error {
	err := q.worked(ctx)
	for group := range q.groups {
		err = cmp.Or(err, q.finished(ctx, group, q.topic))
	}
	return err
}

// acceptances returns how often the jobs of the first round were accepted.
func (q *queue) acceptances() (n int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for group := range q.groups {
		for _, job := range q.sent[:jobsInRound] {
			n += q.accepted[[2]string{group, job}]
		}
	}
	return n
}

// queue is the case in which members work while a leader and then their coordinator are killed.
func (c *cluster) queue(ctx context.Context, clients []*client, brokers, topic string) error {
	return c.withMembers(ctx, clients, brokers, topic, func(ctx context.Context, q *queue) error {
		if err := cmp.Or(q.send(ctx, "poison", "retry", "reject"), q.drained(ctx)); err != nil {
			return err
		}
		before := q.acceptances()
		round := func() error { return q.send(ctx, "retry", "retry", "retry", "reject", "reject", "reject") }
		for _, victim := range []string{topic, "__consumer_offsets"} {
			log.Println("killing the leader of", victim)
			if err := cmp.Or(round(), c.killLeader(ctx, victim, func() error { return cmp.Or(round(), q.worked(ctx)) })); err != nil {
				return err
			}
		}
		if err := q.drained(ctx); err != nil {
			return err
		}
		if again := q.acceptances() - before; again > 0 {
			return fmt.Errorf("%d jobs that were finished before the kills have come again", again)
		}
		return q.checkDeadLetters(ctx)
	})
}

// checkDeadLetters waits for the dead letter of each job that dies.
func (q *queue) checkDeadLetters(ctx context.Context) error {
	missing := map[[2]string]bool{}
	for group, cl := range q.groups {
		q.client.AddConsumeTopics("dlq." + group)
		for _, job := range q.sent {
			if cl.dies(job) {
				missing[[2]string{"dlq." + group, job}] = true
			}
		}
	}
	for len(missing) > 0 {
		if ctx.Err() != nil {
			return fmt.Errorf("dead letters are missing: %v", missing)
		}
		for deadLetter := range q.client.PollFetches(ctx).RecordsAll() {
			delete(missing, [2]string{deadLetter.Topic, string(deadLetter.Value)})
		}
	}
	return nil
}

// forbidden is the case in which each client must say that it may not use a group, or a topic.
func (c *cluster) forbidden(ctx context.Context, clients []*client) error {
	if _, err := c.admin.CreateTopics(ctx, 1, 3, nil, "jobs-open", "secret"); err != nil {
		return err
	}
	for _, cl := range clients {
		for what, line := range map[string][]string{"group": cl.command(c.direct, "secret", "jobs-open"), "topic": cl.command(c.direct, "jobs-spy", "secret")} {
			log.Println(cl.name, "tries a forbidden", what)
			out, err := command(ctx, line).CombinedOutput()
			if !regexp.MustCompile("(?i)" + what + ".?authorization").Match(out) {
				return fmt.Errorf("%s with a forbidden %s: %v: %s", cl.name, what, err, out)
			}
		}
	}
	return nil
}

// administer is the case of kafka-share-groups.sh.
func (c *cluster) administer(ctx context.Context, console *client, brokers, topic string) error {
	group := topic + "-" + console.name
	names := strings.NewReplacer("$G", group, "$T", topic)
	// tool takes pairs of arguments and a pattern for the output.
	tool := func(steps ...string) error {
		for step := range slices.Chunk(steps, 2) {
			line := java("org.apache.kafka.tools.consumer.group.ShareGroupCommand", "--command-config", loginFile, "--bootstrap-server", brokers)
			out, err := command(ctx, append(line, strings.Fields(names.Replace(step[0]))...)).CombinedOutput()
			if !regexp.MustCompile(names.Replace(step[1])).Match(out) {
				return fmt.Errorf("%s: %v, and nothing like %q in: %s", step[0], err, step[1], out)
			}
		}
		return nil
	}
	if err := c.withMembers(ctx, []*client{console}, brokers, topic, func(ctx context.Context, q *queue) error {
		return cmp.Or(c.allow(ctx, kadm.OpDelete, group), q.send(ctx), q.drained(ctx), tool(
			"--list --state", `$G +Stable`,
			"--describe --group $G --members", `console-share-consumer +3 +$T:0,1,2`,
			"--describe --group $G", `$T +2 +100 +0`,
			"--delete --group $G", `(?i)not ?empty`))
	}); err != nil {
		return err
	}
	return tool(
		"--describe --group $G --state", `Empty +0`,
		"--reset-offsets --group $G --topic $T --to-earliest --execute", `$T +2 +0`,
		"--describe --group $G", `$T +2 +0 +100`,
		"--delete-offsets --group $G --topic $T", `$T +Successful`,
		"--delete --group $G", `was successful`)
}
