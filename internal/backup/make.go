package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/metadata"
	"github.com/chronik-go/chronik/internal/remote"
	"github.com/chronik-go/chronik/internal/tier"
)

// patience is for how many ticks a backup may make no progress. That is longer than the default of
// transaction.max.timeout.ms.
const patience = 1200

var (
	errStuck     = errors.New("no progress")
	errAbandoned = errors.New("the backup was deleted, or another node makes it")
)

// attempt is one node's try at a backup. After a change of the controller, the next one pins all
// lists again, and finds most records uploaded.
type attempt struct {
	*Service
	backup remote.Backup
	number int64
	pins   map[uint64]remote.Pin // by Raft group
	steps  map[uint64]int64
	moved  time.Time // of the last progress
}

func (s *Service) make(ctx context.Context, b remote.Backup) error {
	s.log.Info("a backup begins", "backup", b.Name)
	a := &attempt{Service: s, backup: b, number: remote.Nonce(), pins: map[uint64]remote.Pin{}, steps: map[uint64]int64{}, moved: s.clock.Now()}
	defer a.tell("")
	m, err := a.gather(ctx)
	switch {
	case errors.Is(err, errAbandoned):
		return nil
	case errors.Is(err, errStuck):
		s.log.Error("a backup has failed", "backup", b.Name, "error", err)
		return s.mark(ctx, b, remote.Failed, err.Error())
	case err != nil:
		return err
	}
	for _, pin := range a.pins {
		b.Bytes += pin.Bytes
	}
	if err = s.mark(ctx, b, remote.Done, m); err == nil {
		s.log.Info("a backup is complete", "backup", b.Name, "topics", len(m.Topics), "bytes", b.Bytes)
	}
	return err
}

// stageOf orders the topics. Groups come first, so that none is ahead of its topics. Schemas come
// last, so that all records have theirs.
func stageOf(topic string) int {
	return map[string]int{metadata.OffsetsTopic: -1, metadata.SchemasTopic: 1}[topic]
}

func (a *attempt) gather(ctx context.Context) (m remote.Manifest, err error) {
	var topics []remote.Topic
	for stage := -1; stage <= 1; stage++ {
		img, err := a.Controller.Read(ctx)
		if err == nil {
			m, err = a.manifest(img)
		}
		if err != nil {
			return m, err
		}
		own := slices.DeleteFunc(m.Topics, func(t remote.Topic) bool { return stageOf(t.Name) != stage })
		var groups []uint64
		for _, t := range own {
			for _, p := range img.Topics.At(t.Name).Partitions {
				groups = append(groups, p.Group)
			}
		}
		if err := a.pinAll(ctx, groups); err != nil {
			return m, err
		}
		for _, t := range own {
			for i, p := range img.Topics.At(t.Name).Partitions {
				t.Partitions[i] = a.pins[p.Group]
			}
			if a.Tier.Image().TopicsByID.At(t.ID) != nil {
				topics = append(topics, t)
			}
		}
	}
	m.Topics = topics
	return m, nil
}

// pinAll waits until each of the Raft groups is pinned or deleted.
func (a *attempt) pinAll(ctx context.Context, groups []uint64) error {
	for pause := a.Tier.Tick / 16; ; pause = min(2*pause, a.Tier.Tick) {
		waits := a.poll(ctx, groups)
		img := a.Tier.Image()
		groups = slices.DeleteFunc(groups, func(g uint64) bool {
			_, done := a.pins[g]
			return done || img.Groups.At(g).Topic == nil
		})
		if len(groups) == 0 {
			return nil
		}
		note := fmt.Sprintf("partitions left: %d", len(groups))
		if i := slices.IndexFunc(groups, func(g uint64) bool { return waits[g] != "" }); i >= 0 {
			at := img.Groups.At(groups[i])
			note += fmt.Sprintf("; %s-%d: %s", at.Topic.Name, at.Partition.Index, waits[groups[i]])
		}
		a.tell(note)
		switch bound := patience * a.Tier.Tick; {
		case !a.Controller.Leads() || !slices.Contains(a.Tier.Sight().Backups, a.backup):
			return errAbandoned
		case a.clock.Now().Sub(a.moved) > bound:
			return fmt.Errorf("%w for %v; %s", errStuck, bound, note)
		}
		if err := clock.Sleep(ctx, a.clock, pause); err != nil {
			return err
		}
	}
}

// poll asks the leaders once, and returns the obstacles by Raft group.
func (a *attempt) poll(ctx context.Context, groups []uint64) (waits map[uint64]string) {
	waits = map[uint64]string{}
	led := map[int32][]uint64{}
	for _, g := range groups {
		waits[g] = "no leader with a bucket answers"
		if node := a.Leader(g); node >= 0 && a.Live(node) {
			led[node] = append(led[node], g)
		}
	}
	for _, node := range slices.Sorted(maps.Keys(led)) {
		got, _ := a.Tier.Ask(ctx, node, tier.Question{Groups: led[node], Backup: a.backup.ID(), Attempt: a.number}) // waits says it
		for _, p := range got.Pins {
			if waits[p.Group] = p.Waits; p.Pin != nil {
				a.pins[p.Group] = *p.Pin
			}
			if p.Pin != nil || p.Steps > 0 && p.Steps != a.steps[p.Group] {
				a.steps[p.Group], a.moved = p.Steps, a.clock.Now()
			}
		}
	}
	return waits
}

func (a *attempt) tell(note string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.running = (remote.Backup{}); note != "" {
		a.running = a.backup
		a.running.Note = note
	}
}
