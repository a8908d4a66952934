package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/service/tier"
	"github.com/chronik-go/chronik/internal/storage/objformat"
)

const (
	// firstHold is the longest that nodes pause their proposals in the first round.
	firstHold = 250 * time.Millisecond
	// A pass of uploads that has taken longPassTicks is followed by another, up to maxPasses, so
	// that little is left to upload while the partitions keep their cuts.
	longPassTicks = 30
	maxPasses     = 3
	// maxPauseTicks bounds the pause after an invalidated round.
	maxPauseTicks = 30
	// minRounds is how many rounds must be invalidated before a backup fails, however long they take.
	minRounds = 5
)

// errRoundInvalid matches the errors that invalidate a round's point in time. Another round may succeed.
var errRoundInvalid = errors.New("its point in time was invalidated")

// retry says whether a backup tries again after an invalidated round. pause is the wait before the next round, and hold
// is the longest write pause in that round.
type retry struct {
	giveUp      bool
	pause, hold time.Duration
}

// decideRetry decides whether and when a backup tries another round. invalidated is the number of invalidated rounds,
// and since is the time since the first of them ended.
func decideRetry(invalidated int, since, tick time.Duration) retry {
	if invalidated >= minRounds && since > progressTimeoutTicks*tick {
		return retry{giveUp: true}
	}
	return retry{
		pause: min(time.Duration(invalidated*invalidated)*tick/4, maxPauseTicks*tick),
		hold:  min(time.Duration(invalidated+1)*firstHold, tier.MaxHold),
	}
}

// pinCluster pins all topics at one point in time, in as many rounds as that takes.
func (a *attempt) pinCluster(ctx context.Context) (result, error) {
	next := retry{hold: firstHold}
	var firstInvalidated time.Time
	for invalidated := 1; ; invalidated++ {
		r, err := a.round(ctx, next.hold)
		if !errors.Is(err, errRoundInvalid) {
			return r, err
		}
		if invalidated == 1 {
			firstInvalidated = a.clock.Now()
		}
		next = decideRetry(invalidated, a.clock.Now().Sub(firstInvalidated), a.Tier.Tick)
		if next.giveUp {
			return result{}, fmt.Errorf("%w in %d rounds; %v", errStuck, invalidated, err)
		}
		a.log.Info("retrying a backup at a new point in time", "backup", a.backup.Name, "reason", err)
		if err := a.pause(ctx, next.pause, "it tries again, because "+err.Error()); err != nil {
			return result{}, err
		}
	}
}

// round runs the steps of the backup protocol (tier.Step) once. limit bounds the write pause.
func (a *attempt) round(ctx context.Context, limit time.Duration) (result, error) {
	if err := a.uploadAhead(ctx); err != nil {
		return result{}, err
	}
	defer a.endCuts(ctx)
	img, holds, err := a.fixPointInTime(ctx, limit)
	if err != nil {
		return result{}, fmt.Errorf("%w: %v", errRoundInvalid, err)
	}
	cuts, err := a.await(ctx, tier.StepConfirm, allGroups(img), func(node int32, req *tier.Request) { req.Hold = holds[node] })
	if err != nil {
		return result{}, err
	}
	m, err := a.manifest(img)
	if err != nil {
		return result{}, err
	}
	pins, err := a.pinCuts(ctx, groupsOf(img, m.Topics), cuts)
	if err != nil {
		return result{}, err
	}
	r := withPins(m, img, pins)
	r.pointInTime = true
	return r, nil
}

// uploadAhead asks the leaders to upload their records up to the last stable offset. The upload may take hours, but
// blocks neither writes nor retention.
func (a *attempt) uploadAhead(ctx context.Context) error {
	for range maxPasses {
		began := a.clock.Now()
		a.number = objformat.Nonce()
		if _, err := a.await(ctx, tier.StepUpload, allGroups(a.Tier.Image()), nil); err != nil {
			return err
		}
		if a.clock.Now().Sub(began) < longPassTicks*a.Tier.Tick {
			break
		}
	}
	return nil
}

// fixPointInTime reads the metadata while all nodes that lead partitions pause their proposals. That read is the
// backup's point in time. It also returns the ids of the pauses (holds), by node.
func (a *attempt) fixPointInTime(ctx context.Context, limit time.Duration) (*metadata.Image, map[int32]int64, error) {
	nodes := slices.Sorted(maps.Keys(a.byLeader(allGroups(a.Tier.Image()))))
	limited, cancel := clock.WithTimeout(ctx, a.clock, limit)
	defer cancel()
	held, err := a.askEach(limited, nodes, tier.StepHold, func(_ int32, req *tier.Request) { req.Limit = limit })
	var img *metadata.Image
	if err == nil {
		img, err = a.Controller.Read(limited)
	}
	holds := map[int32]int64{}
	for i, resp := range held {
		if resp.Hold != 0 {
			holds[nodes[i]] = resp.Hold
		}
	}
	holding := slices.Sorted(maps.Keys(holds))
	_, releaseErr := a.askEach(ctx, holding, tier.StepRelease, func(node int32, req *tier.Request) { req.Hold = holds[node] })
	return img, holds, cmp.Or(err, releaseErr)
}

// pinCuts asks the leaders of the Raft groups to pin their logs as of the backup's point in time. cuts holds the
// responses to tier.StepConfirm, and has no cut for a topic that was deleted meanwhile.
func (a *attempt) pinCuts(ctx context.Context, groups []uint64, cuts answers) (answers, error) {
	var commits []int64
	for _, status := range cuts {
		commits = append(commits, status.Commits...)
	}
	slices.Sort(commits)
	groups = slices.DeleteFunc(groups, func(g uint64) bool { return cuts[g].Cut == nil })
	return a.await(ctx, tier.StepPin, groups, func(_ int32, req *tier.Request) {
		req.Commits = commits
		req.SetCuts(func(g uint64) *tier.Cut { return cuts[g].Cut })
	})
}

// endCuts asks the nodes to drop their cuts, because the round is over. If a node misses the request, its cuts expire.
func (a *attempt) endCuts(ctx context.Context) {
	ctx, cancel := clock.WithTimeout(ctx, a.clock, a.Tier.Tick)
	defer cancel()
	nodes := slices.Sorted(maps.Keys(a.Tier.Image().Nodes))
	_, _ = a.askEach(ctx, slices.DeleteFunc(nodes, func(node int32) bool { return !a.Live(node) }), tier.StepEnd, nil)
}

// allGroups returns the Raft groups of all partitions, in ascending order.
func allGroups(img *metadata.Image) []uint64 { return slices.Sorted(img.Groups.Keys()) }
