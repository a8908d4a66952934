package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
)

// periods is the length of an endurance run. The other constants are measured in periods too.
const (
	periods     = 30
	retainedFor = 7
	pauseBegins = 12
	pausedFor   = 5
)

// endure runs the fleet for -duration while retention deletes. Its last group stops reading for a
// sixth of that time, and then catches up. Each period gets a line, in which drift would show.
func (b *bench) endure(ctx context.Context) error {
	if b.groups < 2 {
		return errors.New("needs two -groups or more, because one of them falls behind")
	}
	period := b.duration / periods
	usual := b.topicConfigs
	defer func() { b.topicConfigs = usual }()
	b.topicConfigs = map[string]*string{
		"retention.ms": new(fmt.Sprint(retainedFor * period.Milliseconds())),
		"segment.ms":   new(fmt.Sprint(period.Milliseconds())),
	}
	maps.Copy(b.topicConfigs, usual)
	f := &fleet{bench: b, straggler: &straggler{}}
	return f.assemble(ctx, func(ctx context.Context) error {
		f.printf("warming up for %v", period)
		if _, err := f.run(ctx, period, &distribution{}); err != nil {
			return err
		}
		var tails []float64
		for i := range periods {
			f.straggler.paused.Store(i >= pauseBegins && i < pauseBegins+pausedFor)
			delays := &distribution{}
			if err := f.runPeriod(ctx, i+1, period, delays); err != nil {
				return err
			}
			tails = append(tails, delays.at(.99))
		}
		first, last := tails[:periods/3], tails[periods-periods/3:]
		f.printf("p99 of the periods: %.0f to %.0f ms in the first third, %.0f to %.0f ms in the last",
			slices.Min(first), slices.Max(first), slices.Min(last), slices.Max(last))
		return f.await(ctx, "the group that fell behind", func() bool { return f.straggler.read.Load() >= f.written.Load() })
	})
}

func (f *fleet) runPeriod(ctx context.Context, number int, d time.Duration, delays *distribution) error {
	var records int64
	cpu, elapsed, servers, err := f.usage(func() (err error) {
		records, err = f.run(ctx, d, delays)
		return err
	})
	if err != nil {
		return err
	}
	starts, err := kadm.NewClient(f.writers[0]).ListStartOffsets(ctx, f.topic)
	if err != nil {
		return err
	}
	var deleted int64
	starts.Each(func(start kadm.ListedOffset) { deleted += start.Offset })
	f.report(fmt.Sprintf("period %d of %d: %.1f MB/s, to the consumers %v; records: %d behind, %d deleted; servers: %.2f cores, RSS %.0f MB in all",
		number, periods, throughput(records*int64(f.size), elapsed).value, delays, f.written.Load()-f.straggler.read.Load(), deleted,
		cores(cpu, elapsed).value, mb(servers.RSS)))
	return nil
}
