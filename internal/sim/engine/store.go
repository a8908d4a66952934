package engine

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/storage/objstore"
)

// Store is the object store of a cluster. It survives all faults of the machines. Used as a
// objstore.Store itself, it answers at once and never fails.
type Store struct {
	// Objects changes only by Put and Delete.
	Objects map[string][]byte
	// Trouble is the probability of a fault in a node's request, until the cluster is healed.
	Trouble float64
	// Refusal, if it is not nil, is the answer to all requests of nodes.
	Refusal error
	// Delay is the longest that a request takes without a fault.
	Delay time.Duration

	keys []string // the keys of Objects, sorted
	rand *rand.Rand
}

// StoreTimeout is how long nodes wait for the store.
const StoreTimeout = 400 * time.Millisecond

// NewStore returns a store with a copy of some objects.
func NewStore(r *rand.Rand, objects map[string][]byte) *Store {
	s := &Store{Objects: map[string][]byte{}, Delay: 10 * time.Millisecond, rand: r, keys: slices.Sorted(maps.Keys(objects))}
	maps.Copy(s.Objects, objects)
	return s
}

// Put implements objstore.Store.
func (s *Store) Put(_ context.Context, key string, data []byte) error {
	if i, found := slices.BinarySearch(s.keys, key); !found {
		s.keys = slices.Insert(s.keys, i, key)
	}
	s.Objects[key] = data
	return nil
}

// Get implements objstore.Store.
func (s *Store) Get(_ context.Context, key string, from, size int64) ([]byte, error) {
	b, ok := s.Objects[key]
	if !ok {
		return nil, objstore.ErrMissing
	}
	if n := int64(len(b)); size != objstore.Whole {
		b = b[min(from, n):min(from+size, n)]
	}
	return slices.Clip(b), nil
}

// Delete implements objstore.Store.
func (s *Store) Delete(_ context.Context, key string) error {
	if i, found := slices.BinarySearch(s.keys, key); found {
		s.keys = slices.Delete(s.keys, i, i+1)
	}
	delete(s.Objects, key)
	return nil
}

const pageNames = 20

// List implements objstore.Store.
func (s *Store) List(_ context.Context, folder, page string) (names []string, next string, err error) {
	i, _ := slices.BinarySearch(s.keys, folder+page)
	for ; i < len(s.keys) && strings.HasPrefix(s.keys[i], folder); i++ {
		name := s.keys[i][len(folder):]
		if end := strings.IndexByte(name, '/'); end >= 0 {
			name = name[:end+1]
		}
		if name > page {
			if names, page = append(names, name), name; len(names) == pageNames {
				return names, page, nil
			}
		}
	}
	return names, "", nil
}

// storeLink is a process's connection to a Store. It adds latency and faults.
type storeLink struct {
	s *Store
	p *Process
}

func (p *Process) linkTo(s *Store) objstore.Store {
	if s == nil {
		return nil
	}
	return storeLink{s, p}
}

var errStore = errors.New("the store has failed")

// request simulates one request to the store, which may fail. It runs effect after a delay, even if the process has
// ended or given up by then.
func (l storeLink) request(ctx context.Context, effect func() error) error {
	s, w := l.s, l.p.Node.w
	delay, before, after := UpTo(s.rand, s.Delay), s.Refusal, error(nil)
	if l.p.Dead {
		before = errStore
	}
	if l.troubled() {
		switch w.Counts["faults of the store"]++; s.rand.IntN(4) {
		case 0:
			before = objstore.ErrBusy
		case 1:
			before = errStore
		case 2:
			after = errStore
		default:
			delay = UpTo(s.rand, 8*StoreTimeout)
		}
	}
	answer := make(chan error, 1)
	w.After(delay, func() {
		if before == nil {
			before = cmp.Or(effect(), after)
		}
		w.After(UpTo(s.rand, s.Delay), func() { l.p.Callback(func() { answer <- before }) })
	})
	outcome, err := clock.Recv(l.p.Clock(), ctx, answer)
	return cmp.Or(err, outcome)
}

func (l storeLink) troubled() bool { return !l.p.Node.w.Healed && l.s.rand.Float64() < l.s.Trouble }

func (l storeLink) Put(ctx context.Context, key string, data []byte) error {
	data = bytes.Clone(data)
	return l.request(ctx, func() error {
		w := l.p.Node.w
		w.Log("node %d puts %s", l.p.Node.ID, key)
		if old, ok := l.s.Objects[key]; ok && strings.Contains(key, "/records/") && !bytes.Equal(old, data) {
			w.Fail("node %d gives %s other bytes", l.p.Node.ID, key)
		}
		return l.s.Put(ctx, key, data)
	})
}

func (l storeLink) Get(ctx context.Context, key string, from, size int64) (b []byte, err error) {
	err = l.request(ctx, func() (err error) {
		b, err = l.s.Get(ctx, key, from, size)
		return err
	})
	if l.p.Node.w.Counts["reads of the store"]++; len(b) > 0 && l.troubled() {
		if at := l.s.rand.IntN(len(b)); at%2 == 0 {
			b = b[:at]
		} else {
			b = bytes.Clone(b)
			b[at]++
		}
	}
	return b, err
}

func (l storeLink) Delete(ctx context.Context, key string) error {
	return l.request(ctx, func() error {
		l.p.Node.w.Log("node %d deletes %s", l.p.Node.ID, key)
		l.p.Node.w.Counts["objects deleted"]++
		return l.s.Delete(ctx, key)
	})
}

func (l storeLink) List(ctx context.Context, folder, page string) (names []string, next string, err error) {
	err = l.request(ctx, func() (err error) {
		names, next, err = l.s.List(ctx, folder, page)
		return err
	})
	return names, next, err
}
