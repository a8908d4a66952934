//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/test/support/harness"
)

// Round trips.
const (
	betweenZones      = time.Millisecond
	betweenRegions    = 30 * time.Millisecond
	betweenContinents = 100 * time.Millisecond
)

const (
	// follower is the node that is distant or catches up. The other two lead all partitions.
	follower = 3
	// sourceHost runs the source of a link, which is a cluster of one node.
	sourceHost = 4
	backlog    = 400 * megabyte
)

var leaders = []int{1, 2}

// layout describes a cluster's network and disks.
type layout struct {
	apart   time.Duration // the round trip between two nodes; the clients have half of it
	away    time.Duration // if it is set, the round trip to the follower
	sync    time.Duration // added to each sync
	narrow  bool          // the follower receives 200 Mbit/s at most
	oneLost bool          // node 2 is killed, so that each commit needs the follower
}

// activity prepares what happens in a cluster while a probe runs. It returns the measured part,
// which in turn returns the rate at which it has copied.
type activity func(context.Context, *lab, *cluster) (measured func() (string, error), err error)

func zonesTable() table {
	zones := layout{apart: betweenZones}
	regions := layout{apart: betweenZones, away: betweenRegions}
	return table{
		header:   []string{"set-up", "time to acknowledge, p50 / p90 / p99", "copied"},
		systems:  chronik,
		duration: 10 * time.Second,
		rows: []row{
			zonesRow("near", "no distance", layout{}, idle),
			zonesRow("zones", "nodes are 1 ms apart", zones, idle),
			zonesRow("syncs", "and syncs take 2 ms more", layout{apart: betweenZones, sync: 2 * time.Millisecond}, idle),
			zonesRow("far", "a follower is 30 ms away", regions, idle),
			zonesRow("far-needed", "and the other follower is down", layout{apart: betweenZones, away: betweenRegions, oneLost: true}, idle),
			zonesRow("bulk-syncs", "a bulk load on 100 other partitions, and syncs take 10 ms more", layout{sync: 10 * time.Millisecond}, bulkLoad),
			zonesRow("bulk-far", "a bulk load, and a follower is 30 ms away", layout{away: betweenRegions}, bulkLoad),
			zonesRow("bulk-far-needed", "and the other follower is down", layout{away: betweenRegions, oneLost: true}, bulkLoad),
			zonesRow("catchup-log", "a follower 30 ms away catches up from the write-ahead log", regions, catchUp),
			zonesRow("catchup", "a follower 1 ms away catches up from segments", zones, catchUpLate),
			zonesRow("catchup-narrow", "the same through 200 Mbit/s", layout{apart: betweenZones, narrow: true}, catchUpLate),
			zonesRow("catchup-far", "the same 30 ms away", regions, catchUpLate),
			zonesRow("link", "a link copies 1 partition over 100 ms", layout{}, link(1)),
			zonesRow("link-12p", "a link copies 12 partitions over 100 ms", layout{}, link(12)),
		},
	}
}

func zonesRow(name, title string, at layout, prepare activity) row {
	return row{name, func(ctx context.Context, l *lab) error { return l.measureZones(ctx, title, at, prepare) }}
}

func (l *lab) measureZones(ctx context.Context, title string, at layout, prepare activity) error {
	if l.system != chronik {
		return errors.New("this table is only for Chronik")
	}
	runtime.GOMAXPROCS(runtime.NumCPU() + 2*len(nodeIDs)) // each direction of a cable holds one while it sleeps
	c, err := l.startLayout(ctx, at)
	if err != nil {
		return err
	}
	cfg := clientConfig{brokers: c.Brokers()[:1], topic: "probe"}
	leading := leaders
	if at.oneLost {
		leading = leaders[:1]
	}
	if err := c.createTopic(ctx, cfg.topic, probePartitions, leading); err != nil {
		return err
	}
	measured, err := prepare(ctx, l, c)
	if err != nil {
		return err
	}
	if at.oneLost {
		c.Node(2).Kill()
	}
	p, err := l.startProbe(ctx, franz(kgo.ProducerLinger(0)), cfg)
	if err != nil {
		return err
	}
	if err := sleep(ctx, warmUp); err != nil {
		return err
	}
	began := time.Now()
	copied, err := measured()
	if err != nil {
		return err
	}
	if err := l.finish(ctx, began, p); err != nil {
		return err
	}
	d := p.delays(acknowledged, began, time.Now())
	printCells(title, d.at(.5)+" / "+d.at(.9)+" / "+d.at(.99), copied)
	return nil
}

func (l *lab) startLayout(ctx context.Context, at layout) (*cluster, error) {
	for _, host := range nodeIDs {
		var err error
		switch {
		case host == follower && at.away > 0:
			_, err = l.addDistantHost(ctx, host, at.away-at.apart/2)
		case at.apart > 0:
			_, err = l.addDistantHost(ctx, host, at.apart/2)
		default:
			err = addHosts(ctx, []int{host})
		}
		if err != nil {
			return nil, err
		}
	}
	if at.narrow {
		if err := script(ctx, "tc qdisc add dev port%d root tbf rate 200mbit burst 128k latency 20ms", follower); err != nil {
			return nil, err
		}
	}
	var wrapper []string
	if at.sync > 0 { // with seccomp, strace slows no other call
		wrapper = append([]string{"strace", "--seccomp-bpf"}, delaying(syncCalls, at.sync)...)
	}
	l.flags += " --links-dir " + l.trialDir
	return l.startCluster(ctx, nodeIDs, wrapper...)
}

func idle(ctx context.Context, l *lab, _ *cluster) (func() (string, error), error) {
	return func() (string, error) { return "", sleep(ctx, l.duration) }, nil
}

// bulkLoad writes the backlog at full speed to 100 partitions, which node 1 leads.
func bulkLoad(ctx context.Context, _ *lab, c *cluster) (func() (string, error), error) {
	measured := func() (string, error) {
		began := time.Now()
		err := fill(ctx, c.Brokers()[0], backlog)
		return rate(backlog, time.Since(began)), err
	}
	return measured, c.createTopic(ctx, bulkTopic, 100, leaders[:1])
}

// catchUp has the follower miss the backlog of one partition, and return.
func catchUp(ctx context.Context, _ *lab, c *cluster) (func() (string, error), error) {
	if err := c.createTopic(ctx, bulkTopic, 1, leaders); err != nil {
		return nil, err
	}
	if err := c.Node(follower).Terminate(ctx); err != nil {
		return nil, err
	}
	measured := func() (string, error) {
		if err := c.Node(follower).Start(); err != nil {
			return "", err
		}
		return c.awaitCopy(ctx, follower, backlog)
	}
	return measured, fill(ctx, c.Brokers()[0], backlog)
}

// catchUpLate is catchUp after the records have left the write-ahead log. With small segments they
// leave it soon.
func catchUpLate(ctx context.Context, l *lab, c *cluster) (func() (string, error), error) {
	small := []kadm.AlterConfig{{Name: "log.segment.bytes", Value: new(fmt.Sprint(64 << 20))}}
	answers, err := c.admin.AlterBrokerConfigs(ctx, small)
	if err != nil {
		return nil, err
	}
	if err := answers[0].Err; err != nil {
		return nil, err
	}
	return catchUp(ctx, l, c)
}

// link has the cluster copy the backlog of a distant one.
func link(partitions int) activity {
	return func(ctx context.Context, l *lab, c *cluster) (func() (string, error), error) {
		cable, err := l.addDistantHost(ctx, sourceHost, 0)
		if err != nil {
			return nil, err
		}
		source, err := l.startCluster(ctx, []int{sourceHost})
		if err != nil {
			return nil, err
		}
		if err := source.createTopic(ctx, bulkTopic, partitions, []int{sourceHost}); err != nil {
			return nil, err
		}
		if err := fill(ctx, source.Brokers()[0], backlog); err != nil {
			return nil, err
		}
		cable.setRoundTrip(betweenContinents)
		measured := func() (string, error) {
			err := harness.RunContext(ctx, filepath.Join(l.bin, "chronik"), "-b", c.Brokers()[0], "link", "create", "far", "--topics", bulkTopic, "--execute")
			if err != nil {
				return "", err
			}
			return c.awaitCopy(ctx, follower, backlog)
		}
		settings := fmt.Append(nil, "bootstrap.servers=", source.Brokers()[0])
		return measured, os.WriteFile(filepath.Join(l.trialDir, "far.properties"), settings, 0o600)
	}
}
