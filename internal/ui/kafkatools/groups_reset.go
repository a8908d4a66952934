package kafkatools

import (
	"cmp"
	"context"
	"encoding/csv"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/admin/client"
)

// resetter is kafka-consumer-groups --reset-offsets.
type resetter struct {
	*invocation
	topics                  map[string][]int32 // No partitions stand for all.
	execute, dryRun, export bool
	target                  string // the flag that gives the new offsets
	number                  int64  // of --to-offset or --shift-by
	time                    time.Time
}

func newResetter(in *invocation) *resetter {
	r := &resetter{invocation: in, topics: map[string][]int32{}}
	f := in.flags
	f.Func("topic", "reset this topic, or with TOPIC:0,1 some of its partitions", r.addTopic)
	f.Bool("all-topics", false, "reset all partitions that have committed offsets")
	f.BoolVar(&r.execute, "execute", false, "commit the new offsets")
	f.BoolVar(&r.dryRun, "dry-run", false, "only print the new offsets, which is the default")
	f.BoolVar(&r.export, "export", false, "print the new offsets as CSV")
	f.Bool("to-earliest", false, "reset to the start of the log")
	f.Bool("to-latest", false, "reset to the end of the log")
	f.Bool("to-current", false, "reset to the committed offset")
	f.Int64Var(&r.number, "to-offset", 0, "reset to this offset")
	f.Int64Var(&r.number, "shift-by", 0, "add this to the committed offset")
	f.Func("to-datetime", "reset to YYYY-MM-DDThh:mm:ss.sss, in UTC unless a zone follows", func(text string) (err error) {
		r.time, err = parseDatetime(text)
		return err
	})
	f.Func("by-duration", "reset to PnDTnHnMnS ago", func(text string) error {
		ago, err := parseDuration(text)
		r.time = time.Now().Add(-ago)
		return err
	})
	return r
}

func (r *resetter) addTopic(text string) error {
	topic, list, some := strings.Cut(text, ":")
	if !some {
		r.topics[topic] = nil
		return nil
	}
	for number := range strings.SplitSeq(list, ",") {
		partition, err := strconv.ParseUint(number, 10, 31)
		if err != nil {
			return errors.New("write TOPIC or TOPIC:0,1,2")
		}
		r.topics[topic] = append(r.topics[topic], int32(partition))
	}
	return nil
}

func parseDatetime(text string) (time.Time, error) {
	for _, zone := range []string{"", "Z07:00", "Z0700", "Z07"} {
		if at, err := time.Parse("2006-01-02T15:04:05"+zone, text); err == nil {
			return at, nil
		}
	}
	return time.Time{}, errors.New("write a time such as 2025-01-31T08:00:00.000")
}

var isoDuration = regexp.MustCompile(`^p(?:(\d{1,5})d)?(?:t((?:[\d.]+[hms])+))?$`)

// parseDuration reads a duration of ISO 8601 with days, hours, minutes and seconds.
func parseDuration(text string) (time.Duration, error) {
	m := isoDuration.FindStringSubmatch(strings.ToLower(text))
	if m == nil || m[1]+m[2] == "" {
		return 0, errors.New("write a duration such as PT30M or P1DT12H")
	}
	days, _ := strconv.Atoi(m[1]) // Without days this is 0.
	return time.ParseDuration(fmt.Sprintf("%dh%s", 24*days, m[2]))
}

// check validates the flags, and sets target.
func (r *resetter) check() (err error) {
	if r.execute && r.dryRun {
		return errors.New("give either --execute or --dry-run")
	}
	_, badScope := r.oneOf("topic", "all-topics")
	r.target, err = r.oneOf("to-earliest", "to-latest", "to-current", "to-offset", "shift-by", "to-datetime", "by-duration")
	return cmp.Or(badScope, err)
}

func (r *resetter) run(ctx context.Context, groups []string) (failures error) {
	if !r.execute && !r.dryRun {
		r.note("this is a dry run: add --execute to reset the offsets")
	}
	rows := [][]any{{"GROUP", "TOPIC", "PARTITION", "NEW-OFFSET"}}
	var exported [][]string
	for _, group := range groups {
		plan, err := r.plan(ctx, group)
		if err == nil && r.execute && len(plan) > 0 {
			err = r.Seek(ctx, client.Seeker{Group: group}, plan)
		}
		if err != nil {
			failures = errors.Join(failures, err)
			continue
		}
		for _, p := range plan {
			rows = append(rows, []any{group, p.Topic, p.Partition, p.To})
			line := []string{group, p.Topic, fmt.Sprint(p.Partition), fmt.Sprint(p.To)}
			if len(groups) == 1 && r.flags.Changed("group") {
				line = line[1:]
			}
			exported = append(exported, line)
		}
	}
	if r.export {
		return errors.Join(failures, csv.NewWriter(r.out).WriteAll(append(exported, nil))) // Kafka ends with an empty line.
	}
	fmt.Fprintln(r.out)
	r.table(rows, 15, 15, 10, 0)
	return failures
}

func (r *resetter) plan(ctx context.Context, group string) (plan []client.Seek, _ error) {
	switch g, err := r.describeGroup(ctx, group); {
	case errors.Is(err, kerr.GroupIDNotFound) && len(r.topics) > 0:
		r.note("group " + group + " does not exist yet")
	case err != nil:
		return nil, err
	case g.State != "Empty":
		return nil, fmt.Errorf("assignments can only be reset if the group '%s' is inactive, but the current state is %s", group, g.State)
	}
	committed, err := r.Admin.FetchOffsets(ctx, group)
	if err := cmp.Or(err, committed.Error()); err != nil {
		return nil, fmt.Errorf("group %s: %w", group, err)
	}
	topics := maps.Clone(r.topics)
	if len(topics) == 0 {
		for _, c := range committed.Sorted() {
			topics[c.Topic] = append(topics[c.Topic], c.Partition)
		}
	}
	position := "end"
	if r.target == "to-datetime" || r.target == "by-duration" {
		position = fmt.Sprint("@", max(r.time.UnixMilli(), 0))
	}
	for _, topic := range slices.Sorted(maps.Keys(topics)) {
		found, err := r.Lookup(ctx, topic, position, topics[topic])
		if err != nil {
			return nil, err
		}
		for _, p := range found.All {
			seek := client.Seek{Topic: topic, Partition: p.Partition, From: -1}
			if c, ok := committed.Lookup(topic, p.Partition); ok {
				seek.From = c.At
			}
			if r.target == "shift-by" && seek.From < 0 {
				return nil, fmt.Errorf("group %s has no committed offset to shift in %s-%d", group, topic, p.Partition)
			}
			seek.To = r.newOffset(p, seek.From)
			plan = append(plan, seek)
		}
	}
	return plan, nil
}

// newOffset returns a partition's offset after the reset. p.At is the offset of the given time, or else the end. As in Kafka,
// a number outside of the log moves to its nearer end.
func (r *resetter) newOffset(p client.PartitionPosition, committed int64) int64 {
	switch {
	case r.target == "to-earliest":
		return p.Log.Start
	case r.target == "to-offset":
		return min(max(r.number, p.Log.Start), p.Log.End)
	case r.target == "shift-by":
		return max(committed+min(r.number, p.Log.End-committed), p.Log.Start)
	case r.target == "to-current" && committed >= 0:
		return committed
	}
	return p.At
}
