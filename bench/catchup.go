package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// catchup pauses the last server while -preload MB are produced, lets it go on, and measures the
// effect of its catch-up on a producer of -rate records a second.
func (b *bench) catchup(ctx context.Context) error {
	if b.preload == 0 {
		return errors.New("needs -preload")
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	pids, all := b.processes(), b.brokers
	if len(pids) < 3 || len(all) != len(pids) {
		return errors.New("needs three servers or more, whose process ids and addresses are in the order of their node ids")
	}
	topic, err := b.topic(ctx, b.partitions)
	if err != nil {
		return err
	}
	away := int32(len(pids))
	pid := pids[away-1]
	if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil {
		return err
	}
	resume := sync.OnceValue(func() error { b.brokers = all; return syscall.Kill(pid, syscall.SIGCONT) })
	defer resume() //nolint:errcheck // after an error only, which is the one to return
	b.brokers = all[:away-1]
	if err := b.awaitLeaders(ctx, func(leader int32) bool { return leader >= 0 && leader != away }, topic); err != nil {
		return err
	}
	if _, err := b.fill(ctx, topic, int64(b.preload)*1e6); err != nil {
		return err
	}
	cl, err := b.client()
	if err != nil {
		return err
	}
	defer cl.Close()
	before, err := b.acknowledgements(ctx, cl, topic, func(passed time.Duration) bool { return passed >= b.duration })
	if err != nil {
		return err
	}
	want, err := b.logBytes(ctx, topic, 1)
	if err != nil {
		return err
	}
	if err := resume(); err != nil {
		return err
	}
	back := time.Now()
	caughtUp := make(chan error, 1)
	go func() {
		for {
			has, _ := b.logBytes(ctx, topic, away) // an error says that the server is not back yet
			if has >= want || ctx.Err() != nil {
				caughtUp <- ctx.Err()
				return
			}
			time.Sleep(100 * time.Millisecond)
		}
	}()
	var took time.Duration
	var during *distribution
	cpu, elapsed, _, err := b.usage(func() (err error) {
		during, err = b.acknowledgements(ctx, cl, topic, func(time.Duration) bool {
			if took == 0 && len(caughtUp) > 0 {
				took = time.Since(back)
			}
			return took > 0
		})
		return err
	})
	if err != nil {
		return err
	}
	if err := <-caughtUp; err != nil {
		return err
	}
	b.report(fmt.Sprintf("catchup (a follower was away for %d MB, %d/s, %s): caught up after %v; meanwhile %v; "+
		"before: %v; servers: %.2f cores", b.preload, b.rate, b.params(),
		took.Round(100*time.Millisecond), during, before, cpu.Seconds()/elapsed.Seconds()),
		p99(during), figure{name: "before", value: before.at(.99), unit: "ms", less: true},
		figure{name: "caught up in", value: took.Seconds(), unit: "s", less: true}, cores(cpu, elapsed))
	return nil
}

// acknowledgements produces -rate records a second until over returns true, and returns how long
// each took to be acknowledged.
func (b *bench) acknowledgements(ctx context.Context, cl *kgo.Client, topic string, over func(passed time.Duration) bool) (*distribution, error) {
	value, lat := payload(b.size), &distribution{}
	var mu sync.Mutex
	var failed error
	err := b.pacedUntil(ctx, cl, topic, over, func() []byte { return value }, func(sent time.Time, err error) {
		lat.add(time.Since(sent))
		if err != nil {
			mu.Lock()
			defer mu.Unlock()
			failed = err
		}
	})
	mu.Lock()
	defer mu.Unlock()
	return lat, errors.Join(err, failed)
}

// logBytes returns how much of a topic a server has on its disk.
func (b *bench) logBytes(ctx context.Context, topic string, node int32) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	cl, err := b.connect()
	if err != nil {
		return 0, err
	}
	defer cl.Close()
	dirs, err := kadm.NewClient(cl).DescribeBrokerLogDirs(ctx, node, nil)
	if err != nil {
		return 0, err
	}
	var n int64
	dirs.EachPartition(func(p kadm.DescribedLogDirPartition) {
		if p.Topic == topic {
			n += p.Size
		}
	})
	return n, dirs.Error()
}
