package change

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
)

// OffsetsHelp describes the position with which a plan names its exact offsets.
const OffsetsHelp = "0@150,1@30 gives an offset for each partition"

var offsetList = regexp.MustCompile(`^\d+@\d+(,\d+@\d+)*$`)

// parseOffsets parses a list of offsets (OffsetsHelp).
func parseOffsets(text string) (map[int32]int64, error) {
	if !offsetList.MatchString(text) {
		return nil, fmt.Errorf("%q is not a list of offsets: %s", text, OffsetsHelp)
	}

	offsets := map[int32]int64{}
	for part := range strings.SplitSeq(text, ",") {
		var partition int32
		var offset int64
		_, err := fmt.Sscanf(part, "%d@%d", &partition, &offset)
		if _, repeated := offsets[partition]; err != nil || repeated {
			return nil, fmt.Errorf("%q is out of range, or repeats a partition", part)
		}
		offsets[partition] = offset
	}
	return offsets, nil
}

// formatOffsets is the inverse of parseOffsets.
func formatOffsets(offsets map[int32]int64) string {
	var parts []string
	for _, partition := range slices.Sorted(maps.Keys(offsets)) {
		parts = append(parts, fmt.Sprintf("%d@%d", partition, offsets[partition]))
	}
	return strings.Join(parts, ",")
}

// resolve is client.Cluster.Resolve, and also takes a list of offsets (OffsetsHelp).
func resolve(ctx context.Context, c *client.Cluster, topic, text string, partitions []int32) (client.TopicPosition, error) {
	if !offsetList.MatchString(text) {
		return c.Resolve(ctx, topic, text, partitions)
	}
	if len(partitions) > 0 {
		return client.TopicPosition{}, errors.New("a list of offsets names its partitions: leave out --partition")
	}

	offsets, err := parseOffsets(text)
	if err != nil {
		return client.TopicPosition{}, err
	}

	found, err := c.Lookup(ctx, topic, "end", slices.Collect(maps.Keys(offsets)))
	for i, p := range found.All {
		if offsets[p.Partition] > p.Log.End {
			return found, fmt.Errorf("%s-%d ends at %d, before %d", topic, p.Partition, p.Log.End, offsets[p.Partition])
		}
		found.All[i].At = max(offsets[p.Partition], p.Log.Start)
	}
	return found, err
}

// TrimTopic deletes a topic's oldest records.
type TrimTopic struct {
	Topic string
	// Before is a position as users type it. Plan resolves it, because it needs the time and the logs.
	Before string
	// Partitions is empty for all.
	Partitions []int32
}

// trimmed is a partition after a trim.
type trimmed struct {
	Partition int32 `json:"partition"`
	Start     int64 `json:"start_offset"`
}

// trimming is a partition before a trim, and the effect that the trim would have.
type trimming struct {
	trimmed
	Before  int64 `json:"new_start_offset"`
	Offsets int64 `json:"deleted_offsets"`
	End     int64 `json:"end_offset"`
}

// Plan implements Change.
func (t TrimTopic) Plan(ctx context.Context, c *client.Cluster) (*Plan, error) {
	found, err := resolve(ctx, c, t.Topic, strings.TrimSpace(t.Before), t.Partitions)
	if err != nil {
		return nil, err
	}
	topic, err := c.Topic(ctx, t.Topic)
	if err != nil {
		return nil, err
	}

	refusals, err := c.DeletionRefusals(ctx, []string{t.Topic}, true)
	if err != nil {
		return nil, err
	}
	if refusals[t.Topic] != nil {
		return nil, Refusal{t.Topic, client.Needing(refusals[t.Topic], client.OnTopic(auth.Delete, t.Topic))}
	}

	p := &Plan{Final: true, Basis: identities([]client.Topic{topic})}
	p.Head = []string{"Partition#", "Start#", "New start#", "Deleted offsets#", "End#"}
	rows := []trimming{}
	offsets := map[int32]int64{}
	for _, f := range found.All {
		rows = append(rows, trimming{trimmed{f.Partition, f.Log.Start}, f.At, f.At - f.Log.Start, f.Log.End})
		p.row(f.Partition, f.Log.Start, f.At, f.At-f.Log.Start, f.Log.End)
		if f.At > f.Log.Start {
			offsets[f.Partition] = f.At
		}
	}
	p.Data = rows
	p.execute = func(ctx context.Context) (Report, error) { return trim(ctx, c, found) }
	if len(offsets) == 0 {
		p.say("No record of %s lies before that position.", t.Topic)
		p.Idle = true
		return p, nil
	}

	exact := TrimTopic{Topic: t.Topic, Before: formatOffsets(offsets)}
	p.Exact = exact
	p.Command = []string{"topic", "trim", t.Topic, "--before", exact.Before}
	p.say("That deletes the oldest records of %s, and can't be undone.", t.Topic)
	p.measure = func(ctx context.Context) {
		ctx, cancel := measuring(ctx, c)
		defer cancel()

		scales := c.Scales(ctx, []string{t.Topic})
		amount := scales.Before(ctx, t.Topic, func(p client.Partition) int64 { return offsets[p.Partition] })
		p.Losses = append(p.Losses, t.Topic+" loses "+worded(amount))
	}
	return p, nil
}

func trim(ctx context.Context, c *client.Cluster, found client.TopicPosition) (done Report, refused error) {
	offsets := kadm.Offsets{}
	for _, p := range found.All {
		offsets.AddOffset(found.Topic, p.Partition, p.At, -1)
	}
	results, err := c.Admin.DeleteRecords(ctx, offsets)
	if err != nil {
		return done, err
	}

	done.Head = []string{"Partition#", "Start#"}
	rows := []trimmed{}
	for _, r := range results.Sorted() {
		if r.Err != nil {
			refused = errors.Join(refused, Refusal{r.Topic + "-" + strconv.Itoa(int(r.Partition)), r.Err})
			continue
		}
		rows = append(rows, trimmed{r.Partition, r.LowWatermark})
		done.row(r.Partition, r.LowWatermark)
	}
	done.Data = rows
	return done, refused
}
