package sim

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/sim/checks"
	"github.com/chronik-go/chronik/internal/sim/clients"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

// A partition is moved, moved elsewhere and turned back at random, and blocks of its log go bad.
// Once everything is healed it must have a leader, all records that were acknowledged, and the
// replicas that the metadata name and no others.
func TestRandomMoves(t *testing.T) {
	long.Test(t)
	walks(t, long.Or[uint64](1, 4), func(w *walk) {
		w.start(4+w.r.IntN(4), nil)
		w.must(w.Run(time.Second))
		factor, damaged := 1+w.r.IntN(3), uint64(0)
		spoils := factor == 3 && w.r.IntN(2) == 0
		w.must(w.Topic("t", 1, int16(factor), "", w.draw(factor)...))
		load := w.load(2)
		for range 12 + w.r.IntN(30) {
			switch k := w.r.IntN(14); {
			case k < 3 && spoils:
				w.move("t", 0, w.draw(factor+w.r.IntN(2))) // fewer replicas survive no damage
			case k < 3:
				w.move("t", 0, w.draw(max(1, factor+w.r.IntN(3)-1)))
			case k < 5:
				w.move("t", 0, nil)
			case k < 7 && spoils:
				damaged = w.spoil(damaged)
			default:
				w.disturb("t")
			}
			w.pause()
		}
		load.stop = true
		w.heal()
		w.within(2*time.Minute, "the partition has a leader", func() bool { _, _, ok := w.leads("t"); return ok })
		w.within(5*time.Minute, "the move has ended, and each node has the replicas that it should have", w.settled)
		w.check(load)
	})
}

// load is records that clients write to t-0.
type load struct {
	stop  bool
	pause time.Duration // between two records of a client
	sent  int
	acked []string
}

func (w *walk) load(writers int) *load {
	l := &load{pause: 20 * ms}
	for range writers {
		w.w.NewClient(func(c *clients.Client) {
			for !l.stop {
				c.Sleep(l.pause)
				leader, _, ok := w.leads("t")
				if !ok {
					continue
				}
				k := c.Dial(leader)
				if k == nil {
					continue
				}
				l.sent++
				value := fmt.Sprint("record ", l.sent)
				b := record.NewBuilder()
				b.Add(epochTime(w.Script), nil, []byte(value))
				answer := write(k, "t", b)
				k.Close()
				if strings.HasPrefix(answer, "offset ") {
					l.acked = append(l.acked, value)
				}
			}
		})
	}
	return l
}

// move requests a move, or cancels it if no nodes are named. If no answer comes in time, the
// request is repeated at other nodes, as scripts do.
func (w *walk) move(topic string, partition int32, to []int32) {
	req := moveRequest(topic, partition, to)
	req.TimeoutMillis = 1000
	nodes := w.draw(3)
	w.say("ask nodes %v for a move of %s-%d to %v", nodes, topic, partition, to)
	w.w.NewClient(func(c *clients.Client) {
		for _, n := range nodes {
			k := c.Dial(n)
			if k == nil {
				continue
			}
			_, err := k.Ask(req, nil)
			if k.Close(); err == nil {
				return
			}
		}
	})
}

// spoil damages the log of a replica, as the scrubber finds it, and returns the replica's id. It
// does nothing while the last one has not been replaced.
func (w *walk) spoil(last uint64) uint64 {
	img, n := w.w.LatestImage(), w.node()
	if img == nil || img.Topics.At("t") == nil || !answers(n) {
		return last
	}
	part, have := img.Topics.At("t").Partitions[0], w.replica(n, "t")
	if _, there := part.Replica(last); there || have == nil {
		return last
	}
	r, ok := part.Replica(have.ReplicaID())
	if !ok || part.Lost(r.ID) {
		return last
	}
	w.damage(n, part.LogOf(r))
	w.say("the log of replica %d on node %d is damaged", r.ID, n.ID)
	return r.ID
}

// settled says whether the last move of t-0 has ended, and exactly the nodes that the metadata name
// have a replica.
func (w *walk) settled() bool {
	img := w.w.LatestImage()
	if img == nil || img.Topics.At("t").Partitions[0].Change != nil {
		return false
	}
	for _, n := range w.w.Nodes {
		wanted := slices.Contains(checks.NodesOf(img.Topics.At("t").Partitions[0]), n.ID)
		if !answers(n) && !w.gone[n.ID] || wanted != (w.replica(n, "t") != nil) {
			return false
		}
	}
	return true
}

// check compares what the partition has with what was acknowledged.
func (w *walk) check(l *load) {
	w.must(w.Equal("t"))
	leader, _, err := w.Leader("t")
	w.must(err)
	p := w.replica(w.w.Nodes[leader-1], "t")
	raw, err := checks.ReadReplica(p, p.LogStart(), p.HighWatermark())
	w.must(err)
	have := map[string]bool{}
	for len(raw) > 0 {
		h, err := record.ParseHeader(raw)
		w.must(err)
		w.must(record.Records(raw[:h.Size()], 1<<20, func(r record.Record) error { have[string(r.Value)] = true; return nil }))
		raw = raw[h.Size():]
	}
	for _, v := range l.acked {
		if !have[v] {
			w.t.Fatalf("%s was acknowledged and is lost; %d are there, %d were acknowledged", v, len(have), len(l.acked))
		}
	}
}
