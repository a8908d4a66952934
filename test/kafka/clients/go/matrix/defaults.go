package matrix

import (
	"context"
	"errors"
	"fmt"
	"log"
	"strconv"
	"time"
)

// Defaults, as the codec of NewProducer, asks for a producer with the client's own settings:
// nothing but the brokers is set.
const Defaults = ""

// defaults sends records with the client's own settings and without times, as a short program does,
// and finds them all by reading and by time. A client whose own retries end before a new leader is
// there is handed the record again.
func (s *suite) defaults(ctx context.Context) (string, error) {
	const total = 1000
	topic := s.topic("defaults")
	if err := s.create(ctx, topic, 1); err != nil {
		return "", err
	}
	began := time.Now()
	again, err := s.sendPlain(ctx, topic, total)
	if err != nil {
		return "", err
	}
	if err := s.readPlain(ctx, topic, total, began); err != nil {
		return "", err
	}
	ends, err := s.offsets(ctx, topic, Latest)
	if err != nil {
		return "", err
	}
	for _, q := range []struct {
		at   time.Time
		want int64
	}{{began.Add(-time.Hour), 0}, {time.Now().Add(time.Hour), -1}} {
		got, err := s.offsets(ctx, topic, q.at.UnixMilli())
		if err != nil {
			return "", err
		}
		if got[0] != q.want && (q.want >= 0 || got[0] != ends[0]) {
			return "", fmt.Errorf("the first record at %v or later has offset %d, not %d", q.at, got[0], q.want)
		}
	}
	if again > 0 {
		return fmt.Sprintf("its own retries ended too early for %d records", again), nil
	}
	return "", nil
}

// sendPlain sends the records 0 to total-1 and returns how often the client gave one up.
func (s *suite) sendPlain(ctx context.Context, topic string, total int) (again int, err error) {
	p, err := s.d.NewProducer(Defaults, 0)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, p.Close()) }()
	type answer struct {
		record int
		err    error
	}
	answers := make(chan answer, total)
	send := func(i int) {
		n := []byte(strconv.Itoa(i))
		p.Send(topic, Record{Key: n, Value: []byte("plain " + strconv.Itoa(i))}, func(err error) { answers <- answer{i, err} })
	}
	for i := range total {
		send(i)
	}
	for acked := 0; acked < total; {
		select {
		case a := <-answers:
			if a.err == nil {
				acked++
				continue
			}
			if again++; again > 10*total {
				return again, fmt.Errorf("record %d: %w", a.record, a.err)
			}
			log.Printf("record %d is sent again: %v", a.record, a.err)
			select {
			case <-time.After(10 * time.Millisecond):
			case <-ctx.Done():
			}
			send(a.record)
		case <-ctx.Done():
			return again, fmt.Errorf("%d of %d records are acknowledged: %w", acked, total, ctx.Err())
		}
	}
	return again, nil
}

// readPlain reads until each of the records has come, with a time between began and now.
func (s *suite) readPlain(ctx context.Context, topic string, total int, began time.Time) error {
	r, err := s.d.NewReader(topic, 0, Start{})
	if err != nil {
		return err
	}
	defer r.Close()
	seen := make(map[int]bool)
	for len(seen) < total {
		got, err := r.Next(ctx)
		if err != nil {
			return fmt.Errorf("after %d of %d records: %w", len(seen), total, err)
		}
		i, err := strconv.Atoi(string(got.Key))
		if err != nil || i >= total || string(got.Value) != "plain "+string(got.Key) {
			return fmt.Errorf("at offset %d: %q=%.60q, which was not sent", got.Offset, got.Key, got.Value)
		}
		if got.Time.Before(began.Truncate(time.Millisecond)) || got.Time.After(time.Now()) {
			return fmt.Errorf("at offset %d: time %v, sent at %v or later", got.Offset, got.Time, began)
		}
		seen[i] = true
	}
	return nil
}
