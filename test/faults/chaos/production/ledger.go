package production

import (
	"fmt"
	"strings"
	"sync"
	"time"
)

// The applications' topics.
const (
	ordersTopic  = "orders"         // read by each application's consumer group, and by the table writer
	jobsTopic    = "jobs"           // processed by each application's share group
	debitsTopic  = "debits"         // has the first half of each transaction, and is read by the consumer groups
	creditsTopic = "credits"        // has the second half
	eventsTopic  = "events"         // tiered, and read by the batching consumer and a replay
	sinkTopic    = "sink"           // written by the Flink-like sink
	cardsTopic   = "payments.cards" // under a policy, and used by the Kerberos client
	bulkTopic    = "bulk"           // has remote replication

	readingsTopic = "readings" // has many quiet partitions
)

// action is what an application reports about a record. Its value is the word in the application's output.
type action string

const (
	sent      action = "sent"      // The record is about to be sent. A transaction reports only its debit.
	acked     action = "acked"     // The record has an offset.
	committed action = "committed" // Its transaction is committed.
	aborted   action = "aborted"   // Its transaction is aborted.
	inDoubt   action = "in-doubt"  // Its transaction has ended, but the commit got no response.
	consumed  action = "consumed"  // The application's consumer group has received it.
	worked    action = "worked"    // The application's share group has received it.
)

// record is a record of an application. Its value is unique, and has the form APPLICATION/SEQUENCE/UNIX-MILLISECONDS.
type record struct {
	topic     string
	value     string
	partition int32
	offset    int64
}

// entry is the history of one record.
type entry struct {
	record
	producer string
	sequence int
	sentAt   time.Time
	outcome  action // sent until the producer knows more
	endedAt  time.Time
	// receivedAt has the time of the first delivery to each application.
	receivedAt map[string]time.Time
}

// durable says whether the cluster has guaranteed to keep the record.
func (e *entry) durable() bool { return e.outcome == acked || e.outcome == committed }

// ledger collects what the applications report. It is safe for concurrent use.
type ledger struct {
	mu      sync.Mutex
	entries map[string]*entry   // by value
	readers map[string][]string // by topic
	writers []writer
}

type writer struct{ application, topic string }

// newLedger returns a ledger for applications that each write and read orders, jobs and debits.
func newLedger(applications ...string) *ledger {
	l := &ledger{entries: map[string]*entry{}, readers: map[string][]string{}}
	for _, application := range applications {
		l.expectWriter(application, ordersTopic, jobsTopic, debitsTopic)
		l.expectReader(application, ordersTopic, jobsTopic, debitsTopic)
	}
	return l
}

// expectWriter notes that an application keeps writing to topics.
func (l *ledger) expectWriter(application string, topics ...string) {
	l.mu.Lock()
	defer l.mu.Unlock()

	for _, topic := range topics {
		l.writers = append(l.writers, writer{application, topic})
	}
}

// expectReader notes that an application must receive all records of topics.
func (l *ledger) expectReader(application string, topics ...string) {
	l.mu.Lock()
	defer l.mu.Unlock()

	for _, topic := range topics {
		l.readers[topic] = append(l.readers[topic], application)
	}
}

// report notes an application's action. A delivery may be reported before its record, because each application has its
// own pipe. The error says that no application can have written the record.
func (l *ledger) report(application string, what action, r record, now time.Time) error {
	l.mu.Lock()
	defer l.mu.Unlock()

	e, err := l.entryOf(r)
	if err != nil {
		return err
	}

	switch what {
	case sent:
	case acked, committed, aborted, inDoubt:
		e.record = r
		e.outcome = what
		e.endedAt = now
	case consumed, worked:
		if e.receivedAt[application].IsZero() {
			e.receivedAt[application] = now
		}
	default:
		return fmt.Errorf("unknown action %q", what)
	}
	return nil
}

func (l *ledger) entryOf(r record) (*entry, error) {
	if e := l.entries[r.value]; e != nil {
		return e, nil
	}

	e := &entry{record: r, outcome: sent, receivedAt: map[string]time.Time{}}
	var millis int64
	_, err := fmt.Sscan(strings.ReplaceAll(r.value, "/", " "), &e.producer, &e.sequence, &millis)
	if err != nil {
		return nil, fmt.Errorf("no application has written %q: %w", r.value, err)
	}

	e.sentAt = time.UnixMilli(millis)
	l.entries[r.value] = e
	return e, nil
}

// newValue returns the value of a record that is sent now.
func newValue(application string, sequence int64) string {
	return fmt.Sprintf("%s/%d/%d", application, sequence, time.Now().UnixMilli())
}

// servedUpTo returns nil once every record that was sent before a time has its outcome, and has reached its readers.
// Each writer must also have written to each of its topics since.
func (l *ledger) servedUpTo(at time.Time) error {
	l.mu.Lock()
	defer l.mu.Unlock()

	active := map[writer]bool{}
	for _, e := range l.entries {
		switch {
		case !e.sentAt.Before(at):
			if e.durable() {
				active[writer{e.producer, e.topic}] = true
			}
		case e.outcome == sent:
			return fmt.Errorf("%s in %s has no outcome", e.value, e.topic)
		case e.durable():
			for _, application := range l.readers[e.topic] {
				if e.receivedAt[application].IsZero() {
					return fmt.Errorf("%s has not received %+v", application, e.record)
				}
			}
		}
	}

	for _, w := range l.writers {
		if !active[w] {
			return fmt.Errorf("%s writes nothing to %s", w.application, w.topic)
		}
	}
	return nil
}

// waits has the longest time that a record waited for each action.
type waits map[action]time.Duration

// longestWaits returns an application's waits for the records that were sent in [from, to). A delivery's wait begins
// with the acknowledgement, so that a producer's wait is not counted for the consumers again.
func (l *ledger) longestWaits(application string, from, to time.Time) waits {
	l.mu.Lock()
	defer l.mu.Unlock()

	longest := waits{}
	for _, e := range l.entries {
		if e.sentAt.Before(from) || !e.sentAt.Before(to) {
			continue
		}

		write := acked
		if e.topic == debitsTopic {
			write = committed // The wait for an abort counts too.
		}
		if e.producer == application {
			longest[write] = max(longest[write], e.endedAt.Sub(e.sentAt))
		}

		delivery := e.receivedAt[application].Sub(e.endedAt)
		switch e.topic {
		case ordersTopic:
			longest[consumed] = max(longest[consumed], delivery)
		case jobsTopic:
			longest[worked] = max(longest[worked], delivery)
		}
	}
	return longest
}
