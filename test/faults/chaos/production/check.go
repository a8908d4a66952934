package production

import (
	"fmt"
	"time"
)

// checkTopic compares a topic's committed records, each partition's in order, with the ledger. They must include all that
// were acknowledged before a time.
func (l *ledger) checkTopic(topic string, stored []record, before time.Time) error {
	l.mu.Lock()
	defer l.mu.Unlock()

	type stream struct {
		producer  string
		partition int32
	}
	lastSequence := map[stream]int{}
	found := map[string]bool{}
	for _, r := range stored {
		e := l.entries[r.value]
		switch {
		case e == nil:
			return fmt.Errorf("%+v was never sent", r)
		case found[r.value]:
			return fmt.Errorf("%+v is a duplicate", r)
		case e.outcome == aborted:
			return fmt.Errorf("%+v was aborted", r)
		case e.outcome == acked && e.record != r:
			return fmt.Errorf("%+v was acknowledged as %+v", r, e.record)
		case e.sequence < lastSequence[stream{e.producer, r.partition}]:
			return fmt.Errorf("%+v is out of order", r)
		}

		found[r.value] = true
		lastSequence[stream{e.producer, r.partition}] = e.sequence
	}

	for _, e := range l.entries {
		required := e.topic == topic && e.durable() && e.endedAt.Before(before)
		if required && !found[e.value] {
			return fmt.Errorf("%+v is lost", e.record)
		}
		if e.outcome == aborted && len(e.receivedAt) > 0 {
			return fmt.Errorf("%+v was aborted, but delivered", e.record)
		}
	}
	return nil
}

// checkAtomicity checks that each transaction has as many debits as credits.
func checkAtomicity(debits, credits []record) error {
	balance := map[string]int{}
	for _, r := range debits {
		balance[r.value]++
	}
	for _, r := range credits {
		balance[r.value]--
	}

	for value, n := range balance {
		if n != 0 {
			return fmt.Errorf("transaction %s has %d more debits than credits", value, n)
		}
	}
	return nil
}
