package streams

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/chronik-go/chronik/internal/testutil/long"
)

// Threads come and go, answers are lost, writes fail, topics grow and coordinators change.
func TestTasksHaveOneOwnerAndComeToRest(t *testing.T) {
	for seed := range long.Or[uint64](25, 150) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 0))
			w := newWorld(t, 1+rng.Int32N(7))
			w.env.Standbys, w.env.Warmups = rng.IntN(3), rng.IntN(4)
			w.beat(w.add("a"))
			owners := map[task][]thread{}
			for step := range 200 {
				w.step(rng, step)
				w.checkOwners(owners)
			}
			for _, m := range w.threads {
				if m.behind {
					m.behind, m.sent = false, nil
				}
			}
			w.rest()
			w.checkOwners(owners)
			w.checkBalance()
			epoch := w.g.epoch
			w.g = w.load()
			w.rest()
			w.want("the epoch at a new coordinator", w.g.epoch, epoch)
		})
	}
}

func (w *world) step(rng *rand.Rand, step int) {
	i := rng.IntN(len(w.threads))
	m := w.threads[i]
	switch n := rng.IntN(50); {
	case n < 3:
		m = w.add(fmt.Sprintf("%c%d", 'a'+rng.IntN(4), step))
		if m.version, m.behind = int16(min(rng.IntN(5), 1)), n == 0; n == 1 {
			id := m.id
			m.instance = &id
		}
		w.beat(m)
	case n < 5 && len(w.threads) > 1:
		w.leave(m, -1)
		w.threads = slices.Delete(w.threads, i, i+1)
	case n < 7 && m.instance != nil:
		w.leave(m, away)
		m.id, m.process = fmt.Sprint("again", step), []string{m.process, "b"}[rng.IntN(2)]
		w.beat(m)
	case n < 7:
		w.leave(m, 0)
	case n < 11:
		_, _ = w.send(w.request(m)) // The answer is lost.
		m.sent = nil
	case n < 14:
		w.refuses = true
		w.beat(m)
		w.refuses = false
	case n < 16:
		loaded := w.load()
		if !reflect.DeepEqual(loaded.stored, w.g.stored) {
			w.Fatalf("the log has %+v, the memory %+v", loaded.stored, w.g.stored)
		}
		w.g = loaded
	case n < 17:
		more := w.env.Topics.Named("in").Partitions + 1
		w.setTopics(map[string]int32{"in": more, "re": more, "log": more})
	default:
		w.beat(m)
	}
}

// checkOwners checks what the threads run, and who can commit. owners has each task's owners so
// far.
func (w *world) checkOwners(owners map[task][]thread) {
	for _, m := range w.threads {
		for t, r := range m.owned {
			for _, o := range w.threads {
				if o != m && o.owned[t] != none && (o.process == m.process || r == active && o.owned[t] == active) {
					w.Fatalf("%s and %s both have %v", m.id, o.id, t)
				}
			}
			if r != active {
				continue
			}
			if n := len(owners[t]); n == 0 || owners[t][n-1].id != m.id {
				owners[t] = append(owners[t], *m)
			}
			commits := func(id string, epoch int32) bool {
				return w.g.CheckCommit(id, epoch, inputs(w.g.subs[t.sub])[0], t.partition) == nil
			}
			if !commits(m.id, m.epoch) {
				w.Fatalf("%s can't commit for %v", m.id, t)
			}
			for _, o := range owners[t][:len(owners[t])-1] {
				if commits(o.id, o.epoch) || o.id != m.id && commits(o.id, w.g.Epoch(o.id)) {
					w.Fatalf("%s of epoch %d can commit for %v, which has had another owner since", o.id, o.epoch, t)
				}
			}
		}
	}
}

func (w *world) checkBalance() {
	n, processes := int(w.env.Topics.Named("in").Partitions), map[string]bool{}
	for _, m := range w.threads {
		processes[m.process] = true
		if more := count("", active, m) - 2*n/len(w.threads); more < 0 || more > 1 {
			w.Fatalf("%s has an unfair share: %v", m.id, w.g.target)
		}
	}
	w.want("the state", w.g.State(w.env.Topics), "Stable")
	w.want("active tasks", count("", active, w.threads...), 2*n)
	w.want("standbys", count("1", standby, w.threads...), n*min(w.env.Standbys, len(processes)-1))
	w.want("other copies", count("0", standby, w.threads...)+count("", warmup, w.threads...), 0)
}
