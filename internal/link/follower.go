package link

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"
)

// lanesPerBroker is how many connections fetch from one broker. While one's records are committed,
// the others' are on their way.
const lanesPerBroker = 4

// fetchMemory is about how many bytes all fetchers of a link ask for together.
const fetchMemory = 48 << 20

type lane struct {
	addr   string
	number uint64
}

// assigned is a mirror with its leader at the source.
type assigned struct {
	*mirror
	from leader
}

// follower gives the partitions that this node leads to fetchers, by their leaders at the source.
type follower struct {
	*running
	source           *source
	layout           *layout
	asked, connected time.Time
	fetchers         map[lane]*fetcher
	outdated         atomic.Bool // the layout may be
}

func (r *running) follow(ctx context.Context) {
	f := &follower{running: r, source: r.source(r.name, r.cluster), layout: &layout{}, fetchers: map[lane]*fetcher{}}
	defer f.source.close()
	for r.rest(ctx, r.wakeFollower, r.Tick) {
		mirrors := f.wanted()
		err := f.refresh(ctx, mirrors)
		lanes := map[lane][]assigned{}
		for _, m := range mirrors {
			from, missing := f.layout.leader(m.p.Topic(), m.of, m.p.Index())
			if missing != nil {
				if err == nil || !m.gone() {
					m.wait(cmp.Or(err, missing))
				}
				f.outdated.Store(true)
				continue
			}
			l := lane{from.addr, m.p.Group() % lanesPerBroker}
			lanes[l] = append(lanes[l], assigned{m, from})
		}
		if f.assign(ctx, lanes); err != nil {
			r.rest(ctx, nil, r.Tick)
		}
	}
}

// wanted returns the mirrors that are to be fetched, by topic and partition.
func (f *follower) wanted() (out []*mirror) {
	img, paused := f.Image(), f.link().Paused
	for id, m := range f.led() {
		if t := img.Groups.At(id).Topic; !paused && m.of.Link == f.name && t != nil && t.Mirror.Follows() && m.copies(new(m.p.Mirror().Position())) {
			out = append(out, m)
		}
	}
	slices.SortFunc(out, func(a, b *mirror) int {
		return cmp.Or(cmp.Compare(a.p.Topic(), b.p.Topic()), cmp.Compare(a.p.Index(), b.p.Index()))
	})
	return out
}

// refresh asks for the layout if that is due.
func (f *follower) refresh(ctx context.Context, mirrors []*mirror) error {
	if len(mirrors) == 0 {
		f.source.close()
		return nil
	}
	var names []string
	age := f.Clock.Now().Sub(f.asked)
	due := f.outdated.Swap(false) || age >= f.OffsetsEvery
	for _, m := range mirrors {
		t := f.layout.topics[m.p.Topic()]
		names, due = append(names, m.p.Topic()), due || t == nil || t.id != m.of.Topic
	}
	if !due {
		return nil
	}
	f.rest(ctx, nil, f.Tick/4-age)
	if now := f.Clock.Now(); now.Sub(f.connected) > f.TopicsEvery { // A broker that is cut off from its cluster goes on answering.
		f.source.close()
		f.connected = now
	}
	l, err := f.source.layout(ctx, slices.Compact(names))
	f.layout, f.asked = cmp.Or(l, f.layout), f.Clock.Now()
	return err
}

// assign starts, informs and stops the fetchers.
func (f *follower) assign(ctx context.Context, lanes map[lane][]assigned) {
	for l, old := range f.fetchers {
		if lanes[l] == nil {
			old.cancel()
			delete(f.fetchers, l)
		}
	}
	for _, l := range slices.SortedFunc(maps.Keys(lanes), func(a, b lane) int { return cmp.Or(cmp.Compare(a.addr, b.addr), cmp.Compare(a.number, b.number)) }) {
		work := &assignment{lanes[l], min(max(fetchMemory/len(lanes), 256<<10), partitionBytes)}
		if old := f.fetchers[l]; old != nil {
			old.work.Store(work)
			continue
		}
		ctx, cancel := context.WithCancel(ctx)
		next := &fetcher{r: f.running, addr: l.addr, cancel: cancel, source: f.Service.source(f.name, f.cluster), lost: func() {
			f.outdated.Store(true)
			f.wakeFollower.raise()
		}}
		next.work.Store(work)
		f.fetchers[l] = next
		f.tasks.Go(func() { next.run(ctx) })
	}
}
