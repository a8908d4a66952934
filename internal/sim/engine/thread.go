package engine

import (
	"math/rand/v2"
	"time"
)

// Thread is the thread of control of a client: a user of the cluster, outside of the nodes. It
// waits for time to pass, or until it is woken.
type Thread struct {
	cluster *Cluster
	task    *task
	Rand    *rand.Rand // the thread's own generator
	woken   bool
	// parked means that the thread is waiting, and may be queued.
	parked bool
}

// NewThread starts a client that does f.
func (w *Cluster) NewThread(f func()) *Thread {
	t := &Thread{cluster: w, Rand: rand.New(rand.NewPCG(w.Seed, 0x636c<<32|uint64(len(w.threads)+1)))}
	t.task = w.Spawn(nil, f)
	w.threads = append(w.threads, t)
	return t
}

// Wake ends the thread's current Wait. If the thread is not waiting, its next Wait returns at once.
func (t *Thread) Wake() {
	t.woken = true
	t.unpark()
}

func (t *Thread) unpark() {
	if t.parked {
		t.parked = false
		t.cluster.queue = append(t.cluster.queue, unit{task: t.task})
	}
}

// Wait returns true when the thread is woken, or false after d.
func (t *Thread) Wait(d time.Duration) (woken bool) {
	if !t.woken {
		timer := t.cluster.Clock.AfterFunc(d, t.unpark)
		t.parked = true
		t.task.park()
		timer.Stop()
	}
	woken, t.woken = t.woken, false
	return woken
}

// Sleep returns after d, whether the thread is woken or not.
func (t *Thread) Sleep(d time.Duration) {
	until := t.cluster.Clock.Now().Add(d)
	for left := d; left > 0; left = until.Sub(t.cluster.Clock.Now()) {
		t.Wait(left)
	}
}

// Between draws a duration in [lo, hi].
func (t *Thread) Between(lo, hi time.Duration) time.Duration { return Between(t.Rand, lo, hi) }
