// Package numbered verifies delivery guarantees in tests. Writers number their records. A Ledger
// stores the outcome of each write, and a Reading stores the records that a reader gets. The
// package does not depend on a server, so it checks clients of the simulator, of real servers and
// of Apache Kafka alike, by these rules:
//
//   - A reader gets all acknowledged and committed records, once and in order.
//   - It gets no record of an aborted transaction if it reads committed records only, and none that
//     was never written.
//   - It does not go back, except to its committed offset.
package numbered

import (
	"slices"
	"sync"
)

// Stream is the sequence that one writer sends to one partition: records with the numbers 0, 1, 2
// and so on.
type Stream struct {
	Writer    string
	Partition int32
}

// Outcome is the result of a write, as far as the writer knows.
type Outcome uint8

const (
	// Unsure means that the record may have been written or not.
	Unsure Outcome = iota
	Acknowledged
	// Aborted means that the record's transaction was aborted.
	Aborted
)

// Ledger has the outcomes of all records that were written to a topic, from its creation to its
// deletion. It may be used from several goroutines, and its zero value is empty.
type Ledger struct {
	mu      sync.Mutex
	records map[Stream][]Outcome
}

// Next returns the number for a stream's next record. The record's outcome is Unsure until Settle
// is called.
func (l *Ledger) Next(s Stream) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.records == nil {
		l.records = map[Stream][]Outcome{}
	}
	l.records[s] = append(l.records[s], Unsure)
	return len(l.records[s]) - 1
}

// Settle sets the outcome of a record.
func (l *Ledger) Settle(s Stream, number int, f Outcome) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.records[s][number] = f
}

// Count returns how many records have each outcome.
func (l *Ledger) Count() map[Outcome]int {
	l.mu.Lock()
	defer l.mu.Unlock()
	out := map[Outcome]int{}
	for _, outcomes := range l.records {
		for _, f := range outcomes {
			out[f]++
		}
	}
	return out
}

// Lacks says whether there are acknowledged records that a reader has not reached yet.
func (l *Ledger) Lacks(r *Reading) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for s, outcomes := range l.records {
		if slices.Contains(outcomes[r.last(s)+1:], Acknowledged) {
			return true
		}
	}
	return false
}

// Violations returns the rules that were violated for a reader. If the topic was deleted, the
// reader need not have reached its end.
func (l *Ledger) Violations(r *Reading, deleted bool) []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	for s, last := range r.numbers {
		if last >= len(l.records[s]) {
			r.fail("%s, partition %d: record %d was never written to this topic", s.Writer, s.Partition, last)
		}
	}
	for s, outcomes := range l.records {
		last, missing := r.last(s), r.missing[s]
		for n, f := range outcomes {
			for len(missing) > 0 && missing[0] < n {
				missing = missing[1:]
			}
			has := n <= last && (len(missing) == 0 || missing[0] != n)
			switch {
			case f == Acknowledged && !has && (n <= last || !deleted):
				r.fail("%s, partition %d: record %d was acknowledged, and is missing", s.Writer, s.Partition, n)
			case f == Aborted && has && r.committed:
				r.fail("%s, partition %d: record %d belongs to an aborted transaction", s.Writer, s.Partition, n)
			}
		}
	}
	return r.broken
}
