package controller

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

// watchers calls functions with each new image, in order.
type watchers struct {
	mu   sync.Mutex // held while watchers are called, which keeps the order
	last *metadata.Image
	list []*watch

	leadershipMu sync.Mutex
	leadership   []func()
}

// watch is one call of Watch. It has a pointer identity, which functions lack, so that it can be removed.
type watch struct{ fn func(*metadata.Image) }

func (w *watchers) publish(img *metadata.Image) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.last = img
	for _, x := range slices.Clone(w.list) {
		x.fn(img)
	}
}

// leadershipChanged tells the controllers that this replica has gained or lost the leadership.
func (w *watchers) leadershipChanged() {
	w.leadershipMu.Lock()
	all := w.leadership
	w.leadershipMu.Unlock()
	for _, f := range all {
		f()
	}
}

// onLeadership has f called whenever this replica has gained or lost the leadership.
func (w *watchers) onLeadership(f func()) {
	w.leadershipMu.Lock()
	w.leadership = append(slices.Clip(w.leadership), f)
	w.leadershipMu.Unlock()
}

// Watch calls fn with the current image before it returns, and then with each later one, in order
// and one at a time. The goroutine that applies the metadata log makes these calls, so fn must not
// block, and must neither call Watch nor a cancel function: it should only wake another goroutine.
// fn is not called any more after cancel has returned.
func (s *StateMachine) Watch(fn func(*metadata.Image)) (cancel func()) {
	x := &watch{fn: fn}
	w := &s.watches
	w.mu.Lock()
	defer w.mu.Unlock()

	// Use the image that was published last, not the current state. If the state has a newer image, publish will pass
	// that image to fn next.
	img := w.last
	if img == nil {
		img = s.Image()
	}
	fn(img)
	w.list = append(w.list, x)

	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		if i := slices.Index(w.list, x); i >= 0 {
			w.list = slices.Delete(w.list, i, i+1)
		}
	}
}

// Await waits until this node has an image of index or later, and returns it.
func (s *StateMachine) Await(ctx context.Context, index uint64) (*metadata.Image, error) {
	if img := s.Image(); img.Index >= index {
		return img, nil
	}

	reached := make(chan *metadata.Image, 1)
	cancel := s.Watch(func(img *metadata.Image) {
		if img.Index >= index {
			select {
			case reached <- img:
			default:
			}
		}
	})
	defer cancel()

	img, err := clock.Recv(s.cfg.Clock, ctx, reached)
	if err != nil {
		return nil, fmt.Errorf("waiting for metadata index %d, at %d: %w", index, s.Image().Index, err)
	}
	return img, nil
}
