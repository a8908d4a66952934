package recordcmd

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/records/search"
)

// kcatOffset matches the values of -o in kcat and rpk, where it says where to begin.
var kcatOffset = regexp.MustCompile(`^(?:[-+]?\d+|s?@\d+|beginning|start|end)$`)

// readSelection reads the flags that choose records.
func (c *consuming) readSelection() error {
	c.wanted = search.Parse(c.where)
	c.untilEnd = c.untilEnd || c.until != ""
	switch {
	case kcatOffset.MatchString(c.Output):
		return fmt.Errorf("-o is the output, table or json: to begin there, give --from %s", strings.Replace(c.Output, "s@", "@", 1))
	case c.until != "" && (c.group != "" || c.share.group != ""):
		return errors.New("--until can't be used with --group or --share, because other members may read the rest: use --count")
	case c.wanted != nil && c.share.group != "":
		return errors.New("--where can't be used with --share: the other jobs would be taken, and never printed")
	}
	return nil
}

// checkStart returns an error with --until-end if --from names an offset that is already deleted. An export that
// continues an earlier one would otherwise leave a gap.
func (c *consuming) checkStart(from client.TopicPosition) error {
	for _, p := range from.All {
		if c.untilEnd && from.Pos.DeletedFrom(p.Log) {
			return fmt.Errorf("%s-%d: offsets before %d were deleted, so the output would lack records\n"+
				"To read what is left, give --from start", from.Topic, p.Partition, p.Log.Start)
		}
	}
	return nil
}

// stops returns the offsets that --until means in the partitions that are read, nil without it.
func (r *reader) stops(ctx context.Context, from client.TopicPosition) (map[int32]int64, error) {
	if r.c.until == "" {
		return nil, nil
	}
	until, err := r.s.Lookup(ctx, from.Topic, r.c.until, r.c.partitions)
	if err != nil {
		return nil, fmt.Errorf("--until: %w", err)
	}
	if err := until.Check(func(client.PartitionPosition) bool { return true }); err != nil {
		r.s.Note("--until " + err.Error())
	}
	stops := map[int32]int64{}
	for _, p := range until.All {
		stops[p.Partition] = p.At
	}
	if !slices.ContainsFunc(from.All, func(p client.PartitionPosition) bool { return p.At < stops[p.Partition] }) {
		r.s.Note(fmt.Sprintf("%s has no records from %s until %s", from.Topic, from.Text, r.c.until))
	}
	return stops, nil
}

// warnAfter is the number of records without a match after which the command warns of likely mistakes in --where.
const warnAfter = 1000

// decodeWanted decodes a record for the output, and reports whether it matches --where. A record with a schema is
// decoded for the search, even if the command prints its raw bytes.
func (r *reader) decodeWanted(ctx context.Context, rec *kgo.Record) (bool, error) {
	d := &r.c.schemas
	searched := rec
	if r.c.wanted != nil && !d.on {
		searched = new(*rec)
		if err := d.decode(ctx, r.s, searched, true); err != nil {
			return false, err
		}
	}
	if err := d.decode(ctx, r.s, rec, d.on); err != nil || r.c.wanted == nil {
		return err == nil, err
	}

	r.searched++
	if r.searched == warnAfter && r.printed == 0 && !r.c.untilEnd {
		r.explainSearch()
	}
	d.observe(searched)
	return r.c.wanted.Match(searched), nil
}

// explainSearch tells the user how --where was read, and its likely mistakes so far.
func (r *reader) explainSearch() {
	if r.c.wanted == nil {
		return
	}
	for _, text := range append([]string{r.c.wanted.Reading()}, r.c.wanted.Doubts()...) {
		r.s.Note("--where: " + text)
	}
	r.c.schemas.suggest(r.s)
	if r.c.group != "" {
		r.s.Note("the group also commits past the records that --where filters out")
	}
}
