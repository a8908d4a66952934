package backlog

import (
	"context"
	"errors"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/semaphore"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

const MiB = 1 << 20

// newBudget has 48 MiB for a partition, and 64 MiB for the node, of which 8 are the reserve.
func newBudget() (*Budget, *clock.Sim) {
	clk := clock.NewSim(time.Unix(1_700_000_000, 0))
	window := semaphore.WindowConfig{Clock: clk, Start: StartBytes, Least: LeastBytes, Most: 16 * MiB}
	return &Budget{Window: window, PartitionBytes: 48 * MiB, NodeBytes: 64 * MiB}, clk
}

// tryEnter is Enter without the wait.
func tryEnter(b *Backlog, n int64) (Ticket, bool) {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return b.Enter(ctx, n, func() time.Duration { return time.Hour })
}

func TestWhichProposalsAreAdmitted(t *testing.T) {
	cases := []struct {
		name                 string
		client, same, others int64 // held by the partition's producers, its other class, and other partitions
		class                Class
		size                 int64
		want                 bool
	}{
		{"up to the cap", 47 * MiB, 0, 0, Client, MiB, true},
		{"beyond the cap", 47 * MiB, 0, 0, Client, MiB + 1, false},
		{"alone, beyond all limits", 0, 0, 0, Client, 100 * MiB, true},
		{"up to the reserve", MiB, 0, 54 * MiB, Client, MiB, true},
		{"a heavy backlog into the reserve", MiB, 0, 55 * MiB, Client, MiB, false},
		{"a light backlog into the reserve", 1000, 0, 56 * MiB, Client, 1000, true},
		{"a single batch into the reserve", 0, 0, 56 * MiB, Client, MiB, true},
		{"beyond the reserve", 0, 0, 64 * MiB, Client, 1, false},
		{"a coordinator behind a bulk load", 48 * MiB, 1000, 16 * MiB, Coordinator, 1000, true},
		{"a coordinator's heavy backlog into the reserve", 0, MiB, 55 * MiB, Coordinator, MiB, false},
		{"a command behind a bulk load", 48 * MiB, MiB, 16 * MiB, Command, MiB, true},
		{"commands beyond their cap", 0, 48 * MiB, 0, Command, 256, false},
	}

	for _, c := range cases {
		budget, _ := newBudget()
		b := New(budget)
		b.add(Client, c.client)
		b.add(c.class, c.same)
		before := budget.used.Add(c.others)

		var ticket Ticket
		err := b.Admit(&ticket, c.class, c.size)
		if (err == nil) != c.want || err != nil && !errors.Is(err, multiraft.ErrOverloaded) {
			t.Errorf("%s: %v", c.name, err)
		}
		if ticket.Release(true); budget.used.Load() != before {
			t.Errorf("%s: %d bytes remain", c.name, budget.used.Load()-before)
		}
	}
}

func TestStalledPartitionsLeaveRoomForOthers(t *testing.T) {
	budget, _ := newBudget()
	for range 3 {
		stalled := New(budget)
		for stalled.Admit(new(Ticket), Client, 64<<10) == nil {
		}
	}

	if err := New(budget).Admit(new(Ticket), Client, MiB); err != nil {
		t.Error(err)
	}
}

func TestOnlyBatchesThatWaitFillTheWindow(t *testing.T) {
	budget, _ := newBudget()
	b := New(budget)
	if err := b.Admit(new(Ticket), Client, 2*StartBytes); err != nil { // a forwarded batch
		t.Fatal(err)
	}

	if _, ok := tryEnter(b, StartBytes); !ok {
		t.Fatal("a forwarded batch has filled the window")
	}
	if _, ok := tryEnter(b, 1); ok {
		t.Error("the window is not full")
	}
}

func TestWhatChangesTheWindow(t *testing.T) {
	const long = time.Minute
	cases := []struct {
		name   string
		paused bool // the batch spends its time outside of the window
		idle   bool // no other batch is in flight afterwards
		want   int64
	}{
		{"a slow batch", false, false, StartBytes / 2},
		{"a long pause", true, false, StartBytes},
		{"a slow batch, and then no load", false, true, StartBytes},
	}

	for _, c := range cases {
		budget, clk := newBudget()
		b := New(budget)
		ticket, other := b.Reenter(1), b.Reenter(1)
		if c.paused {
			ticket.Pause()
		}
		clk.Advance(long)
		ticket.Resume()
		ticket.Release(true)
		if c.idle {
			other.Release(true)
		}

		if got := b.window.Size(); got != c.want {
			t.Errorf("after %s the window has %d bytes", c.name, got)
		}
	}
}

// Calls come in any order, and repeatedly.
func TestTheCountsAreTheSumsOverTheTickets(t *testing.T) {
	type model struct {
		Ticket
		size             int64
		class            Class
		entered          bool
		paused, admitted bool
	}

	for seed := range uint64(50) {
		rnd := rand.New(rand.NewPCG(seed, 0))
		budget, _ := newBudget()
		b := New(budget)
		all := make([]model, 40)

		for step := range 1000 {
			m := &all[rnd.IntN(len(all))]
			if !m.entered && !m.admitted {
				m.size, m.class = 1+rnd.Int64N(8*MiB), Class(rnd.IntN(int(classes)))
			}

			switch op := rnd.IntN(7); {
			case op == 0 && !m.entered && !m.admitted:
				m.Ticket, m.entered = tryEnter(b, m.size)
			case op == 1 && !m.entered && !m.admitted:
				m.Ticket, m.entered = b.Reenter(m.size), true
			case op == 2:
				m.Pause()
				m.paused = m.entered
			case op == 3:
				m.Resume()
				m.paused = false
			case op == 4:
				m.Release(rnd.IntN(2) == 0)
				m.entered, m.paused, m.admitted = false, false, false
			default:
				m.admitted = b.Admit(&m.Ticket, m.class, m.size) == nil
			}

			var window int64
			var bytes [classes]int64
			for _, m := range all {
				if m.entered && !m.paused {
					window += m.size
				}
				if m.admitted {
					bytes[m.class] += m.size
				}
			}
			got := [classes]int64{b.bytes[Client].Load(), b.bytes[Coordinator].Load(), b.bytes[Command].Load()}
			if b.window.InUse() != window || got != bytes || budget.used.Load() != bytes[Client]+bytes[Coordinator] {
				t.Fatalf("seed %d, step %d: window %d, caps %v, node %d; want %d and %v",
					seed, step, b.window.InUse(), got, budget.used.Load(), window, bytes)
			}
		}
	}
}

func TestABatchAllocatesNothing(t *testing.T) {
	budget, _ := newBudget()
	b := New(budget)
	ctx := t.Context()
	allocs := testing.AllocsPerRun(100, func() {
		ticket, _ := b.Enter(ctx, 1000, nil)
		_ = b.Admit(&ticket, Client, 1000)
		ticket.Release(true)
	})
	if allocs > 0 {
		t.Errorf("%v allocations", allocs)
	}
}
