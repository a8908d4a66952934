package tier

import (
	"cmp"
	"context"
	"errors"

	"github.com/chronik-go/chronik/internal/storage/objformat"
	"github.com/chronik-go/chronik/internal/storage/objstore"
)

const (
	// parallelDeletions is how many objects a sweep deletes at a time.
	parallelDeletions = 16
	// garbageBatch is how many objects a sweep collects before it deletes them.
	garbageBatch = 8 * parallelDeletions
)

// referrer reports whether a list refers to an object. objformat.View implements it.
type referrer interface {
	Names(objformat.Object) (bool, error)
}

// references are the lists that protect objects from garbage collection.
type references struct {
	version int64      // the version of base
	base    referrer   // the partition's own list, on which the sweep is based
	pins    []referrer // the lists of backups
}

// reachability says why an object is kept, or that it is garbage. The zero value keeps it.
type reachability int

const (
	undecided reachability = iota
	newer                  // a list after the base may name it
	listed                 // the base names it
	pinned                 // a backup names it, or may do so
	garbage
)

// classifyObject decides whether a sweep deletes an object, of which only the name is known.
//
// An object's name contains a list version, and only the list of that version can add the object. So if the object is
// not newer than the base and the base lacks it, no later list has it. That holds even if the sweeping leader is
// deposed.
func classifyObject(o objformat.Object, refs references) (reachability, error) {
	if o.Version > refs.version {
		return newer, nil
	}
	named, err := refs.base.Names(o)
	if err != nil {
		return undecided, err
	}
	if named {
		return listed, nil
	}
	for _, pin := range refs.pins {
		named, err := pin.Names(o)
		if errors.Is(err, objstore.ErrMissing) {
			return pinned, nil // A page of the pin is missing, so the object stays until the backup is deleted.
		}
		if err != nil {
			return undecided, err
		}
		if named {
			return pinned, nil
		}
	}
	return garbage, nil
}

// Sweep garbage-collects a folder. It deletes the objects that no list and no backup can refer to any more, and the
// lists older than base, which must be committed and saved. complete says that the sweep has seen objects for all
// records of base.
func (s *Service) Sweep(ctx context.Context, f objformat.Folder, base *objformat.List) (complete bool, err error) {
	pins, err := s.sweepPins(ctx, f)
	if err != nil {
		return false, err
	}
	if err := objformat.Prune(ctx, s.store, f.Key(objformat.Lists), base.Version); err != nil {
		return false, err
	}
	refs := references{version: base.Version, base: s.view(ctx, f, base)}
	for i := range pins {
		refs.pins = append(refs.pins, s.view(ctx, f, &pins[i]))
	}
	w := &sweeper{s: s, folder: f, refs: refs, seenTo: base.Start}
	if err := w.scan(ctx, objformat.Records); err != nil {
		return false, err
	}
	// The garbage that is known by now is deleted even if the pages can't be listed.
	scanErr := w.scan(ctx, objformat.Pages)
	deleteErr := w.deleteGarbage(ctx)
	return w.seenTo >= base.End, cmp.Or(scanErr, deleteErr)
}

// sweeper is the state of one Sweep.
type sweeper struct {
	s      *Service
	folder objformat.Folder
	refs   references

	garbage []string // the keys that are still to be deleted
	seenTo  int64    // the folder has the base's objects up to this offset, without a gap
}

// scan classifies each object in a part of the folder. It ignores names that it can't parse.
func (w *sweeper) scan(ctx context.Context, part string) error {
	return objstore.Each(ctx, w.s.store, w.folder.Key(part), func(name string) error {
		o, ok := objformat.ParseName(part + name)
		if !ok {
			return nil
		}
		return w.visit(ctx, o)
	})
}

func (w *sweeper) visit(ctx context.Context, o objformat.Object) error {
	v, err := classifyObject(o, w.refs)
	if err != nil {
		return err
	}
	switch v {
	case listed:
		if o.Level == 0 && o.From <= w.seenTo {
			w.seenTo = o.To
		}
	case garbage:
		w.garbage = append(w.garbage, w.folder.Key(o.Name()))
	}
	if len(w.garbage) < garbageBatch {
		return nil
	}
	return w.deleteGarbage(ctx)
}

func (w *sweeper) deleteGarbage(ctx context.Context) error {
	keys := w.garbage
	w.garbage = nil
	return objformat.Parallel(w.s.Clock, len(keys), parallelDeletions, func(i int) error {
		return w.s.store.Delete(ctx, keys[i])
	})
}
