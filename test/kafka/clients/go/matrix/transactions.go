package matrix

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net/url"
	"strconv"
	"strings"
	"time"
)

// Exchange reads a topic as a member of a group, with read_committed, and writes in transactions
// that commit its input offsets.
type Exchange interface {
	Producer // whose Close leaves the group, too
	Begin() error
	Next(ctx context.Context) (Record, error)
	// End commits the transaction or aborts it, and says whether it is committed. If it is not,
	// Next goes on behind the last one that is. After an error the exchange is of no use any more.
	End(ctx context.Context, commit bool) (committed bool, err error)
}

// ErrFenced is the error of an exchange that has been replaced by another one with its
// transactional id.
var ErrFenced = errors.New("fenced")

// Isolation levels of a reader.
const (
	Committed   = "read_committed"
	Uncommitted = "read_uncommitted"
)

const (
	commits      = 12 // transactions that are committed
	exchangeSize = 50 // records that each of them reads
)

// exchanging is a program that reads one topic and writes to another.
type exchanging struct {
	*suite
	from, to, id string
	x            Exchange
	next         int64 // offset of the next record to read
	unsure       bool  // whether the last transaction is committed, and next therefore further
	aborted      []int // transactions that are not, but whose records are all stored
}

func (s *suite) transactions(ctx context.Context) (string, error) {
	e := &exchanging{suite: s, from: s.topic("questions"), to: s.topic("answers"), id: s.topic("exchange")}
	if err := errors.Join(s.create(ctx, e.from, 1), s.create(ctx, e.to, recordPartitions)); err != nil {
		return "", err
	}
	var records []Record
	for i := range 2 * commits * exchangeSize { // more than are needed, if an answer to a commit is lost
		records = append(records, codecRecord("question", i, base()))
	}
	if err := s.send("none", e.from, records); err != nil {
		return "", err
	}
	var err error
	if e.x, err = s.d.NewExchange(e.id, e.from, e.from); err != nil {
		return "", err
	}
	done := 0
	for n := 0; done < commits; n++ {
		committed, err := e.exchange(ctx, n)
		if err != nil {
			return "", fmt.Errorf("transaction %d: %w", n, err)
		}
		if committed {
			done++
		}
	}
	if err := e.fence(ctx); err != nil {
		return "", err
	}
	return "", e.compare(ctx)
}

// exchange does a transaction. Each fourth is aborted, and leaders are killed in the middle of
// some.
func (s *exchanging) exchange(ctx context.Context, n int) (committed bool, err error) {
	acks := make(chan error, exchangeSize)
	next, failed := s.answer(ctx, n, acks)
	abort := n%4 == 3
	if failed == nil && abort {
		if failed = allAcked(ctx, acks); failed == nil {
			s.aborted = append(s.aborted, n)
		}
	}
	if failed != nil {
		log.Printf("transaction %d is aborted: %v", n, failed)
	}
	commit := failed == nil && !abort
	committed, err = s.x.End(ctx, commit)
	switch {
	case ctx.Err() != nil:
		return false, errors.Join(ctx.Err(), failed, err)
	case err != nil:
		log.Printf("transaction %d: the exchange is made anew: %v", n, err)
		s.unsure = s.unsure || commit
		_ = s.x.Close()
		s.x, err = s.d.NewExchange(s.id, s.from, s.from)
		return false, err
	case committed:
		s.next = next
	}
	return committed, nil
}

// answer begins a transaction, and writes an answer to each record that it reads.
func (s *exchanging) answer(ctx context.Context, n int, acks chan<- error) (next int64, err error) {
	if err := s.x.Begin(); err != nil {
		return 0, err
	}
	for i := range exchangeSize {
		if i == exchangeSize/2 {
			if err := s.killFor(ctx, n); err != nil {
				return 0, err
			}
		}
		r, err := s.x.Next(ctx)
		if err != nil {
			return 0, err
		}
		if i == 0 && s.unsure && r.Offset > s.next && r.Offset%exchangeSize == 0 {
			s.next = r.Offset
		}
		if i == 0 {
			next = s.next
		}
		if r.Offset != next { // the group has given the partition away and back, in the middle
			return 0, fmt.Errorf("offset %d was read instead of %d", r.Offset, next)
		}
		next++
		s.unsure = false
		s.x.Send(s.to, Record{Partition: int32(i % recordPartitions), Key: []byte(strconv.FormatInt(r.Offset, 10)),
			Value: []byte(fmt.Sprintf("%d: %s", n, r.Value)), Time: r.Time}, func(err error) { acks <- err })
	}
	return next, nil
}

// killFor kills the leader of a partition, or the transaction's coordinator, during some of the
// transactions.
func (s *exchanging) killFor(ctx context.Context, n int) error {
	switch n {
	case 2:
		return s.kill(ctx, s.to, 0)
	case 5:
		return s.ask(ctx, "/kill?"+url.Values{"transactional": {s.id}}.Encode())
	}
	return nil
}

func allAcked(ctx context.Context, acks <-chan error) error {
	for range cap(acks) {
		select {
		case err := <-acks:
			if err != nil {
				return err
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// fence begins a transaction, which another exchange with the same transactional id then aborts.
// The other exchange writes the last record of each partition.
func (s *exchanging) fence(ctx context.Context) error {
	one := func(x Exchange, value string) error {
		if err := x.Begin(); err != nil {
			return err
		}
		acks := make(chan error, recordPartitions)
		for p := range int32(recordPartitions) {
			x.Send(s.to, Record{Partition: p, Value: []byte(value), Time: time.Now()}, func(err error) { acks <- err })
		}
		return allAcked(ctx, acks)
	}
	if err := one(s.x, "fenced"); err != nil {
		return err
	}
	second, err := s.d.NewExchange(s.id, s.from+".second", s.from)
	if err != nil {
		return err
	}
	if err := one(second, "end"); err != nil {
		return fmt.Errorf("the second exchange: %w", err)
	}
	if ok, err := second.End(ctx, true); !ok || err != nil {
		return fmt.Errorf("the second exchange's transaction is committed: %v, %w", ok, err)
	}
	if ok, err := s.x.End(ctx, true); !errors.Is(err, ErrFenced) {
		return fmt.Errorf("an exchange that has been replaced commits: %v, %w", ok, err)
	}
	_ = s.x.Close()
	return second.Close()
}

// compare reads the answers: those that are committed are there once each, and a reader that asks
// for the others sees them too.
func (s *exchanging) compare(ctx context.Context) error {
	committed, err := s.answers(ctx, Committed)
	if err != nil {
		return err
	}
	if len(committed) != int(s.next)+1 {
		return fmt.Errorf("%d records are answered, there are answers to %d", s.next, len(committed)-1)
	}
	for i := range s.next {
		if got := committed[strconv.FormatInt(i, 10)]; len(got) != 1 {
			return fmt.Errorf("the answers to record %d: %q", i, got)
		}
	}
	all, err := s.answers(ctx, Uncommitted)
	if err != nil {
		return err
	}
	of := map[string]int{}
	for _, values := range all {
		for _, v := range values {
			n, _, _ := strings.Cut(v, ":")
			of[n]++
		}
	}
	for _, n := range s.aborted {
		if of[strconv.Itoa(n)] != exchangeSize {
			return fmt.Errorf("a reader of all records finds %d of those of transaction %d, which was aborted", of[strconv.Itoa(n)], n)
		}
	}
	if of["fenced"] != recordPartitions {
		return fmt.Errorf("a reader of all records finds %d of an exchange that was replaced", of["fenced"])
	}
	return nil
}

// answers returns the values of each key, up to the last record of each partition.
func (s *exchanging) answers(ctx context.Context, isolation string) (map[string][]string, error) {
	out := map[string][]string{}
	for p := range int32(recordPartitions) {
		r, err := s.d.NewReader(s.to, p, Start{Isolation: isolation})
		if err != nil {
			return nil, err
		}
		for end := false; !end; {
			got, err := r.Next(ctx)
			if err != nil {
				return nil, errors.Join(err, r.Close())
			}
			out[string(got.Key)] = append(out[string(got.Key)], string(got.Value))
			end = string(got.Value) == "end"
		}
		if err := r.Close(); err != nil {
			return nil, err
		}
	}
	return out, nil
}
