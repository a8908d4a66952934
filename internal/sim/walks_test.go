package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/sim/engine"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/testenv"
)

// A walk is a cluster whose operator does random things, most of which are a bad idea at that
// moment, while nodes die and links fail one by one.
type walk struct {
	trial
	seed  uint64
	r     *rand.Rand
	trace []string
	gone  map[int32]bool // nodes that were removed from the cluster
}

// walks runs do for several seeds.
func walks(t *testing.T, count uint64, do func(w *walk)) {
	long.OneThread(t)
	for seed := range testenv.Seeds(1, count).All() {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			w := &walk{trial: trial{t: t}, seed: seed, r: rand.New(rand.NewPCG(seed, 7)), gone: map[int32]bool{}}
			t.Cleanup(func() {
				if t.Failed() {
					t.Logf("%d nodes\n%s", len(w.w.Nodes), strings.Join(w.trace, "\n"))
				}
				w.Close()
			})
			do(w)
		})
	}
}

// start starts a cluster. One in four is being upgraded: some of its nodes speak with each other as
// earlier releases do.
func (w *walk) start(nodes int, change func(*settings)) {
	w.Script = newScript(nodes, w.seed, change)
}

func (w *walk) say(format string, args ...any) {
	w.trace = append(w.trace, fmt.Sprintf("%8.3f ", w.w.Clock.Now().Sub(engine.Epoch).Seconds())+fmt.Sprintf(format, args...))
}

// within waits for a condition.
func (w *walk) within(d time.Duration, what string, cond func() bool) {
	w.t.Helper()
	if !w.w.Run(d, cond) {
		w.t.Fatalf("%s: not within %v (%v)", what, d, w.w.Failed)
	}
}

// node draws a node that was not removed.
func (w *walk) node() *engine.Node {
	for {
		if n := w.w.Nodes[w.r.IntN(len(w.w.Nodes))]; !w.gone[n.ID] {
			return n
		}
	}
}

func answers(n *engine.Node) bool { return n.Up() && n.Process.Core != nil && !n.Process.Paused }

// disturb breaks or mends a random thing.
func (w *walk) disturb(topic string) {
	a, b := w.node(), w.node()
	switch k := w.r.IntN(16); {
	case k < 6 && a != b:
		w.breakLink(a.ID, b.ID)
	case k < 8:
		w.lead(topic, a.ID)
	case k < 10:
		w.lead(metadata.MetadataTopic, a.ID)
	case k < 12 && a.Up():
		w.say("node %d is killed", a.ID)
		w.Kill(a.ID)
	case k < 13 && a.Up():
		stop := !a.Process.Paused
		w.say("node %d stands still: %v", a.ID, stop)
		w.Pause(a.ID, stop)
	case k < 14:
		w.say("the power of all fails")
		for _, n := range w.w.Nodes {
			if n.Up() {
				w.Power(n.ID)
			}
		}
		w.must(w.Run(time.Duration(w.r.IntN(50)) * ms))
		w.startAll()
	case !a.Up():
		w.say("node %d starts", a.ID)
		w.must(w.Start(a.ID))
	}
}

// breakLink changes the link between two nodes, in one direction or both: it loses nothing,
// everything or some messages, or it is slow.
func (w *walk) breakLink(a, b int32) {
	kind := w.r.IntN(6)
	for _, l := range []*engine.Link{w.w.Network.Link(a, b), w.w.Network.Link(b, a)} {
		l.HalfOpen, l.Delay, l.Loss = false, 0, 0
		w.w.CutLink(l, kind < 2)
		switch kind {
		case 2:
			l.HalfOpen = w.r.IntN(2) == 0
		case 3:
			l.Delay = time.Duration(w.r.IntN(3000)) * ms // answers come late
		case 4:
			l.Loss = 0.3
		}
	}
	w.say("link %d-%d: %s", a, b, [...]string{"cut", "cut", "half open", "slow", "lossy", "sound"}[kind])
}

// lead asks the leader of a topic's partition, or of the metadata, to hand over to a node.
func (w *walk) lead(topic string, to int32) {
	for _, n := range w.w.Nodes {
		if !answers(n) {
			continue
		}
		for _, r := range n.Process.Core.RaftGroups().Replicas() {
			if r.Topic() == topic && r.Status().Ready {
				r.TransferLeadership(to)
				w.w.Recheck(n.Process)
			}
		}
	}
	w.say("node %d is to lead %s", to, topic)
}

func (w *walk) startAll() {
	for _, n := range w.w.Nodes {
		if !n.Up() && !w.gone[n.ID] {
			w.must(w.Start(n.ID))
		}
	}
}

// heal mends everything.
func (w *walk) heal() {
	for _, a := range w.w.Nodes {
		for _, b := range w.w.Nodes {
			if a != b {
				l := w.w.Network.Link(a.ID, b.ID)
				l.HalfOpen, l.Delay, l.Loss = false, 0, 0
				w.w.CutLink(l, false)
			}
		}
		if a.Up() && a.Process.Paused {
			w.Pause(a.ID, false)
		}
		if a.Up() && !a.Process.Registered && !w.gone[a.ID] {
			w.Kill(a.ID) // all of its --peers may have been removed before it joined; it restarts with other ones
		}
	}
	w.startAll()
	w.say("healed")
}

// pause lets time pass: mostly little, sometimes more than any time-out.
func (w *walk) pause() {
	d := time.Duration(w.r.IntN(1+w.r.IntN(3000))) * ms
	if w.r.IntN(12) == 0 {
		d = time.Duration(w.r.IntN(60)) * time.Second
	}
	w.must(w.Run(d))
}

func (w *walk) draw(n int) (out []int32) {
	for _, i := range w.r.Perm(len(w.w.Nodes)) {
		if id := w.w.Nodes[i].ID; !w.gone[id] && len(out) < n {
			out = append(out, id)
		}
	}
	slices.Sort(out)
	return out
}
