// Package cow provides a copy-on-write map for state that is read while it changes. Each change
// creates a new immutable version and copies only a small part of the map.
package cow

import (
	"hash/maphash"
	"iter"
	"maps"
	"reflect"
)

// parts is how many maps a Map consists of. A change of one key copies one of them.
const parts = 256

var seed = maphash.MakeSeed()

// Map is one version of a map. It never changes, so any number of goroutines may read it. The zero
// value is empty.
type Map[K comparable, V any] struct {
	len   int
	parts *[parts]map[K]V
}

func partOf[K comparable](k K) uint8 { return uint8(maphash.Comparable(seed, k)) }

// Get returns the value of a key, and whether there is one.
func (m Map[K, V]) Get(k K) (v V, ok bool) {
	if m.parts != nil {
		v, ok = m.parts[partOf(k)][k]
	}
	return v, ok
}

// At returns the value of a key, the zero value if there is none.
func (m Map[K, V]) At(k K) V {
	v, _ := m.Get(k)
	return v
}

// Len returns the number of keys.
func (m Map[K, V]) Len() int { return m.len }

// All returns the keys and values, in no particular order.
func (m Map[K, V]) All() iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		if m.parts == nil {
			return
		}
		for _, p := range m.parts {
			for k, v := range p {
				if !yield(k, v) {
					return
				}
			}
		}
	}
}

// Keys returns the keys, in no particular order.
func (m Map[K, V]) Keys() iter.Seq[K] {
	return func(yield func(K) bool) {
		for k := range m.All() {
			if !yield(k) {
				return
			}
		}
	}
}

// Changed returns the keys whose values differ between two maps, in no particular order. If one of
// them was made from the other, the cost depends on the changes in between and not on the number of
// keys: parts that both have are not read.
func Changed[K, V comparable](old, now Map[K, V]) iter.Seq[K] {
	return func(yield func(K) bool) {
		if old.parts == now.parts {
			return
		}
		for i := range parts {
			was, is := old.part(i), now.part(i)
			if reflect.ValueOf(was).UnsafePointer() == reflect.ValueOf(is).UnsafePointer() {
				continue
			}
			for k, v := range is {
				if before, ok := was[k]; (!ok || before != v) && !yield(k) {
					return
				}
			}
			for k := range was {
				if _, ok := is[k]; !ok && !yield(k) {
					return
				}
			}
		}
	}
}

func (m Map[K, V]) part(i int) map[K]V {
	if m.parts == nil {
		return nil
	}
	return m.parts[i]
}

// Edit begins the next version. It copies nothing until the first change.
func (m Map[K, V]) Edit() *Editor[K, V] { return &Editor[K, V]{next: m} }

// Editor makes a version of a Map. It is not safe for concurrent use.
type Editor[K comparable, V any] struct {
	next  Map[K, V]
	owned *[parts]bool // parts that no other version has; nil before the first change
}

// Get returns the value of a key as changed so far, and whether there is one.
func (e *Editor[K, V]) Get(k K) (V, bool) { return e.next.Get(k) }

// At returns the value of a key as changed so far, the zero value if there is none.
func (e *Editor[K, V]) At(k K) V { return e.next.At(k) }

// Len returns the number of keys, as changed so far.
func (e *Editor[K, V]) Len() int { return e.next.Len() }

// All returns the keys and values as changed so far, in no particular order. The map must not be
// changed meanwhile.
func (e *Editor[K, V]) All() iter.Seq2[K, V] { return e.next.All() }

// Put sets the value of a key.
func (e *Editor[K, V]) Put(k K, v V) {
	p := e.own(k)
	before := len(p)
	p[k] = v
	e.next.len += len(p) - before
}

// Delete removes a key. It need not be there.
func (e *Editor[K, V]) Delete(k K) {
	if _, ok := e.Get(k); ok {
		delete(e.own(k), k)
		e.next.len--
	}
}

// own returns the part that holds k. It first copies the part if an earlier version shares it.
func (e *Editor[K, V]) own(k K) map[K]V {
	if e.owned == nil {
		shared := e.next.parts
		e.owned, e.next.parts = new([parts]bool), new([parts]map[K]V)
		if shared != nil {
			*e.next.parts = *shared
		}
	}
	i := partOf(k)
	if !e.owned[i] {
		e.owned[i] = true
		if e.next.parts[i] = maps.Clone(e.next.parts[i]); e.next.parts[i] == nil {
			e.next.parts[i] = map[K]V{}
		}
	}
	return e.next.parts[i]
}

// Map returns the new version. The Editor must not be used any more.
func (e *Editor[K, V]) Map() Map[K, V] { return e.next }
