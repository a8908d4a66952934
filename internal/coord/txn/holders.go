package txn

import (
	"strings"

	"github.com/chronik-go/chronik/internal/base/budget"
	"github.com/chronik-go/chronik/internal/coord"
)

// A sample has about sampleIDs names when its partition is full, of up to sampleNameBytes each. It never has more than
// maxSampleIDs, even if the digests are unevenly distributed.
const (
	sampleIDs       = 128
	maxSampleIDs    = 4 * sampleIDs
	sampleNameBytes = 200
)

// sample has the names of some of a shard's ids, chosen by their digests. It lets the status name the application that
// fills the index without reading the log. No decision depends on it.
type sample struct {
	oneIn uint64
	names map[digest]string
}

// newSample returns the sample of a shard that has room for the given number of ids.
func newSample(ids int64) sample {
	return sample{oneIn: uint64(max(ids/sampleIDs, 1)), names: map[digest]string{}}
}

func (s *sample) add(d digest, id string) {
	if d.prefix()%s.oneIn != 0 || len(s.names) >= maxSampleIDs {
		return
	}
	if len(id) > sampleNameBytes {
		id = strings.ToValidUTF8(id[:sampleNameBytes], "") + "*"
	}
	s.names[d] = id
}

func (s *sample) remove(d digest) { delete(s.names, d) }

// mainHolder estimates which application has most of this node's ids, and its part of used. It returns the zero Holder
// if no pattern covers half of them: the real holder may have names that show no pattern, and another must not be blamed.
func (c *Coordinator) mainHolder(used int64) budget.Holder {
	var holders budget.Holders
	var sampled, ids int64
	c.Each(func(st coord.State) {
		s := st.(*shard)
		ids += int64(s.index.len)
		for _, name := range s.sample.names {
			holders.Add(name, 1)
			sampled++
		}
	})

	h := holders.Largest()
	if 2*h.Size <= sampled {
		return budget.Holder{}
	}
	part := float64(h.Size) / float64(sampled)
	return budget.Holder{Name: h.Name, Items: int(part * float64(ids)), Size: int64(part * float64(used))}
}

// largestBusyHolder returns the application whose busy ids and markers take the most memory.
func (c *Coordinator) largestBusyHolder() budget.Holder {
	var holders budget.Holders
	c.Each(func(st coord.State) {
		s := st.(*shard)
		for _, t := range s.ids {
			if t.isBusy() {
				holders.Add(t.id, t.charged)
			}
		}
		for _, o := range s.open {
			if m := o.marking; m != nil {
				holders.Add(m.id, int64(m.inFlight+len(m.failed))*markerBytes)
			}
		}
	})
	return holders.Largest()
}
