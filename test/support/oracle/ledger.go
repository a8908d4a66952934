// Package oracle records the writes that a cluster has acknowledged, and checks that the cluster
// keeps them. It shares no code with the server: it writes and reads through franz-go.
//
// Writers enter every record into a Ledger before they send it, and its offset when it is
// acknowledged. Readers identify the records that the cluster returns. Check compares both.
package oracle

import (
	"bytes"
	"context"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// TP is a topic partition.
type TP struct {
	Topic     string
	Partition int32
}

func (tp TP) String() string { return fmt.Sprintf("%s-%d", tp.Topic, tp.Partition) }

// ID identifies a record of a partition: the Seq-th, from 0, that Writer has sent there. If an
// application sends a record again, the copy has an ID of its own.
type ID struct {
	Writer, Seq int32
}

// neverSent stands for a record that no writer has sent.
var neverSent = ID{Writer: -1}

func (id ID) String() string { return fmt.Sprintf("writer %d's record %d", id.Writer, id.Seq) }

// Outcomes of a record, in place of its offset.
const (
	pending = -1 // sent, without an answer yet
	unknown = -2 // an error that doesn't say whether it was written
)

// Ledger lists the records that were sent and acknowledged. Make it with NewLedger. It is safe for
// concurrent use.
type Ledger struct {
	// Repeat makes all values this many times as long. Set it before the first writer starts.
	Repeat int

	mu      sync.Mutex
	writers int32
	ordered map[int32]bool // by writer: its records are in order even if their outcome is unknown
	parts   map[TP]*account
	changed chan struct{} // closed at the next acknowledgement
}

// account is the part of the ledger about one partition.
type account struct {
	outcomes map[int32][]int64 // by writer and sequence number: an offset or an outcome
	acked    int
	unknown  int
	open     map[int32]int // by writer: records without an answer
	err      error         // the last one
	last     time.Time     // of the last acknowledgement
	gap      time.Duration // the longest time between two acknowledgements
}

// NewLedger returns an empty ledger.
func NewLedger() *Ledger {
	return &Ledger{Repeat: 1, parts: map[TP]*account{}, ordered: map[int32]bool{}, changed: make(chan struct{})}
}

// enter adds a writer, and the partitions that it writes to.
func (l *Ledger) enter(ordered bool, load Load) int32 {
	l.mu.Lock()
	defer l.mu.Unlock()
	for part := range load.Partitions {
		if tp := (TP{load.Topic, part}); l.parts[tp] == nil {
			l.parts[tp] = &account{outcomes: map[int32][]int64{}, open: map[int32]int{}, last: time.Now()}
		}
	}
	w := l.writers
	l.writers++
	l.ordered[w] = ordered
	return w
}

// sent adds a record that is about to be sent.
func (l *Ledger) sent(tp TP, writer int32) ID {
	l.mu.Lock()
	defer l.mu.Unlock()
	a := l.parts[tp]
	id := ID{Writer: writer, Seq: int32(len(a.outcomes[writer]))}
	a.outcomes[writer] = append(a.outcomes[writer], pending)
	a.open[writer]++
	return id
}

// ended adds the outcome of a record: its offset, or an error that leaves the outcome unknown.
func (l *Ledger) ended(tp TP, id ID, offset int64, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	a := l.parts[tp]
	a.open[id.Writer]--
	if err != nil {
		a.outcomes[id.Writer][id.Seq] = unknown
		a.unknown++
		a.err = err
		return
	}
	a.outcomes[id.Writer][id.Seq] = offset
	a.acked++
	now := time.Now()
	a.gap, a.last = max(a.gap, now.Sub(a.last)), now
	close(l.changed)
	l.changed = make(chan struct{})
}

// open returns how many records of a writer have no answer yet.
func (l *Ledger) open(tp TP, writer int32) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.parts[tp].open[writer]
}

// Totals are the totals of a ledger.
type Totals struct {
	Acked, Unknown int
	// LongestGap is the longest time in which a partition has acknowledged nothing.
	LongestGap time.Duration
}

// Totals returns the totals of all partitions.
func (l *Ledger) Totals() Totals {
	l.mu.Lock()
	defer l.mu.Unlock()
	var t Totals
	for _, a := range l.parts {
		t.Acked += a.acked
		t.Unknown += a.unknown
		t.LongestGap = max(t.LongestGap, a.gap)
	}
	return t
}

// Await waits until n more records are acknowledged.
func (l *Ledger) Await(ctx context.Context, n int) error {
	goal := l.Totals().Acked + n
	return l.await(ctx, func() error {
		if acked := l.Totals().Acked; acked < goal {
			return fmt.Errorf("%d of %d more records acknowledged", n-(goal-acked), n)
		}
		return nil
	})
}

// AwaitEach waits until every partition has acknowledged another record.
func (l *Ledger) AwaitEach(ctx context.Context) error {
	before := l.ackedOf()
	return l.await(ctx, func() error {
		var still []string
		var last error
		for tp, n := range l.ackedOf() {
			if n == before[tp] {
				still = append(still, tp.String())
				last = l.lastError(tp)
			}
		}
		if len(still) > 0 {
			slices.Sort(still)
			return fmt.Errorf("nothing acknowledged on %s (an error there: %v)", strings.Join(still, ", "), last)
		}
		return nil
	})
}

func (l *Ledger) lastError(tp TP) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.parts[tp].err
}

func (l *Ledger) ackedOf() map[TP]int {
	l.mu.Lock()
	defer l.mu.Unlock()
	out := map[TP]int{}
	for tp, a := range l.parts {
		out[tp] = a.acked
	}
	return out
}

func (l *Ledger) await(ctx context.Context, cond func() error) error {
	for {
		l.mu.Lock()
		changed := l.changed
		l.mu.Unlock()
		err := cond()
		if err == nil {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", err, ctx.Err())
		}
	}
}

// maxPadding bounds the size of a value.
const maxPadding = 1200

// value returns the value of a record: its ID, and padding that depends on it.
func (l *Ledger) value(tp TP, id ID) []byte {
	b := fmt.Appendf(nil, "%s:%d:%d:%d:", tp.Topic, tp.Partition, id.Writer, id.Seq)
	h := fnv.New64a()
	h.Write(b)
	rng := rand.New(rand.NewPCG(h.Sum64(), 0))
	for range rng.IntN(maxPadding) {
		b = append(b, "abcdefghijklmnop"[rng.IntN(16)]) // text that can be compressed
	}
	return bytes.Repeat(b, l.Repeat)
}

// identify returns the ID of a record by its value. It fails if no writer has sent this value to
// the partition.
func (l *Ledger) identify(tp TP, v []byte) (ID, error) {
	f := strings.SplitN(string(v[:min(len(v), 300)]), ":", 5)
	if len(f) < 5 || f[0] != tp.Topic || f[1] != strconv.Itoa(int(tp.Partition)) {
		return ID{}, fmt.Errorf("a record that was never sent there: %.60q", v)
	}
	w, err1 := strconv.ParseInt(f[2], 10, 32)
	s, err2 := strconv.ParseInt(f[3], 10, 32)
	id := ID{Writer: int32(w), Seq: int32(s)}
	if err1 != nil || err2 != nil || !bytes.Equal(v, l.value(tp, id)) {
		return ID{}, fmt.Errorf("a record with other bytes than were sent: %.60q", v)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if a := l.parts[tp]; a == nil || s < 0 || int(s) >= len(a.outcomes[id.Writer]) {
		return ID{}, fmt.Errorf("a record that was never sent: %v", id)
	}
	return id, nil
}
