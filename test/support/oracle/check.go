package oracle

import (
	"fmt"
	"slices"
	"strings"
)

// maxReported bounds the violations that are reported for one partition, since there may be
// thousands.
const maxReported = 10

// Violations describe broken invariants.
type Violations []string

// Err returns an error with all violations, or nil if there are none.
func (v Violations) Err() error {
	if len(v) == 0 {
		return nil
	}
	return fmt.Errorf("%d violations:\n  %s", len(v), strings.Join(v, "\n  "))
}

// Check compares the logs of all partitions, as read from offset 0 on, with the ledger. Every
// acknowledged record must be there once, at its offset. No record may be there twice. The records
// of a writer must be in the order in which they were sent.
func (l *Ledger) Check(logs map[TP][]ID) Violations {
	l.mu.Lock()
	defer l.mu.Unlock()
	var all Violations
	for tp, a := range l.parts {
		log, ok := logs[tp]
		if !ok && a.acked > 0 {
			all = append(all, fmt.Sprintf("%v: %d acknowledged records, and no log", tp, a.acked))
			continue
		}
		v := l.checkPartition(a, log)
		if len(v) > maxReported {
			v = append(v[:maxReported], fmt.Sprintf("and %d more", len(v)-maxReported))
		}
		for _, s := range v {
			all = append(all, fmt.Sprintf("%v: %s", tp, s))
		}
	}
	slices.Sort(all)
	return all
}

// checkPartition returns lost records first, because only some violations are reported.
func (l *Ledger) checkPartition(a *account, log []ID) []string {
	var v, lost []string
	at := map[ID]int64{}
	last := map[int32]int32{} // by writer: the sequence number after the last one seen
	for i, id := range log {
		offset := int64(i)
		if id == neverSent {
			continue // reported when it was read
		}
		if first, twice := at[id]; twice {
			v = append(v, fmt.Sprintf("%v is there twice, at %d and %d", id, first, offset))
			continue
		}
		at[id] = offset
		// Acknowledged records must be in order. If the outcome is unknown, only an idempotent
		// producer promises an order.
		if l.ordered[id.Writer] || a.outcomes[id.Writer][id.Seq] >= 0 {
			if id.Seq < last[id.Writer] {
				v = append(v, fmt.Sprintf("%v at %d follows its record %d", id, offset, last[id.Writer]-1))
			}
			last[id.Writer] = id.Seq + 1
		}
	}
	for w := range l.writers {
		for s, told := range a.outcomes[w] {
			if told < 0 {
				continue
			}
			id := ID{Writer: w, Seq: int32(s)}
			found, ok := at[id]
			switch {
			case !ok && told < int64(len(log)):
				lost = append(lost, fmt.Sprintf("%v, acknowledged at %d, is lost: %v is there", id, told, log[told]))
			case !ok:
				lost = append(lost, fmt.Sprintf("%v, acknowledged at %d, is lost: the log ends at %d", id, told, len(log)))
			case found != told:
				v = append(v, fmt.Sprintf("%v, acknowledged at %d, is at %d", id, told, found))
			}
		}
	}
	return append(lost, v...)
}

// Same compares the records that a reader has read during a test with the logs at its end. A record
// that was read must not disappear or change.
func Same(reader string, seen, logs map[TP][]ID) Violations {
	var all Violations
	for tp, ids := range seen {
		log := logs[tp]
		for offset, id := range ids {
			if offset >= len(log) {
				all = append(all, fmt.Sprintf("%v: %s has read up to %d, and the log ends at %d", tp, reader, len(ids), len(log)))
				break
			}
			if log[offset] != id {
				all = append(all, fmt.Sprintf("%v: %s has read %v at %d, where %v is now", tp, reader, id, offset, log[offset]))
				break
			}
		}
	}
	slices.Sort(all)
	return all
}
