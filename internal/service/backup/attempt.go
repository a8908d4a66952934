package backup

import (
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

// progressTimeoutTicks is after how many ticks without progress a backup fails. That is longer
// than the default of transaction.max.timeout.ms, so a backup outwaits an open transaction.
const progressTimeoutTicks = 1200

var (
	errStuck     = errors.New("no progress")
	errAbandoned = errors.New("the backup was deleted, or another node makes it")
)

// attempt is one node's try at a backup. After a change of the controller, the next attempt pins
// all lists again, and finds most records uploaded.
type attempt struct {
	*Service
	backup     objformat.Backup
	number     int64                    // tier.Request.Attempt
	pins       map[uint64]objformat.Pin // by Raft group
	steps      map[uint64]int64         // the last tier.PinStatus.Steps, by Raft group
	progressAt time.Time                // when a partition last made progress
}

// complete pins the lists for a backup that has begun, and marks it as done or as failed. After an
// error the backup is still begun, and the next attempt goes on with it.
func (s *Service) complete(ctx context.Context, b objformat.Backup) error {
	s.log.Info("a backup begins", "backup", b.Name)
	a := &attempt{
		Service:    s,
		backup:     b,
		number:     objformat.Nonce(),
		pins:       map[uint64]objformat.Pin{},
		steps:      map[uint64]int64{},
		progressAt: s.clock.Now(),
	}
	defer s.setRunning(objformat.Backup{})

	m, err := a.pinCluster(ctx)
	switch {
	case errors.Is(err, errAbandoned):
		return nil
	case errors.Is(err, errStuck):
		s.log.Error("a backup has failed", "backup", b.Name, "error", err)
		return s.mark(ctx, b, objformat.Failed, err.Error())
	case err != nil:
		return err
	}
	for _, pin := range a.pins {
		b.Bytes += pin.Bytes
	}
	if err := s.mark(ctx, b, objformat.Done, m); err != nil {
		return err
	}
	s.log.Info("a backup is complete", "backup", b.Name, "topics", len(m.Topics), "bytes", b.Bytes)
	return nil
}

// stage orders the topics of a backup. Groups' offsets come first, so that none is ahead of its
// topic. Schemas come last, so that the backup has the schema of every record.
type stage int

const (
	offsetsStage stage = iota
	recordsStage
	schemasStage
)

func stageOf(topic string) stage {
	switch topic {
	case metadata.OffsetsTopic:
		return offsetsStage
	case metadata.SchemasTopic:
		return schemasStage
	}
	return recordsStage
}

// pinCluster pins all topics, stage by stage. The manifest has the metadata of the last stage.
func (a *attempt) pinCluster(ctx context.Context) (objformat.Manifest, error) {
	var whole objformat.Manifest
	for _, st := range []stage{offsetsStage, recordsStage, schemasStage} {
		m, err := a.pinStage(ctx, st)
		if err != nil {
			return objformat.Manifest{}, err
		}
		whole.Image = m.Image
		whole.Topics = append(whole.Topics, m.Topics...)
	}
	return whole, nil
}

// pinStage pins the topics of one stage, and returns a manifest with those that still exist afterwards.
func (a *attempt) pinStage(ctx context.Context, st stage) (objformat.Manifest, error) {
	img, err := a.Controller.Read(ctx)
	if err != nil {
		return objformat.Manifest{}, err
	}
	m, err := a.manifest(img)
	if err != nil {
		return objformat.Manifest{}, err
	}
	m.Topics = slices.DeleteFunc(m.Topics, func(t objformat.Topic) bool { return stageOf(t.Name) != st })

	var groups []uint64
	for _, t := range m.Topics {
		for _, p := range img.Topics.At(t.Name).Partitions {
			groups = append(groups, p.Group)
		}
	}
	if err := a.awaitPins(ctx, groups); err != nil {
		return objformat.Manifest{}, err
	}
	for _, t := range m.Topics {
		for i, p := range img.Topics.At(t.Name).Partitions {
			t.Partitions[i] = a.pins[p.Group]
		}
	}
	m.Topics = slices.DeleteFunc(m.Topics, func(t objformat.Topic) bool { return a.Tier.Image().TopicsByID.At(t.ID) == nil })
	return m, nil
}

// awaitPins waits until each of the Raft groups is pinned or deleted.
func (a *attempt) awaitPins(ctx context.Context, groups []uint64) error {
	timeout := progressTimeoutTicks * a.Tier.Tick
	for pause := a.Tier.Tick / 16; ; pause = min(2*pause, a.Tier.Tick) {
		obstacles := a.poll(ctx, groups)
		img := a.Tier.Image()
		groups = slices.DeleteFunc(groups, func(g uint64) bool {
			_, pinned := a.pins[g]
			return pinned || img.Groups.At(g).Topic == nil
		})
		if len(groups) == 0 {
			return nil
		}
		running := a.backup
		running.Note = progressNote(img, groups, obstacles)
		a.setRunning(running)

		if !a.Controller.Leads() || !slices.Contains(a.Tier.BucketState().Backups, a.backup) {
			return errAbandoned
		}
		if a.clock.Now().Sub(a.progressAt) > timeout {
			return fmt.Errorf("%w for %v; %s", errStuck, timeout, running.Note)
		}
		if err := clock.Sleep(ctx, a.clock, pause); err != nil {
			return err
		}
	}
}

// progressNote says how many partitions are left, and names the first obstacle.
func progressNote(img *metadata.Image, left []uint64, obstacles map[uint64]string) string {
	note := fmt.Sprintf("partitions left: %d", len(left))
	for _, g := range left {
		if obstacles[g] != "" {
			ref := img.Groups.At(g)
			return fmt.Sprintf("%s; %s-%d: %s", note, ref.Topic.Name, ref.Partition.Index, obstacles[g])
		}
	}
	return note
}

// poll asks the leaders of the Raft groups for their pins, and returns the obstacles by Raft group.
func (a *attempt) poll(ctx context.Context, groups []uint64) map[uint64]string {
	obstacles := map[uint64]string{}
	byLeader := map[int32][]uint64{}
	for _, g := range groups {
		obstacles[g] = "no leader with a bucket answers"
		if node := a.Leader(g); node >= 0 && a.Live(node) {
			byLeader[node] = append(byLeader[node], g)
		}
	}
	for _, node := range slices.Sorted(maps.Keys(byLeader)) {
		resp, err := a.Tier.Ask(ctx, node, tier.Request{Groups: byLeader[node], Backup: a.backup.ID(), Attempt: a.number})
		if err != nil {
			continue // The obstacles say so.
		}
		for _, status := range resp.Pins {
			obstacles[status.Group] = status.Obstacle
			a.record(status, a.clock.Now())
		}
	}
	return obstacles
}

// record keeps a partition's pin, and notes whether it has made progress.
func (a *attempt) record(status tier.PinStatus, now time.Time) {
	if status.Pin != nil {
		a.pins[status.Group] = *status.Pin
	}
	moved := status.Steps > 0 && status.Steps != a.steps[status.Group]
	if status.Pin != nil || moved {
		a.steps[status.Group] = status.Steps
		a.progressAt = now
	}
}

// setRunning sets the backup that this node reports as being made.
func (s *Service) setRunning(b objformat.Backup) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running = b
}
