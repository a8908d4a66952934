package recordcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/ui/session"
	"github.com/chronik-go/chronik/internal/ui/worker"
)

// sharing is the part of chronik consume that takes jobs as a member of a share group.
type sharing struct {
	group, ack, command string // the flags
	isolationSet        bool   // --isolation was given
	status              kgo.AckStatus
	worker              workerFlags
	acks                worker.Acks // without --exec
}

func (c *consuming) shareOptions() ([]kgo.Opt, error) {
	sh := &c.share
	sh.status = map[string]kgo.AckStatus{"": kgo.AckAccept, "accept": kgo.AckAccept, "release": kgo.AckRelease,
		"reject": kgo.AckReject}[strings.ToLower(sh.ack)]
	alter := "chronik config alter group:" + sh.group + " --set "
	switch {
	case sh.group == "":
		return nil, errors.New("give the name of a share group: --share GROUP")
	case sh.command != "" && sh.ack != "":
		return nil, errors.New("--ack can't be used with --exec: the command's exit code determines the acknowledgement")
	case sh.status == 0:
		return nil, fmt.Errorf("--ack is accept, release or reject, not %q", sh.ack)
	case c.group != "" || len(c.partitions) > 0 || c.untilEnd:
		return nil, errors.New("--share can't be used with --group, --partition or --until-end: the share group " +
			"decides who gets which record. To stop, use --count, or --until-empty with --exec")
	case sh.status == kgo.AckRelease && c.count <= 0:
		return nil, errors.New("--ack release needs --count: each delivery uses up one of a record's attempts. To look at the records, leave out --share")
	case c.from != "":
		return nil, errors.New("--from can't be used with --share. For a new group, use " + alter +
			"share.auto.offset.reset=earliest; for one that exists, chronik group seek")
	case sh.isolationSet:
		return nil, errors.New("--isolation can't be used with --share, because it applies to the whole group: use " + alter +
			"share.isolation.level=read_committed")
	}
	if sh.command == "" && sh.ack == "" {
		return nil, errors.New("a job that is accepted once it is printed is lost if its reader fails or ends early\n" +
			"Give the work as --exec COMMAND, or give --ack accept to take that risk")
	}
	if sh.command != "" {
		if err := worker.CheckCommand(sh.command); err != nil {
			return nil, fmt.Errorf("--exec can't run its command: %w", err)
		}
		return nil, nil // The worker's members have clients of their own.
	}
	if c.count > 0 {
		return worker.MemberOptions(sh.group, c.topics, 1, &sh.acks), nil
	}
	return worker.MemberOptions(sh.group, c.topics, 500, &sh.acks), nil
}

// countPartitions returns the number of partitions of each topic.
func (r *reader) countPartitions(ctx context.Context) (map[string]int, error) {
	partitions := map[string]int{}
	for _, topic := range r.c.topics {
		t, err := r.s.Topic(ctx, topic)
		if err != nil {
			return nil, err
		}
		partitions[topic] = t.Partitions
	}
	return partitions, nil
}

// checkQueue finds the mistakes after which the client would wait forever, and not say why.
func (r *reader) checkQueue(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, r.c.ResponseTimeout)
	defer cancel()
	if _, err := r.countPartitions(ctx); err != nil {
		return err
	}
	found, err := r.s.DescribeGroups(ctx, []string{r.c.share.group})
	if len(found) > 0 && found[0].Type != client.ShareGroup {
		return fmt.Errorf("%s is a group of another type: choose another name, use --group, or remove it with chronik group delete", r.c.share.group)
	}
	if !r.c.share.worker.UntilEmpty || err != nil && !errors.Is(err, kerr.GroupIDNotFound) {
		return nil
	}
	for _, topic := range r.c.topics {
		if len(found) == 0 || !slices.ContainsFunc(found[0].Partitions, func(p client.PartitionLag) bool { return p.Topic == topic }) {
			return r.checkStart(ctx, topic)
		}
	}
	return nil
}

// checkStart refuses to start the group at the end of a topic that is new to it, which --until-empty would report as success.
func (r *reader) checkStart(ctx context.Context, topic string) error {
	start, err := r.s.GroupConfig(ctx, r.c.share.group, config.ShareOffsetReset)
	if err != nil || !strings.EqualFold(cmp.Or(start, "latest"), "latest") {
		return nil // This includes a user who may not read the config.
	}
	if !r.s.SetsGroupConfig(ctx, r.c.share.group, config.ShareOffsetReset) && r.s.KnowsWorkers(ctx) {
		return nil
	}
	return fmt.Errorf("the group has never read %s, so --until-empty would skip all its existing jobs: first run "+
		"chronik config alter %s --set %s=earliest", topic, client.Quoted("group:"+r.c.share.group), config.ShareOffsetReset)
}

// noteAbsence prints a note if the group still does not exist after --timeout. The client keeps trying to join.
func (r *reader) noteAbsence(ctx context.Context) {
	select {
	case <-ctx.Done():
	case <-time.After(r.c.ResponseTimeout):
		if _, err := r.s.DescribeGroups(ctx, []string{r.c.share.group}); errors.Is(err, kerr.GroupIDNotFound) && ctx.Err() == nil {
			r.s.Note("still waiting to join the share group: chronik cluster status shows the problems of the nodes")
		}
	}
}

// takeJobs prints records or gives them to a command, and then acknowledges them.
func (r *reader) takeJobs(ctx context.Context) error {
	r.s.Out = session.Concurrent(r.s.Out) // execute has done this for standard error.
	if err := r.checkQueue(ctx); err != nil {
		return err
	}
	watched, stop := context.WithCancel(ctx)
	var watcher sync.WaitGroup
	watcher.Go(func() { r.noteAbsence(watched) })
	defer func() { stop(); watcher.Wait() }()
	if r.c.share.command != "" {
		return r.runWorker(ctx)
	}
	for !r.finished() {
		if ctx.Err() != nil {
			return r.interrupted()
		}
		fetches, err := r.printJobs(ctx)
		if err != nil {
			return errors.Join(err, r.acknowledge(ctx, kgo.AckRelease))
		}
		if err := r.acknowledge(ctx, r.c.share.status); err != nil {
			if r.finished() || ctx.Err() != nil {
				return err
			}
			r.s.Note(err.Error())
		}
		if err := r.checkFetches(ctx, fetches); err != nil {
			return err
		}
	}
	return nil
}

// checkFetches returns the first error of a poll that the client can't recover from, and prints notes for the others.
func (r *reader) checkFetches(ctx context.Context, fetches kgo.Fetches) error {
	for _, e := range fetches.Errors() {
		offset, unparsed := client.UnparsedAt(e.Err)
		switch {
		case ctx.Err() != nil:
		case unparsed: // The client releases the batch, so its jobs fail at the delivery limit. The other jobs go on.
			r.s.Note(fmt.Sprintf("%s-%d: the batch at offset %d holds jobs that can't be read", e.Topic, e.Partition, offset))
		case comesBack(e.Err):
			r.s.Note("trying again: " + e.Err.Error())
		default:
			return fmt.Errorf("%s: %w", cmp.Or(e.Topic, r.c.share.group), e.Err)
		}
	}
	return nil
}

// printJobs polls once, and prints the jobs.
func (r *reader) printJobs(ctx context.Context) (fetches kgo.Fetches, err error) {
	fetches = r.source.PollRecords(ctx, max(r.c.count-r.printed, 0))
	for rec := range fetches.RecordsAll() {
		r.s.Waits.Fetched.Store(true)
		if err = r.print(ctx, rec); err != nil {
			break
		}
	}
	return fetches, cmp.Or(err, r.flush())
}

// acknowledge acknowledges the last poll's records and waits for the outcome, even after Ctrl-C.
func (r *reader) acknowledge(ctx context.Context, status kgo.AckStatus) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), r.c.ResponseTimeout)
	defer cancel()
	r.source.MarkAcks(status)
	if err := r.c.share.acks.Flush(ctx, r.source); err != nil {
		return fmt.Errorf("the last records may be delivered again, because their acknowledgement failed: %w", err)
	}
	return nil
}
