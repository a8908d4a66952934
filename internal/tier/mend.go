package tier

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/bucket"
	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/remote"
)

// mend looks for listed objects that the bucket lacks, if there may be some. It uploads them again
// under their names, which heals the backups too. If it can't, and this replica has the records,
// they are listed anew. Otherwise the loss is reported until the log starts behind it.
func (j *job) mend(ctx context.Context) error {
	if j.lostTo == 0 && j.t.Missed() || j.lostTo > 0 && (j.lostTo <= j.p.LogStart() || j.s.Clock.Now().After(j.mendAt)) {
		j.suspect.Store(true)
	}
	if !j.suspect.Swap(false) {
		return nil
	}
	local := j.t.LocalStart()
	lostFrom, lostTo, lost := int64(math.MaxInt64), int64(0), int64(0)
	err := j.replaceMissing(ctx, func(from, to int64) {
		if lostFrom = min(lostFrom, from); from < local && j.t.List().Serves() {
			lostTo = min(to, local)
			lost += lostTo - from
		}
	})
	if err == nil && lost == 0 && lostFrom < math.MaxInt64 {
		j.cleaning.wanted = true
		err = j.change(ctx, func(next *remote.List) error { return j.relist(ctx, next, lostFrom) })
	}
	if err != nil {
		j.suspect.Store(true)
		return err
	}
	var loss error
	if j.lostTo, j.mendAt = lostTo, j.s.Clock.Now().Add(10*j.s.Check); lostTo > 0 {
		loss = fmt.Errorf("%s in %s, with %d of the offsets %d to %d: bring them back, or run `chronik topic trim %s --partition %d --before %d --execute`",
			remote.Lost, j.t.Folder(), lost, lostFrom, lostTo-1, j.p.Topic(), j.p.Index(), lostTo)
		if intact := lostTo - j.p.LogStart() - lost; intact > 0 {
			loss = fmt.Errorf("%w, which ALSO DELETES the intact records at %d earlier offsets: save those first with chronik consume", loss, intact)
		}
		if j.origin != nil && !j.inPlace() { // Its objects have other names than the origin's.
			loss = fmt.Errorf("%w; if they were missing during its restore, bring them back to their origin and restore it again", loss)
		}
	}
	j.note(ctx, &j.loss, loss)
	return nil
}

// relist replaces the objects of next from an offset on. If no replica relies on the list, it
// begins again.
func (j *job) relist(ctx context.Context, next *remote.List, from int64) error {
	kept, end := *next, next.End
	kept.Start, kept.End = j.p.LogStart(), from
	if *next = next.Emptied(kept.Start); !next.Serves() {
		next.Uploaded = 0
		return nil
	}
	next.Epochs = kept.Epochs
	if err := j.view(ctx, &kept).Each(func(o remote.Object) error { return j.add(ctx, next, o) }); err != nil {
		return err
	}
	return j.extend(ctx, next, end)
}

// replaceMissing compares the list with a listing of the bucket. It calls lost, in order, with the
// offsets [from, to) whose objects or pages stay missing.
func (j *job) replaceMissing(ctx context.Context, lost func(from, to int64)) error {
	list := j.t.List()
	cache := remote.NewCache(j.s.store, j.s.Clock, 1<<20) // The node's may have pages that are gone.
	defer cache.Close()
	v := remote.View{Cache: cache, Folder: j.t.Folder(), List: list}.Waiting(ctx)
	var names []string
	for at, page, ended := max(list.Start, j.p.LogStart()), "", false; at < list.End; {
		o, err := v.At(at)
		if errors.Is(err, bucket.ErrMissing) {
			lost(at, o.To)
			at = o.To
			continue
		}
		want := strings.TrimPrefix(o.Name(), remote.Records)
		for err == nil && !ended && (len(names) == 0 || names[len(names)-1] < want) {
			names, page, err = j.s.store.List(ctx, v.Folder.Key(remote.Records), page)
			ended = page == ""
		}
		_, there := slices.BinarySearch(names, want)
		if err == nil && !there {
			there, err = j.replace(ctx, o)
		}
		if err != nil {
			return err
		}
		if !there {
			lost(at, o.To)
		}
		at = o.To
	}
	return nil
}

// replace uploads a listed object again, if the local files give the same bytes.
func (j *job) replace(ctx context.Context, o remote.Object) (done bool, err error) {
	buf, err := clock.Recv(j.s.Clock, ctx, j.s.buffers)
	if err != nil {
		return false, err
	}
	defer func() { j.s.buffers <- buf }()
	again, data, err := j.build(buf, o.From, o.To, o.Bytes+1)
	if err != nil || again.Sum != o.Sum || again.TailCRC != o.TailCRC {
		return false, nil
	}
	j.log.Warn("an object was missing in the bucket, and is uploaded again", "object", j.t.Folder().Key(o.Name()))
	return true, j.put(ctx, o, data)
}
