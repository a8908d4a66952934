package backup

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/service/tier"
)

// blockedCutTicks is the number of ticks that a round waits for a blocked partition while the other partitions keep
// their cuts (tier.Cut). The round is then abandoned, because a cut suspends its partition's retention and compaction.
const blockedCutTicks = 60

// answers holds the latest status that each partition's leader has reported, by Raft group.
type answers map[uint64]tier.PinStatus

// filler completes a request for a node. It may be nil.
type filler func(node int32, req *tier.Request)

// await asks the leaders to run a step of the backup protocol until each Raft group has completed the step or has been
// deleted. It modifies the slice groups.
func (a *attempt) await(ctx context.Context, step tier.Step, groups []uint64, fill filler) (answers, error) {
	got := answers{}
	progressAt := a.clock.Now()
	backoff := clock.Backoff{Min: a.Tier.Tick / 64, Max: a.Tier.Tick}
	for pause := backoff.Min; ; pause = backoff.Next(pause) {
		if got.update(groups, a.poll(ctx, step, groups, fill)) {
			progressAt = a.clock.Now()
		}
		img := a.Tier.Image()
		groups = slices.DeleteFunc(groups, func(g uint64) bool { return got[g].Done() || img.Groups.At(g).Topic == nil })
		if len(groups) == 0 {
			return got, nil
		}
		w := waiting{
			step:      step,
			left:      len(groups),
			idleTicks: int(a.clock.Now().Sub(progressAt) / a.Tier.Tick),
			lost:      firstReason(img, groups, func(g uint64) string { return got[g].Lost }),
			obstacle:  firstReason(img, groups, func(g uint64) string { return got[g].Obstacle }),
		}
		if err := w.check(a.Tier.Tick); err != nil {
			return nil, err
		}
		if err := a.pause(ctx, pause, w.note()); err != nil {
			return nil, err
		}
	}
}

// update stores the statuses that the asked Raft groups have sent, and reports whether any of them has made progress.
func (all answers) update(asked []uint64, statuses []tier.PinStatus) (progress bool) {
	for _, g := range asked {
		all[g] = tier.PinStatus{Obstacle: "no leader with a bucket answers", Steps: all[g].Steps}
	}
	for _, status := range statuses {
		before := all[status.Group].Steps
		status.Steps = cmp.Or(status.Steps, before)
		progress = progress || status.Done() || status.Steps != before
		all[status.Group] = status
	}
	return progress
}

// waiting describes the partitions that have not taken a step yet.
type waiting struct {
	step      tier.Step
	left      int
	idleTicks int    // since the last progress
	lost      string // why the first invalid cut became invalid, or empty
	obstacle  string // what the first blocked partition waits for, or empty
}

// check returns an error if waiting is of no further use.
func (w waiting) check(tick time.Duration) error {
	switch {
	case w.lost != "":
		return fmt.Errorf("%w: %s", errRoundInvalid, w.lost)
	case w.step.NeedsCut() && w.obstacle != "" && w.idleTicks > blockedCutTicks:
		return fmt.Errorf("%w: %s", errRoundInvalid, w.obstacle)
	case w.idleTicks > progressTimeoutTicks:
		return fmt.Errorf("%w for %v; %s", errStuck, progressTimeoutTicks*tick, w.note())
	}
	return nil
}

// note says how many partitions are left, and names the first obstacle.
func (w waiting) note() string {
	if w.obstacle == "" {
		return fmt.Sprintf("partitions left: %d", w.left)
	}
	return fmt.Sprintf("partitions left: %d; %s", w.left, w.obstacle)
}

// firstReason returns the first reason that is not empty, with the name of its partition.
func firstReason(img *metadata.Image, groups []uint64, reason func(group uint64) string) string {
	for _, g := range groups {
		if why := reason(g); why != "" {
			ref := img.Groups.At(g)
			return fmt.Sprintf("%s-%d: %s", ref.Topic.Name, ref.Partition.Index, why)
		}
	}
	return ""
}

// poll asks the leaders of the Raft groups to take a step, and returns how far they have come.
func (a *attempt) poll(ctx context.Context, step tier.Step, groups []uint64, fill filler) []tier.PinStatus {
	byLeader := a.byLeader(groups)
	// A node's error shows as an obstacle of its partitions.
	responses, _ := a.askEach(ctx, slices.Sorted(maps.Keys(byLeader)), step, func(node int32, req *tier.Request) {
		req.Groups = byLeader[node]
		if fill != nil {
			fill(node, req)
		}
	})
	var all []tier.PinStatus
	for _, resp := range responses {
		all = append(all, resp.Pins...)
	}
	return all
}

// byLeader returns the given Raft groups by leader node. It leaves out the groups without a live leader.
func (a *attempt) byLeader(groups []uint64) map[int32][]uint64 {
	byLeader := map[int32][]uint64{}
	for _, g := range groups {
		if node := a.Leader(g); node >= 0 && a.Live(node) {
			byLeader[node] = append(byLeader[node], g)
		}
	}
	return byLeader
}

// askEach asks nodes to take a step, all at the same time. It returns their responses, which are
// zero after an error, and the first error.
func (a *attempt) askEach(ctx context.Context, nodes []int32, step tier.Step, fill filler) ([]tier.Response, error) {
	responses := make([]tier.Response, len(nodes))
	errs := make([]error, len(nodes))
	calls := clock.Group{Clock: a.clock}
	for i, node := range nodes {
		req := tier.Request{Step: step, Backup: a.backup.ID(), Attempt: a.number}
		if fill != nil {
			fill(node, &req)
		}
		calls.Go(func() {
			resp, err := a.Tier.Ask(ctx, node, req)
			if err != nil {
				errs[i] = fmt.Errorf("node %d: %w", node, err)
				return
			}
			responses[i] = resp
		})
	}
	calls.Wait()
	return responses, cmp.Or(errs...)
}
