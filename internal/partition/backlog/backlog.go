// Package backlog limits the proposals of a partition that have no outcome yet. A proposal holds its bytes until it is
// applied or has failed, even if its request has timed out long before.
//
// A Backlog has two thresholds:
//
//   - The window slows producers down. Batches of this node's own clients wait for it (Enter).
//   - The cap protects the heap. Every proposal counts against it, and is rejected beyond it (Admit). This is for those
//     that can't wait: forwarded batches would hold up the stream between two nodes, and the cluster's own writes a
//     lock. They stay out of the window, because they could keep it full, and starve the batches that do wait.
package backlog

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/chronik-go/chronik/internal/base/semaphore"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

// A partition's window begins at StartBytes, and never falls below LeastBytes.
const (
	StartBytes = 4 << 20
	LeastBytes = 1 << 20
)

// The last eighth of the node's budget is reserved for light backlogs: those of up to lightBytes, or of one proposal.
// So a few stalled partitions can't take all of it. With the default budget, 64 further ones with 1 MiB each can.
const (
	reserveDivisor = 8
	lightBytes     = 256 << 10
)

// Clients see these errors, so they use the manual's words.
var (
	errPartitionFull = fmt.Errorf("%w: the partition's limit for uncommitted and timed-out writes is reached",
		multiraft.ErrOverloaded)
	errNodeFull = fmt.Errorf("%w: the node's budget for uncommitted and timed-out writes is exhausted",
		multiraft.ErrOverloaded)
)

// Class says whose proposal it is. Each class has its own cap, so that a bulk load keeps no transaction from ending.
type Class uint8

const (
	// Client is for producers' batches.
	Client Class = iota
	// Coordinator is for the batches of internal topics. A light backlog of them may exceed the node's budget.
	Coordinator
	// Command is for markers, commands and a mirror's entries. They do not draw on the node's budget: most are tiny, and
	// the others come from a link or a restore, which would otherwise crowd out the node's producers.
	Command

	classes
)

// Budget is what the backlogs of a node share. Its fields must not change while they are in use.
type Budget struct {
	Window         semaphore.WindowConfig
	PartitionBytes int64 // the cap of each class in a partition
	NodeBytes      int64

	used atomic.Int64
}

// Backlog is the backlog of one partition. It is safe for concurrent use.
//
// Invariant: its counts are the sums over the tickets that are not released.
type Backlog struct {
	budget *Budget
	window semaphore.Window
	bytes  [classes]atomic.Int64
}

// New returns an empty backlog.
func New(budget *Budget) *Backlog {
	b := &Backlog{budget: budget}
	b.window.Init(&budget.Window)
	return b
}

// Bytes returns the size of the admitted proposals of all classes.
func (b *Backlog) Bytes() int64 {
	return b.bytes[Client].Load() + b.bytes[Coordinator].Load() + b.bytes[Command].Load()
}

// Ticket is what one proposal holds of a backlog. The zero value holds nothing. It belongs to one goroutine at a time,
// and only the last of its copies may be used.
type Ticket struct {
	backlog     *Backlog
	bytes       int64 // of the cap and the budget
	windowBytes int64
	entered     time.Time
	class       Class
	inWindow    bool
}

// Enter waits until n bytes fit the window. It returns false at the timeout, or at the end of ctx.
func (b *Backlog) Enter(ctx context.Context, n int64, timeout func() time.Duration) (Ticket, bool) {
	if !b.window.Acquire(ctx, n, timeout) {
		return Ticket{}, false
	}
	return Ticket{backlog: b, windowBytes: n, inWindow: true, entered: b.now()}, true
}

// Reenter is Enter for a batch that has waited before. It exceeds the window instead of waiting.
func (b *Backlog) Reenter(n int64) Ticket {
	t := Ticket{backlog: b, windowBytes: n}
	t.Resume()
	return t
}

func (b *Backlog) now() time.Time { return b.budget.Window.Clock.Now() }

// Admit adds n bytes to a ticket, unless it was admitted before. The error matches multiraft.ErrOverloaded. A proposal
// may exceed a limit against which nothing else counts, because it could never be written otherwise.
func (b *Backlog) Admit(t *Ticket, class Class, n int64) error {
	if t.bytes > 0 {
		return nil
	}

	own, all := b.add(class, n)
	light := own <= max(lightBytes, n)
	nodeLimit := b.budget.NodeBytes
	if !light {
		nodeLimit -= nodeLimit / reserveDivisor
	}

	if own > max(b.budget.PartitionBytes, n) {
		b.add(class, -n)
		return errPartitionFull
	}
	if all > max(nodeLimit, n) && !(light && class == Coordinator) {
		b.add(class, -n)
		return errNodeFull
	}

	t.backlog = b
	t.class = class
	t.bytes = n
	return nil
}

// add counts n bytes. It returns the class's bytes here, and those of the node if the class draws on its budget.
func (b *Backlog) add(class Class, n int64) (own, all int64) {
	if class != Command {
		all = b.budget.used.Add(n)
	}
	return b.bytes[class].Add(n), all
}

// Proposal is a proposal that embeds a Ticket, and whose Done releases it.
type Proposal interface {
	multiraft.Proposal
	BacklogTicket() *Ticket
}

// BacklogTicket implements Proposal for the type that embeds t.
func (t *Ticket) BacklogTicket() *Ticket { return t }

// AdmitCommand is Admit for a proposal of the class Command.
func (b *Backlog) AdmitCommand(p Proposal) error {
	return b.Admit(p.BacklogTicket(), Command, int64(p.Size()))
}

// Pause takes a batch out of the window until Resume. That time does not count as the partition's latency.
func (t *Ticket) Pause() {
	if t.inWindow {
		t.inWindow = false
		t.backlog.window.Release(t.windowBytes, 0, false)
	}
}

// Resume undoes Pause, even beyond the window.
func (t *Ticket) Resume() {
	if t.windowBytes > 0 && !t.inWindow {
		t.inWindow = true
		t.entered = t.backlog.now()
		t.backlog.window.Add(t.windowBytes)
	}
}

// Release gives everything back. written says whether the proposal has succeeded. Further calls do nothing.
func (t *Ticket) Release(written bool) {
	b := t.backlog
	if b == nil {
		return
	}

	b.add(t.class, -t.bytes)
	if t.inWindow {
		b.window.Release(t.windowBytes, b.now().Sub(t.entered), written)
	}
	*t = Ticket{}
}
