package faults

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/sim/checks"
	"github.com/chronik-go/chronik/internal/sim/clients"
	"github.com/chronik-go/chronik/internal/sim/engine"
	"github.com/chronik-go/chronik/internal/storage/objstore"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// Disaster is a scenario that loses several nodes at once, and recovers the cluster as the manual describes. It has its
// own clients and checks, because the usual checks hold only while no majority is lost.
type Disaster struct {
	*Nemesis
	Ledger  *clients.LedgerLoad
	factors map[string]int // the replication factor of each topic
	parts   []record.TopicPartition
}

// Play runs the whole scenario on a cluster that has booted.
func (d *Disaster) Play() {
	d.factors = map[string]int{"wide": 3, "other": 1 + d.Rand.IntN(len(d.Nodes))}
	d.await("the nodes serve", func() bool { return allServe(d.Nodes) })
	for _, name := range d.topics() {
		d.as("topics are created", func(c *clients.Client) bool {
			code, err := c.CreateWith(name, 2, int16(d.factors[name]), nil)
			return err == nil && (code == nil || code == kerr.TopicAlreadyExists)
		})
		d.parts = append(d.parts, record.TopicPartition{Topic: name}, record.TopicPartition{Topic: name, Partition: 1})
	}
	d.Ledger = clients.NewLedgerLoad(d.Load, d.parts)
	for n := engine.Pick(d.Rand, 1, 1, 2); n > 0 && d.Failed == nil; n-- {
		d.strike()
	}
}

func (d *Disaster) topics() []string { return slices.Sorted(maps.Keys(d.factors)) }

func (d *Disaster) await(what string, cond func() bool) bool {
	if !d.Run(6*time.Minute, cond) && d.Failed == nil {
		d.Fail("waiting in vain until %s: %s", what, d.Describe())
	}
	return d.Failed == nil
}

// as starts a client that calls try until it returns true, and waits for that client. what names the step in a failure.
func (d *Disaster) as(what string, try func(*clients.Client) bool) {
	done := false
	d.NewClient(func(c *clients.Client) {
		for done = try(c); !done; done = try(c) {
			c.Sleep(50 * ms)
		}
	})
	d.await(what, func() bool { return done })
}

func allServe(nodes []*engine.Node) bool {
	return !slices.ContainsFunc(nodes, func(n *engine.Node) bool { return !n.Up() || !n.Process.Registered })
}

// work waits until every client has completed some work.
func (d *Disaster) work() bool {
	d.Ledger.Paused = false
	clear(d.Ledger.Done)
	return d.await("all clients work", func() bool { return slices.Min(d.Ledger.Done) >= 3 })
}

// pass runs the cluster for a random time of up to most.
func (d *Disaster) pass(most time.Duration) { d.Run(engine.UpTo(d.Rand, most), nil) }

// strike loses nodes, recovers, and lets the nodes return.
func (d *Disaster) strike() {
	if !d.work() {
		return
	}
	nodes, before := slices.Clone(d.Nodes), d.LatestImage()
	d.Rand.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	left := engine.Pick(d.Rand, 1, len(nodes)/2, len(nodes)/2, len(nodes)/2+1)
	survivors, lost := nodes[:left], nodes[left:]
	d.backUp()
	move := d.fallBehind(survivors)
	for _, n := range lost {
		n.PowerCut()
	}
	d.Members = survivors // Clients connect only to Members.
	d.Ledger.Lose(before, survivors, d.topics(), move)
	d.hideBucket()
	d.Run(time.Second+50*d.Config.Tick, nil)
	whole := slices.ContainsFunc(survivors, func(n *engine.Node) bool { return n.Process.Core.Controller().Leads() })
	if whole {
		d.Counts[engine.FaultPrefix+"majorities of partitions lost"]++
	} else {
		d.Counts[engine.FaultPrefix+"majority of the metadata lost"]++
		d.recoverCluster(survivors)
	}
	d.elect(survivors)
	if !d.work() {
		return
	}
	d.checkOffsets(before)
	d.Members = slices.Clone(d.Nodes)
	for _, n := range lost {
		if !whole || d.Rand.IntN(2) == 0 {
			n.Wipe()
		}
		n.Boot(-1, vfs.LoseUnsynced())
	}
	d.await("the lost nodes are back", func() bool { return allServe(d.Nodes) })
	d.work()
	d.Ledger.Paused = true
	if d.await("topics have their replicas, these are equal, and no transaction is open", d.restored) {
		d.eachReplica(func(p *metadata.Partition, r *partition.Partition) { d.Ledger.Check(r, p.Recovery) })
	}
}

// backUp may request a backup, if the cluster has an object store. It does not wait for the backup.
func (d *Disaster) backUp() {
	if d.Config.Store == nil || d.Rand.IntN(2) == 0 {
		return
	}
	d.NewClient(func(c *clients.Client) {
		c.Sleep(c.Between(ms, time.Second))
		_ = c.Execute(adminapi.BucketCommand{Create: fmt.Sprint("b", c.Rand.Uint32())}) // The node may be unreachable.
	})
}

// hideBucket may let the store refuse all requests for a while, so that recoveries must wait for it.
func (d *Disaster) hideBucket() {
	store := d.Config.Store
	if store == nil || d.Rand.IntN(3) > 0 {
		return
	}
	d.Counts[engine.FaultPrefix+"bucket away during a recovery"]++
	d.After(engine.UpTo(d.Rand, 5*time.Second), func() {
		store.Refusal = objstore.ErrRefused
		d.After(engine.UpTo(d.Rand, 10*time.Second), func() { store.Refusal = nil })
	})
}

// fallBehind isolates up to two survivors, each for a different time, so that they lag. They may still be catching up
// when it returns. It may also start a reassignment, which it returns.
func (d *Disaster) fallBehind(survivors []*engine.Node) (move controller.Reassignment) {
	for _, n := range survivors[:d.Rand.IntN(min(len(survivors), 2)+1)] {
		d.Network.Each(func(l *engine.Link) {
			if l.From == n || l.To == n {
				d.CutLink(l, true)
			}
		})
		d.backUp()
		d.pass(engine.Pick(d.Rand, 200*ms, 3*time.Second, 10*time.Second))
	}
	if d.Rand.IntN(3) == 0 {
		move.Topic = "wide"
		for _, i := range d.Rand.Perm(len(d.Nodes))[:3] {
			move.Nodes = append(move.Nodes, d.Nodes[i].ID)
		}
		d.reassign(engine.Pick(d.Rand, d.Nodes...), []controller.Reassignment{move})
		d.pass(time.Second)
	}
	d.Network.Each(func(l *engine.Link) { d.CutLink(l, false) })
	switch begun := d.Counts["delta begun"]; d.Rand.IntN(4) {
	case 0:
		d.pass(300 * ms)
	case 1:
		d.Run(time.Second, func() bool { return d.Counts["delta begun"] > begun })
	}
	return move
}

func (d *Disaster) recoverCluster(survivors []*engine.Node) {
	var keep []int32
	for _, n := range survivors[1:] {
		if keep = append(keep, n.ID); d.Rand.IntN(2) == 0 {
			n.PowerCut()
			n.RestartIn(engine.UpTo(d.Rand, 2*time.Second))
		}
	}
	first := survivors[0]
	first.PowerCut()
	if err := first.Recover(keep); err != nil {
		d.Fail("chronik recover: %v", err)
	}
	first.Boot(-1, vfs.LoseUnsynced())
	d.interrupt(survivors)
	d.await("the survivors serve", func() bool { return allServe(survivors) })
}

// interrupt may cut the power of survivors a few times.
func (d *Disaster) interrupt(survivors []*engine.Node) {
	for range d.Rand.IntN(4) {
		n := engine.Pick(d.Rand, survivors...)
		if p := n.Process; n.Up() {
			p.CutPowerAfter(d.Rand.IntN(150), d.DrawPowerCut())
			d.Run(5*time.Second, func() bool { return p.Dead })
			p.CutPowerAfter(-1, vfs.LoseUnsynced())
		}
		d.await("a survivor restarts", n.Up)
		d.pass(20 * d.Config.Tick)
	}
}

// elect requests unclean leader elections until all partitions have leaders. An election would abandon the replicas of a
// node that is down, so the power fails only between requests.
func (d *Disaster) elect(survivors []*engine.Node) {
	for tries, ok := 0, false; !ok && d.await("the survivors serve", func() bool { return allServe(survivors) }); tries++ {
		if d.Run(time.Second, nil); tries > 50 {
			d.Fail("unclean elections do not end: %s", d.Describe())
		}
		img, answered := d.LatestImage(), false
		d.NewClient(func(c *clients.Client) { ok, answered = c.ElectUnclean(img), true })
		d.await("the elections begin", func() bool { return answered || d.LatestImage().PendingRecoveries > img.PendingRecoveries })
		if !answered {
			d.Counts["unclean elections ordered"]++
			d.interrupt(survivors)
		}
		d.await("the elections end", func() bool { return answered })
	}
}

// checkOffsets checks that the group has no committed offset beyond the recovered end of a partition. It looks at the
// partitions that were recovered after the metadata image before.
func (d *Disaster) checkOffsets(before *metadata.Image) {
	d.as("offsets are fetched", func(c *clients.Client) bool {
		for _, tp := range d.parts {
			p := d.LatestImage().Topics.At(tp.Topic).Partitions[tp.Partition]
			if at := d.Ledger.OffsetBefore(c, tp); p.Recovery != before.Groups.At(p.Group).Partition.Recovery && at > p.Recovery.End {
				d.Fail("%v: a group's offset is %d, beyond the recovered end %d", tp, at, p.Recovery.End)
			}
		}
		return true
	})
}

// eachReplica calls f with the replicas of the clients' partitions, nil for one that is not open.
func (d *Disaster) eachReplica(f func(*metadata.Partition, *partition.Partition)) {
	for _, tp := range d.parts {
		p := d.LatestImage().Topics.At(tp.Topic).Partitions[tp.Partition]
		for _, r := range p.Replicas {
			replica, _ := d.Nodes[r.Node-1].Process.Core.Partitions().Group(p.Group)
			f(p, replica)
		}
	}
}

// restored reports whether the metadata quorum and all partitions have their full number of replicas again, and the
// replicas of the clients' partitions have equal high watermarks and no open transaction.
func (d *Disaster) restored() bool {
	img := d.LatestImage()
	ok, ends := d.Ledger.Busy == 0 && checks.CountVoters(img) == controller.Voters(len(d.Nodes)), map[uint64]int64{}
	for _, ref := range checks.PartitionsOf(img) {
		ok = ok && ref.Partition.Change == nil && len(ref.Partition.Replicas) == cmp.Or(d.factors[ref.Topic.Name], 3)
	}
	d.eachReplica(func(p *metadata.Partition, r *partition.Partition) {
		if ok = ok && r != nil; ok {
			end, known := ends[p.Group]
			ends[p.Group] = r.HighWatermark()
			ok = r.LastStable() == r.HighWatermark() && (!known || end == r.HighWatermark())
		}
	})
	return ok
}
