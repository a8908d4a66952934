package objformat

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/storage/segment/index"
)

// View reads the objects of one list. If a method needs data that is not cached yet, it returns a *Pending error,
// and the caller retries later. A view from Waiting blocks instead.
type View struct {
	Cache  *Cache
	Folder Folder
	List   *List

	ctx context.Context // set by Waiting; nil if the view does not wait for downloads
	// ahead marks the view's reads as read-ahead. proof makes them download data again if the cached copy is older
	// than proofTime, to verify that the object still exists.
	ahead, proof bool
}

// Waiting returns a view whose methods wait for downloads, as long as ctx allows.
func (v View) Waiting(ctx context.Context) View {
	v.ctx = ctx
	return v
}

func (v View) get(r request) (any, error) {
	for r.ahead, r.proof = v.ahead, v.proof; ; {
		value, err := v.Cache.try(r)
		pending, ok := err.(*Pending)
		if !ok || v.ctx == nil {
			return value, err
		}
		ended := make(chan struct{}, 1)
		pending.Notify(ended)
		again, stop := clock.After(v.Cache.clock, failureTime/2)
		clock.Select(v.Cache.clock, ended, again, v.ctx.Done())
		if stop(); v.ctx.Err() != nil {
			return nil, fmt.Errorf("waiting for object storage: %w", v.ctx.Err())
		}
	}
}

// as gives a result of View.get the type that the request's decode function returns. The cache holds chunks, indexes and
// pages together, so it does not know their types.
func as[T any](value any, err error) (T, error) {
	typed, _ := value.(T) // With an error the value is nil.
	return typed, err
}

// page returns the entries of the page o.
func (v View) page(o Object) ([]Object, error) {
	decode := func(b []byte) (any, error) { return o.decodePage(b) }
	return as[[]Object](v.get(request{partKey: partKey{v.Folder, o, 0}, size: o.TailBytes, decode: decode}))
}

// index returns the index of an object with records.
func (v View) index(o Object) (*objectIndex, error) {
	decode := func(b []byte) (any, error) { return o.decodeIndex(b) }
	return as[*objectIndex](v.get(request{partKey: partKey{v.Folder, o, o.Bytes}, size: o.TailBytes, decode: decode}))
}

// find returns the first object with records that wanted accepts. It calls wanted for the entries in order, and
// descends into a page only if wanted accepts the page. Without such an object, ok is false.
func (v View) find(entries []Object, wanted func(Object) bool) (o Object, ok bool, err error) {
	for _, o := range entries {
		if !wanted(o) {
			continue
		}
		if o.Level == 0 {
			return o, true, nil
		}
		below, err := v.page(o)
		if err == nil {
			o, ok, err = v.find(below, wanted)
		}
		if ok || err != nil {
			return o, ok, err
		}
	}
	return o, false, nil
}

// At returns the object that contains offset. If a page can't be read, At returns the page's entry with the error.
func (v View) At(offset int64) (Object, error) {
	o, ok, err := v.find(v.List.Objects, func(o Object) bool { return o.From <= offset && offset < o.To })
	if !ok && err == nil {
		err = fmt.Errorf("the bucket has the offsets [%d, %d), and not %d", v.List.Start, v.List.End, offset)
	}
	return o, err
}

// Each calls visit with the listed objects that have records, in order, until it returns an error.
func (v View) Each(visit func(Object) error) error {
	for at := v.List.Start; at < v.List.End; {
		o, err := v.At(at)
		if err == nil {
			err = visit(o)
		}
		if at = o.To; err != nil {
			return err
		}
	}
	return nil
}

// probes is how many objects Present asks for at a time.
const probes = 8

// Present returns the offset up to which the bucket has the listed offsets [from, to), and the
// error that stopped the check there. An object counts as present if its index and its pages were
// read recently.
func (v View) Present(from, to int64) (end int64, err error) {
	end, v.proof = max(from, v.List.Start), true
	for at, asked := end, 0; at < to && asked < probes; {
		o, failed := v.At(at)
		if failed != nil {
			return end, cmp.Or(err, failed)
		}
		_, failed = v.index(o)
		if at, err = o.To, cmp.Or(err, failed); err == nil {
			end = at
		} else {
			asked++
		}
	}
	return min(end, to), err
}

// Names reports whether the list refers to the object or page x. x needs only the fields that ParseName fills in.
func (v View) Names(x Object) (named bool, err error) {
	if x.To > v.List.Start {
		_, _, err = v.find(v.List.Objects, func(o Object) bool {
			covers := o.From <= x.From && x.To <= o.To
			named = named || o.Nonce == x.Nonce && o.Name() == x.Name()
			return covers && o.Level > x.Level
		})
	}
	return named, err
}

// Trimmed returns the list without the offsets below start.
func (v View) Trimmed(start int64) (List, error) {
	l := *v.List
	switch {
	case start <= l.Start:
		return l, nil
	case start >= l.End:
		return l.Emptied(start), nil
	}
	l.Objects = slices.DeleteFunc(slices.Clone(l.Objects), func(o Object) bool { return o.To <= start })
	l.Start, l.Dropped, l.Epochs = start, 0, l.Epochs.From(start)
	_, _, err := v.find(l.Objects, func(o Object) bool {
		if o.To <= start {
			l.Dropped += o.Bytes
		}
		return o.To > start
	})
	return l, err
}

// Retained returns the log start offset after retention. The oldest objects expire while they are
// older than since, in ms since 1970, or while the remaining ones still have the given size in
// bytes. With an error it returns the offset reached so far.
func (v View) Retained(since, bytes int64) (start int64, err error) {
	start, rest := v.List.Start, summary(v.List.Objects).Bytes
	_, _, err = v.find(v.List.Objects, func(o Object) bool {
		goes := o.To <= start || o.Aged < since || rest-o.Bytes >= bytes
		if goes {
			start, rest = max(start, o.To), rest-o.Bytes
		}
		return !goes
	})
	return start, err
}

// Unmarked returns the aborted transactions that have records in the list, but whose abort markers lie beyond its end.
func (v View) Unmarked() ([]index.Aborted, error) {
	if v.List.Start == v.List.End {
		return nil, nil
	}
	o, err := v.At(v.List.End - 1)
	if err != nil {
		return nil, err
	}
	x, err := v.index(o)
	if err != nil {
		return nil, err
	}
	return x.overlapping(o.To, o.To), nil
}
