package link

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"
)

const (
	// lanesPerBroker is how many connections fetch from one broker. While one connection's records are being committed,
	// the other connections keep fetching.
	lanesPerBroker = 4
	// fetchMemory is about how many bytes all fetchers of a link ask for together. Each of them asks
	// for at least minFetchBytes.
	fetchMemory   = 48 << 20
	minFetchBytes = 256 << 10
)

// lane is one of the connections to a broker of the source.
type lane struct {
	addr   string
	number uint64
}

func (l lane) compare(other lane) int {
	return cmp.Or(cmp.Compare(l.addr, other.addr), cmp.Compare(l.number, other.number))
}

// assigned is a mirror with its leader at the source.
type assigned struct {
	*mirror
	from leader
}

// follower assigns the mirror partitions that this node leads to fetchers, grouped by their leaders at the source.
type follower struct {
	*runningLink
	source   *source
	fetchers map[lane]*fetcher

	md        *sourceMetadata
	asked     time.Time   // when md was last asked for
	connected time.Time   // when the connection for Metadata requests was last replaced
	outdated  atomic.Bool // md may be outdated; fetchers set this too
}

// follow runs the link's follower until ctx ends.
func (r *runningLink) follow(ctx context.Context) {
	f := &follower{
		runningLink: r,
		source:      r.newSource(r.name, r.cluster),
		md:          &sourceMetadata{},
		fetchers:    map[lane]*fetcher{},
	}
	defer f.source.close()
	for r.sleep(ctx, r.wakeFollower, r.Tick) {
		mirrors := f.mirrorsToFetch()
		// If the refresh fails, fetching goes on with the leaders that are known.
		err := f.refresh(ctx, mirrors)
		f.assign(ctx, f.divide(mirrors, err))
		if err != nil {
			r.sleep(ctx, nil, r.Tick)
		}
	}
}

// mirrorsToFetch returns the mirrors that are to be fetched, sorted by topic and partition.
func (f *follower) mirrorsToFetch() []*mirror {
	img := f.Image()
	if f.link().Paused {
		return nil
	}
	var mirrors []*mirror
	for id, m := range f.ledMirrors() {
		t := img.Groups.At(id).Topic
		if m.meta.Link != f.name || t == nil || !t.Mirror.Follows() {
			continue
		}
		if at := m.p.Mirror().Position(); m.copies(&at) {
			mirrors = append(mirrors, m)
		}
	}
	slices.SortFunc(mirrors, func(a, b *mirror) int {
		return cmp.Or(cmp.Compare(a.p.Topic(), b.p.Topic()), cmp.Compare(a.p.Index(), b.p.Index()))
	})
	return mirrors
}

// refresh asks the source for the metadata of some mirrors, if that is due.
func (f *follower) refresh(ctx context.Context, mirrors []*mirror) error {
	if len(mirrors) == 0 {
		f.source.close()
		return nil
	}
	age := f.Clock.Now().Sub(f.asked)
	outdated := f.outdated.Swap(false)
	if !outdated && age < f.OffsetsEvery && !slices.ContainsFunc(mirrors, f.lacksTopic) {
		return nil
	}
	f.sleep(ctx, nil, f.Tick/4-age) // Failing fetchers must not flood the source with requests.
	if now := f.Clock.Now(); now.Sub(f.connected) > f.TopicsEvery {
		// A broker that is network-partitioned from its cluster keeps serving stale metadata, so the connection is
		// replaced.
		f.source.close()
		f.connected = now
	}
	var names []string
	for _, m := range mirrors {
		names = append(names, m.p.Topic())
	}
	md, err := f.source.describe(ctx, slices.Compact(names))
	f.asked = f.Clock.Now()
	if err != nil {
		return err
	}
	f.md = md
	return nil
}

// lacksTopic reports whether the known metadata do not have the source of a mirror.
func (f *follower) lacksTopic(m *mirror) bool {
	t := f.md.topics[m.p.Topic()]
	return t == nil || !t.isSourceOf(m.meta)
}

// divide distributes mirrors among the lanes. It sets an obstacle on each mirror that has no leader at the source.
// refreshErr is the outcome of the last refresh.
func (f *follower) divide(mirrors []*mirror, refreshErr error) map[lane][]assigned {
	lanes := map[lane][]assigned{}
	for _, m := range mirrors {
		from, err := f.md.leader(m.p.Topic(), m.meta, m.p.Index())
		if err != nil {
			// A topic that is known to be deleted stays so while the source can't be reached.
			if refreshErr == nil || !m.sourceIsGone() {
				m.setObstacle(cmp.Or(refreshErr, err))
			}
			f.outdated.Store(true)
			continue
		}
		l := lane{from.addr, m.p.Group() % lanesPerBroker}
		lanes[l] = append(lanes[l], assigned{m, from})
	}
	return lanes
}

// assign gives each lane's mirrors to its fetcher. It starts and stops fetchers as needed.
func (f *follower) assign(ctx context.Context, lanes map[lane][]assigned) {
	for l, old := range f.fetchers {
		if lanes[l] == nil {
			old.cancel()
			delete(f.fetchers, l)
		}
	}
	for _, l := range slices.SortedFunc(maps.Keys(lanes), lane.compare) {
		maxBytes := min(max(fetchMemory/len(lanes), minFetchBytes), partitionBytes)
		work := &assignment{mirrors: lanes[l], maxBytes: maxBytes}
		if old := f.fetchers[l]; old != nil {
			old.work.Store(work)
		} else {
			f.fetchers[l] = f.startFetcher(ctx, l.addr, work)
		}
	}
}

func (f *follower) startFetcher(ctx context.Context, addr string, work *assignment) *fetcher {
	ctx, cancel := context.WithCancel(ctx)
	next := &fetcher{
		link:   f.runningLink,
		addr:   addr,
		source: f.newSource(f.name, f.cluster),
		cancel: cancel,
		leadersMoved: func() {
			f.outdated.Store(true)
			f.wakeFollower.raise()
		},
	}
	next.work.Store(work)
	f.tasks.Go(func() { next.run(ctx) })
	return next
}
