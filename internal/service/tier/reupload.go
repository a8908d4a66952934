package tier

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/storage/objformat"
	"github.com/chronik-go/chronik/internal/storage/objstore"
)

// recheckIntervals is the number of Check intervals after which a job checks whether lost objects have reappeared.
const recheckIntervals = 10

// gaps describes the listed offsets whose objects are missing, and can't be uploaded again.
type gaps struct {
	found bool
	from  int64 // the first of these offsets
	// lost counts the missing offsets that this replica's files lack too, and lostTo is the offset after the last of
	// them.
	lost, lostTo int64
}

// add notes that the offsets [from, to) are missing in the bucket. The calls come in the order of the offsets. serves
// says that replicas rely on the list, so that the missing offsets below localStart are lost.
func (g *gaps) add(from, to, localStart int64, serves bool) {
	if !g.found {
		g.found = true
		g.from = from
	}
	if serves && from < localStart {
		g.lostTo = min(to, localStart)
		g.lost += g.lostTo - from
	}
}

// canRelist reports whether new objects can close the gaps, because this replica has all their records.
func (g *gaps) canRelist() bool { return g.found && g.lost == 0 }

// reuploadMissing looks for listed objects that the bucket lacks, if there is reason to suspect any. It uploads them
// again under their old names, which repairs the backups too. If the local files have the records but can't reproduce
// the same bytes, it puts new objects into the list. Otherwise it reports the loss, until the objects reappear or the
// log start offset passes them.
func (j *job) reuploadMissing(ctx context.Context) error {
	suspect := j.suspect.Swap(false)
	if due := j.recheckIsDue(); !due && !suspect {
		return nil
	}
	g, err := j.repairList(ctx)
	if err != nil {
		j.suspect.Store(true)
		return err
	}
	j.lostTo = g.lostTo
	j.recheckAt = j.service.Clock.Now().Add(recheckIntervals * j.service.Check)
	j.recordOutcome(ctx, &j.loss, j.lossError(g))
	return nil
}

// recheckIsDue reports whether a read has missed an object, or a known loss may have ended.
func (j *job) recheckIsDue() bool {
	if j.lostTo == 0 {
		return j.tier.Missed()
	}
	return j.lostTo <= j.partition.LogStart() || j.service.Clock.Now().After(j.recheckAt)
}

// repairList replaces the missing objects as far as it can, and returns the gaps that it has found.
func (j *job) repairList(ctx context.Context) (gaps, error) {
	g, err := j.reuploadAll(ctx)
	if err != nil || !g.canRelist() {
		return g, err
	}
	j.sweeping.wanted = true
	return g, j.changeList(ctx, func(next *objformat.List) error { return j.relist(ctx, next, g.from) })
}

// lossError tells the operator what is lost and what to do. It returns nil if nothing is lost.
func (j *job) lossError(g gaps) error {
	if g.lostTo == 0 {
		return nil
	}
	// A restore lists even the objects that its origin lacked, so they can't be told from objects that were lost later.
	copied := j.origin != nil && !j.restoresInPlace()
	where := fmt.Sprint(j.tier.Folder())
	if copied {
		where = fmt.Sprintf("its origin %s or in its copy %s", j.originFolder(), where)
	}
	err := fmt.Errorf("objects are missing in %s, with %d of the offsets %d to %d: bring them back, "+
		"or run `chronik topic trim %s --partition %d --before %d --execute`",
		where, g.lost, g.from, g.lostTo-1, j.partition.Topic(), j.partition.Index(), g.lostTo)
	if intact := g.lostTo - j.partition.LogStart() - g.lost; intact > 0 {
		err = fmt.Errorf("%w, which ALSO DELETES the intact records at %d earlier offsets: "+
			"save those first with chronik consume", err, intact)
	}
	if copied { // Its objects have other names than the origin's.
		err = fmt.Errorf("%w; if they were missing during its restore, "+
			"bring them back to their origin and restore it again", err)
	}
	return err
}

// relist replaces the objects of next from an offset on. If no replica relies on the list, relist only empties the
// list, and later rounds upload the whole log again.
func (j *job) relist(ctx context.Context, next *objformat.List, from int64) error {
	end := next.End
	kept := *next
	kept.Start = j.partition.LogStart()
	kept.End = from

	*next = next.Emptied(kept.Start)
	if !next.Serves() {
		next.Uploaded = 0
		return nil
	}
	next.Epochs = kept.Epochs
	if err := j.view(ctx, &kept).Each(func(o objformat.Object) error { return j.addObjects(ctx, next, o) }); err != nil {
		return err
	}
	return j.uploadUpTo(ctx, next, end)
}

// reuploadAll compares the list with a listing of the bucket, and uploads the missing objects
// again. It returns the offsets whose objects or pages stay missing.
func (j *job) reuploadAll(ctx context.Context) (gaps, error) {
	localStart := j.tier.LocalStart()
	list := j.tier.List()
	cache := objformat.NewCache(j.service.store, j.service.Clock, 1<<20) // The node's cache may have pages that are gone.
	defer cache.Close()
	view := objformat.View{Cache: cache, Folder: j.tier.Folder(), List: list}.Waiting(ctx)
	stored := &listing{store: j.service.store, folder: view.Folder.Key(objformat.Records)}

	var g gaps
	for at := max(list.Start, j.partition.LogStart()); at < list.End; {
		o, present, err := j.ensureObjectAt(ctx, view, stored, at)
		if err != nil {
			return g, err
		}
		if !present {
			g.add(at, o.To, localStart, j.tier.List().Serves())
		}
		at = o.To
	}
	return g, nil
}

// ensureObjectAt returns the listed object with an offset, and uploads it again if the bucket lacks
// it. If the page with the object's entry is missing, it returns that page instead.
func (j *job) ensureObjectAt(
	ctx context.Context, view objformat.View, stored *listing, offset int64,
) (o objformat.Object, present bool, err error) {
	o, err = view.At(offset)
	if errors.Is(err, objstore.ErrMissing) || j.mustReplace(o) {
		return o, false, nil
	}
	if err != nil {
		return o, false, err
	}
	present, err = stored.has(ctx, strings.TrimPrefix(o.Name(), objformat.Records))
	if err != nil || present {
		return o, present, err
	}
	present, err = j.reupload(ctx, o)
	return o, present, err
}

// reupload uploads a listed object again, if the local files give the same bytes.
func (j *job) reupload(ctx context.Context, o objformat.Object) (done bool, err error) {
	buf, err := clock.Recv(j.service.Clock, ctx, j.service.buffers)
	if err != nil {
		return false, err
	}
	defer func() { j.service.buffers <- buf }()
	data, same := j.service.rebuild(j.tier, buf, o)
	if !same {
		return false, nil // The caller reports the gap.
	}
	j.log.Warn("an object was missing in the bucket, and is uploaded again", "object", j.tier.Folder().Key(o.Name()))
	return true, j.put(ctx, o, data)
}

// listing reads the names in a folder of the bucket, and holds only one part of them at a time.
type listing struct {
	store  objstore.Store
	folder string

	names []string // the part that was read last
	token string   // continues the listing behind names
	ended bool
}

// has reports whether the folder has a name. The names of successive calls must ascend.
func (l *listing) has(ctx context.Context, name string) (bool, error) {
	for !l.ended && (len(l.names) == 0 || l.names[len(l.names)-1] < name) {
		var err error
		l.names, l.token, err = l.store.List(ctx, l.folder, l.token)
		if err != nil {
			return false, err
		}
		l.ended = l.token == ""
	}
	_, found := slices.BinarySearch(l.names, name)
	return found, nil
}
