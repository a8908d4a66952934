package remote

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/storage/objstore"
)

// errLate is the result of an upload or a download that has not ended in time.
var errLate = errors.New("it takes too long")

// objectName returns the key of a node's object in the bucket.
func objectName(node int32, id uint64) string { return fmt.Sprintf("%d/%016x", node, id) }

// transfer uploads a closed object, announces it, and deletes it. It only records its progress: Run releases the batches
// on time, even if a request to the bucket ignores its deadline.
func (s *Service) transfer(ctx context.Context, o *object) {
	uploaded := s.send(ctx, o)
	o.memory.end()

	if uploaded {
		s.remove(ctx, o.id)
	}
}

// send uploads and announces an object. It returns false if that would not pay, if there is no memory for it, or if the
// upload has failed.
func (s *Service) send(ctx context.Context, o *object) (uploaded bool) {
	// One offer that is left over keeps its whole object's memory, as reserveDownload explains.
	if s.memory.InUse() > s.cfg.UploadMemory/2 {
		limits := &s.cfg.Limits
		s.offers.expire(s.cfg.Clock.Now().Add(limits.OfferTime - limits.TransferTime))
	}

	sections, size := layOut(o.batches, &s.cfg.Limits)
	pays := len(sections) > 0
	s.update(func() { s.rest = s.rest.after(pays, s.cfg.Clock.Now(), &s.cfg.Limits) })

	fits := pays && s.memory.TryAcquire(size)
	if !fits {
		s.update(func() { o.skipped = true })
		return false
	}

	timely, cancel := clock.WithTimeout(ctx, s.cfg.Clock, s.cfg.Limits.TransferTime)
	defer cancel()

	key, err := s.upload(timely, o.id, sections, size)
	s.memory.Release(size)
	s.update(func() { o.uploadErr = err })
	if err == nil {
		s.deliver(timely, o, sections, key)
	}
	s.update(func() { o.finished = true })
	return err == nil
}

// update changes the state that mu guards, and lets Run act on it.
func (s *Service) update(change func()) {
	s.mu.Lock()
	change()
	s.mu.Unlock()
	s.wakeUp()
}

// upload stores the sections as an object, and returns their key.
func (s *Service) upload(ctx context.Context, id uint64, sections []*section, size int64) (key []byte, err error) {
	data, key, err := seal(sections, size)
	if err != nil {
		return nil, err
	}

	ctx, cancel := clock.WithTimeout(ctx, s.cfg.Clock, s.cfg.Limits.UploadTime)
	defer cancel()

	s.Counters.Uploads.Add(1)
	if err := s.cfg.Store.Put(ctx, objectName(s.cfg.Node, id), data); err != nil {
		s.Counters.Failures.Add(1)
		s.leftovers.add(id) // The object may appear all the same, also later.
		return nil, lateOr(ctx, err)
	}
	s.Counters.Traffic.Add(size)
	return key, nil
}

// lateOr returns errLate if a request has failed because its time was over, and otherwise its error.
func lateOr(ctx context.Context, err error) error {
	if err != nil && ctx.Err() != nil {
		return errLate
	}
	return err
}

// deliver announces an uploaded object to its followers, and waits for their answers.
func (s *Service) deliver(ctx context.Context, o *object, sections []*section, key []byte) {
	var deliveries []*delivery
	for _, section := range sections {
		for _, node := range section.nodes {
			deliveries = append(deliveries, &delivery{node: node, section: section, err: errLate})
		}
	}
	s.update(func() { o.deliveries = deliveries })

	calls := clock.Group{Clock: s.cfg.Clock}
	defer calls.Wait()

	for _, d := range deliveries {
		calls.Go(func() {
			a := announcement{Leader: s.cfg.Node, Object: o.id, Key: key, From: d.section.from, Size: d.section.size}
			_, err := s.announce.Call(ctx, d.node, a)

			s.update(func() {
				d.err = lateOr(ctx, err)
				if err == nil && o.firstConfirmed.IsZero() {
					o.firstConfirmed = s.cfg.Clock.Now()
				}
			})
		})
	}
}

// deleteTimeout bounds a deletion, for which no batch waits.
const deleteTimeout = 5 * time.Second

// remove deletes an object, and notes whether that frees its space. It reports whether the request has succeeded.
func (s *Service) remove(ctx context.Context, id uint64) bool {
	ctx, cancel := clock.WithTimeout(ctx, s.cfg.Clock, deleteTimeout)
	defer cancel()

	kept, err := objstore.DeleteAndCheck(ctx, s.cfg.Store, objectName(s.cfg.Node, id))
	s.health.observeDeletion(kept, lateOr(ctx, err))
	if err != nil {
		s.leftovers.add(id)
	}
	return err == nil
}
