package gateway

import (
	"cmp"
	"net/http"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/storage/notation"
)

// firstCursor returns the cursor that the client has sent, or else creates one at the position in the parameter
// "from".
func (r *reader) firstCursor() (*cursor, error) {
	query := r.x.query
	if token := cmp.Or(r.x.lastEventID(), query.Get("cursor")); token != "" {
		return parseCursor(token)
	}
	from := "end"
	if query.Has("from") {
		from = query.Get("from")
	} else if query.Has("cursor") { // A script that has lost its cursor must not skip to the end.
		return nil, malformed("the cursor is empty: add from, which says where to begin without one")
	}
	position, err := parseFrom(from, r.x.g.cfg.Clock.Now())
	if err != nil {
		return nil, err
	}
	c, err := chosenPartitions(query["partition"])
	if err != nil {
		return nil, err
	}
	t, err := r.x.topicWith(r.name, false, func(t topic) error { return t.has(c.highest()) })
	if err != nil {
		return nil, err
	}
	c.topic = t.ID
	if err := c.cover(t); err != nil {
		return nil, err
	}
	return c, r.seek(c, position)
}

// chosenPartitions returns a cursor for the values of the parameter partition, which may be lists.
func chosenPartitions(values []string) (*cursor, error) {
	c := &cursor{whole: len(values) == 0}
	for _, list := range values {
		for text := range strings.SplitSeq(list, ",") {
			index, err := parsePartition(text)
			if err != nil {
				return nil, err
			}
			if p := (partitionCursor{index: index, epoch: unknownEpoch}); !slices.Contains(c.positions, p) {
				c.positions = append(c.positions, p)
			}
		}
	}
	return c, nil
}

// cover adds the partitions that a cursor of the whole topic lacks. They begin at offset 0.
func (c *cursor) cover(t topic) error {
	for index := len(c.positions); c.whole && index < len(t.Partitions); index++ {
		c.positions = append(c.positions, partitionCursor{index: int32(index), epoch: unknownEpoch})
	}
	if len(c.positions) > maxPartitions {
		return malformed("a read covers at most %d partitions, and this one has %d: choose some with partition=0,1,2", maxPartitions, len(c.positions))
	}
	return nil
}

// seek moves a cursor to a position. A partition that ends before that position is read from its end.
func (r *reader) seek(c *cursor, to notation.Position) error {
	partitions := make([]int32, len(c.positions))
	for i, p := range c.positions {
		partitions[i] = p.index
	}
	starts, ends, err := r.x.extents(r.name, partitions)
	later := ends
	if err == nil && to.IsTime() {
		later, err = r.x.listOffsets(r.name, partitions, max(to.Milli(), 0))
	}
	if err != nil {
		return err
	}
	found := false
	for i := range c.positions {
		p := &c.positions[i]
		var inside bool
		p.offset, inside = to.In(notation.Extent{Start: starts[i].Offset, End: ends[i].Offset}, later[i].Offset, r.x.g.cfg.Clock.Now())
		p.epoch = ends[i].LeaderEpoch
		found = found || inside
	}
	if !found {
		return malformed("from lies beyond the end of every partition: write end for new records, and @ before a time in milliseconds")
	}
	return nil
}

// followTopic checks that the cursor still fits the topic, and adds new partitions to it.
func (r *reader) followTopic() error {
	c := r.cursor
	t, err := r.x.topicWith(r.name, false, func(t topic) error {
		if t.ID != c.topic || t.has(c.highest()) != nil {
			return gone("the cursor belongs to another topic, or to an earlier one of this name")
		}
		return nil
	})
	if statusOf(err) == http.StatusNotFound {
		return gone("the topic %s does not exist any more", r.name)
	}
	if err != nil {
		return err
	}
	return c.cover(t)
}
