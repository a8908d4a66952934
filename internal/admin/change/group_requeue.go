package change

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/config"
)

// Requeue produces the jobs in a share group's dead-letter topic to their original topics.
type Requeue struct {
	Group string
	// Before, unless it is nil, has the offset at which each partition of the dead-letter topic is left alone.
	Before map[int32]int64
}

// ErrLeftOut matches the error of a Requeue that has done what it could.
var ErrLeftOut = errors.New("dead letters can't be requeued")

// ParseRequeue parses the list of offsets before which dead letters are requeued. It may be empty.
func ParseRequeue(group, before string) (q Requeue, err error) {
	q.Group = group
	if before != "" {
		q.Before, err = parseOffsets(before)
	}
	return q, err
}

// Plan implements Change.
func (q Requeue) Plan(_ context.Context, c *client.Cluster) (*Plan, error) {
	p := &Plan{Final: true}
	p.measure = func(ctx context.Context) { q.measure(ctx, c, p) }
	p.execute = func(ctx context.Context) (Report, error) {
		producer, err := kgo.NewClient(slices.Concat(c.Client.Opts(), client.RequeueOptions())...)
		if err != nil {
			return Report{}, err
		}
		defer producer.Close()

		counts, err := c.Requeue(ctx, q.Group, q.Before, producer)
		switch {
		case err == nil:
			return reportOnJobs(counts), leftOut(counts)
		case len(counts.Jobs) == 0:
			return Report{}, err
		}
		return reportOnJobs(counts), fmt.Errorf("only some jobs were requeued: %w", err)
	}
	return p, nil
}

func (q Requeue) measure(ctx context.Context, c *client.Cluster, p *Plan) {
	counts, err := c.Requeue(ctx, q.Group, q.Before, nil)
	if err != nil {
		p.block(err)
		return
	}

	p.Report = reportOnJobs(counts)
	p.Basis = counts
	if len(counts.Jobs) == 0 {
		p.refuse(leftOut(counts))
		p.execute = nil
		return
	}

	p.Exact = Requeue{q.Group, counts.Ends}
	p.Command = commandOn("group requeue", []string{q.Group}, "--before", formatOffsets(counts.Ends))
	p.say("The dead-lettered jobs of group %s in %s will be requeued.", q.Group, counts.Letters)
	p.say("Every group that consumes their topics receives them.")
	if err := leftOut(counts); err != nil {
		p.Warnings = append(p.Warnings, err.Error())
	}

	needs := []client.Need{client.OnGroup(auth.Read, q.Group+client.RequeuedSuffix)}
	for _, topic := range slices.Sorted(maps.Keys(counts.Jobs)) {
		needs = append(needs, client.OnTopic(auth.Write, topic))
	}
	p.block(c.Require(ctx, needs...))
}

func reportOnJobs(counts client.Requeued) Report {
	r := Report{Head: []string{"Topic", "Jobs#"}, Data: counts}
	for _, topic := range slices.Sorted(maps.Keys(counts.Jobs)) {
		r.row(topic, counts.Jobs[topic])
	}
	if len(counts.Jobs) == 0 {
		r.say("%s has no job of this group to queue again.", counts.Letters)
	}
	return r
}

// leftOut returns an error if some dead letters can't be requeued.
func leftOut(counts client.Requeued) error {
	if counts.Gone == 0 {
		return nil
	}
	return fmt.Errorf("%d of the %w: the job is deleted and has no copy, or the group no longer consumes its topic. "+
		"They stay in %s. To keep copies of later jobs, set the group's %s",
		counts.Gone, ErrLeftOut, counts.Letters, config.DeadLetterCopy)
}
