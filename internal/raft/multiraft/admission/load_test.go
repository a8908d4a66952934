package admission

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

const ms = time.Millisecond

// conditions describe a model of a cluster: three leaders share a disk with group commits, behind a network.
type conditions struct {
	bytesPerMs int64
	sync, rtt  time.Duration
	topics     int // of the bulk load
}

func (c conditions) base() time.Duration { return 2*c.rtt + 6*c.sync }

type write struct {
	size int64
	at   time.Time // when it is applied
	done func()
}

type partition struct {
	flow     Flow[*partition]
	queue    *Queue[*partition]
	backlog  int64
	inFlight int
	applied  int // entries
}

type model struct {
	conditions
	admits          bool
	now, diskFree   time.Time
	queued, written []write
	queues          []Queue[*partition]
	bulk            []*partition
	bytes           int64
}

// newModel returns a model in which a client keeps 200 KB waiting for each of 99 partitions.
func newModel(c conditions, admits bool) *model {
	m := &model{conditions: c, admits: admits, now: time.Unix(1000, 0), queues: make([]Queue[*partition], 3)}
	for i := range 99 {
		p := &partition{queue: &m.queues[i%3], backlog: 200_000}
		p.flow = Flow[*partition]{Owner: p, Topic: fmt.Sprint(i % c.topics)}
		m.bulk = append(m.bulk, p)
	}
	return m
}

func (m *model) propose(p *partition) {
	size := p.backlog
	if size == 0 || m.admits && !p.queue.Admit(&p.flow, size) {
		return
	}
	p.backlog = 0
	p.inFlight++
	p.queue.Proposed(&p.flow, size, m.now)
	m.queued = append(m.queued, write{size: size, done: func() {
		p.inFlight--
		p.applied++
		p.queue.Applied(&p.flow, p.inFlight, m.now)
		p.backlog += size
		m.bytes += size
	}})
}

// commit writes up to a megabyte for each 2 ms of a sync, much as the write-ahead log does.
func (m *model) commit() {
	n, size := 0, int64(0)
	for ; n < len(m.queued) && size < 1e6*int64(1+m.sync/(2*ms)); n++ {
		size += m.queued[n].size
	}
	m.diskFree = m.now.Add(m.sync + time.Duration(size)*ms/time.Duration(m.bytesPerMs))
	for _, w := range m.queued[:n] {
		w.at = m.diskFree.Add(m.rtt)
		m.written = append(m.written, w)
	}
	m.queued = m.queued[n:]
}

// run returns the bulk load's bytes, and the median latency of small writes that do not wait for admission.
func (m *model) run(d time.Duration) (bytes int64, quiet time.Duration) {
	var latencies []time.Duration
	m.bytes = 0
	for i := range d / ms {
		m.now = m.now.Add(ms)
		for len(m.written) > 0 && !m.written[0].at.After(m.now) {
			m.written[0].done()
			m.written = m.written[1:]
		}
		for _, p := range m.bulk {
			m.propose(p)
		}
		for q := range m.queues {
			if i%100 == 0 {
				m.queues[q].Tick(m.now, m.base())
			}
			m.queues[q].Serve(m.propose)
		}
		if sent := m.now; i%50 == 0 {
			m.queued = append(m.queued, write{done: func() { latencies = append(latencies, m.now.Sub(sent)) }})
		}
		if len(m.queued) > 0 && !m.diskFree.After(m.now) {
			m.commit()
		}
	}
	slices.Sort(latencies)
	return m.bytes, latencies[len(latencies)/2]
}

// Each case begins under other conditions, so that the window has to adapt.
func TestABulkLoadKeepsItsThroughputAndBuildsNoLongQueue(t *testing.T) {
	for name, c := range map[string]conditions{
		"a local SSD":             {100_000, 0, ms, 1},
		"a fast disk":             {2_000_000, 0, ms, 1},
		"a throttled disk":        {20_000, ms, ms, 1},
		"slow syncs":              {100_000, 10 * ms, ms, 1},
		"very slow syncs":         {100_000, 50 * ms, ms, 1},
		"a distant majority":      {100_000, ms, 30 * ms, 1},
		"a majority overseas":     {100_000, ms, 150 * ms, 1},
		"a majority by satellite": {100_000, ms, 600 * ms, 1},
		"many topics":             {100_000, 0, ms, 99},
	} {
		t.Run(name, func(t *testing.T) {
			unlimited, _ := newModel(c, false).run(20 * time.Second)
			m := newModel(conditions{100_000, ms, 10 * ms, c.topics}, true)
			m.run(5 * time.Second)
			m.conditions = c
			m.run(5 * time.Second)
			bytes, quiet := m.run(20 * time.Second)
			t.Logf("%d %% of the throughput, and a latency of %v", 100*bytes/unlimited, quiet)
			if bytes < unlimited*9/10 {
				t.Error("the bulk load is too slow")
			}
			if most := 2 * (c.base() + queueingDelay); quiet > most {
				t.Errorf("the latency is above %v", most)
			}
		})
	}
}

// addTopic adds partitions whose clients each send size bytes, and wait for the response.
func (m *model) addTopic(partitions int, size int64) (added []*partition) {
	for i := range partitions {
		p := &partition{queue: &m.queues[i%3], backlog: size}
		p.flow = Flow[*partition]{Owner: p, Topic: "other"}
		added = append(added, p)
	}
	m.bulk = append(m.bulk, added...)
	return added
}

// Without admission control each latency is 200 ms.
func TestABulkLoadOnManyTopicsStarvesNoOther(t *testing.T) {
	const d = 20 * time.Second
	for _, c := range []struct {
		name       string
		partitions int
		size       int64
		most       time.Duration
	}{
		{"offset commits", 50, 200, 150 * ms},
		{"small batches", 12, 20_000, 150 * ms},
		{"the largest batches", 1, 1 << 20, 500 * ms},
	} {
		for _, topics := range []int{1, 10, 99} {
			t.Run(fmt.Sprint(c.name, " beside ", topics), func(t *testing.T) {
				m := newModel(conditions{100_000, 0, ms, topics}, true)
				m.run(5 * time.Second)
				other := m.addTopic(c.partitions, c.size)
				bytes, _ := m.run(d)
				slowest := slices.MinFunc(other, func(a, b *partition) int { return a.applied - b.applied })
				latency := d / time.Duration(max(slowest.applied, 1))
				percent := 100 * bytes / (m.bytesPerMs * d.Milliseconds())
				t.Logf("a latency of %v, at %d %% of the disk's throughput", latency, percent)
				if latency > c.most || percent < 90 {
					t.Errorf("want at most %v, and at least 90 %%", c.most)
				}
			})
		}
	}
}

// Quiet topics never wait, and together these have more than a window in flight at all times.
func TestManyQuietTopicsStarveNoBulkLoad(t *testing.T) {
	entries := func(admits bool) int {
		m := newModel(conditions{100_000, 0, 10 * ms, 1}, admits)
		m.bulk = nil
		for i := range 300 {
			m.addTopic(1, 100)[0].flow.Topic = fmt.Sprint(i)
			if i%10 == 0 {
				m.run(23 * ms)
			}
		}
		bulk := m.addTopic(1, 100_000)[0]
		m.run(5 * time.Second)
		return bulk.applied
	}
	if got, unlimited := entries(true), entries(false); got < unlimited*9/10 {
		t.Errorf("%d entries were applied, and %d without admission control", got, unlimited)
	}
}
