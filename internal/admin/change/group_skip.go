package change

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/printable"
)

// SkipRecord moves a group's offset past a record that its application can't process. The group may have members.
type SkipRecord struct {
	Group string
	// Topic and Partition may be left out if the rest leaves only one partition in which the group has a lag.
	Topic     string
	Partition *int32
	// Offset names the record. Without it the plan shows the group's next record, and only Plan.Exact can be executed. So
	// a change that is repeated never skips a second record.
	Offset *int64
	// From allows skipping the uncommitted records from this offset on as well.
	From *int64
	// DeadLetterTopic, unless it is empty, gets a copy of each skipped record before the offset moves.
	DeadLetterTopic string
}

// ParseSkipRecord parses a skip. All but the group may be empty.
func ParseSkipRecord(group, topic, partition, offset, from, deadLetterTopic string) (SkipRecord, error) {
	s := SkipRecord{Group: group, Topic: topic, DeadLetterTopic: strings.TrimSpace(deadLetterTopic)}

	var errs [3]error
	s.Partition, errs[0] = parseOptional[int32](partition, "the number of a partition")
	s.Offset, errs[1] = parseOptional[int64](offset, "an offset")
	s.From, errs[2] = parseOptional[int64](from, "an offset")
	return s, cmp.Or(errs[:]...)
}

// parseOptional parses a number that is not negative. It returns nil for an empty text.
func parseOptional[N int32 | int64](text, what string) (*N, error) {
	if text = strings.TrimSpace(text); text == "" {
		return nil, nil
	}

	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil || n < 0 || int64(N(n)) != n {
		return nil, fmt.Errorf("%q is not %s", text, what)
	}
	return new(N(n)), nil
}

// skipping is a SkipRecord that has been resolved.
type skipping struct {
	client.Skip
	cluster *client.Cluster
	record  *kgo.Record
	// earlier counts the uncommitted records before record. first is the offset of the first of them, or else of record.
	earlier, first int64
	deadLetters    client.Topic // zero: there are no copies
}

// SkippedRecord is the Data of a SkipRecord's reports.
type SkippedRecord struct {
	Group  string        `json:"group"`
	Record client.Record `json:"record"`
	// From is the committed offset, or -1, and To is the new one. Records counts the records between them.
	From    int64 `json:"from"`
	To      int64 `json:"to"`
	Records int64 `json:"records"`

	DeadLetterTopic string   `json:"dead_letter_topic,omitempty"`
	RemovedMembers  []string `json:"removed_members,omitempty"`
}

// Plan implements Change.
func (s SkipRecord) Plan(ctx context.Context, c *client.Cluster) (*Plan, error) {
	groups, err := c.DescribeGroups(ctx, []string{s.Group})
	if err != nil {
		return nil, err
	}
	if len(groups) != 1 || groups[0].Type == client.ShareGroup {
		return nil, fmt.Errorf("%s is not a consumer group: the members of a share group reject records themselves", s.Group)
	}

	at, err := s.choosePartition(groups[0])
	if err != nil {
		return nil, err
	}
	if s.Offset != nil && at.Committed > *s.Offset {
		p := &Plan{Idle: true}
		p.say("Group %s is already past offset %d of %s, at offset %d.", s.Group, *s.Offset, nameOf(at), at.Committed)
		return p, nil
	}

	k, err := s.resolve(ctx, c, at)
	if err != nil {
		return nil, client.Needing(err, client.OnTopic(auth.Read, at.Topic))
	}
	return s.plan(ctx, k, groups[0], at), nil
}

func nameOf(p client.PartitionLag) string { return client.PartitionName(p.Topic, p.Partition) }

// choosePartition returns the partition that the change means.
func (s SkipRecord) choosePartition(g client.GroupDetail) (client.PartitionLag, error) {
	named := s.Topic != "" && s.Partition != nil
	if s.Offset != nil && !named { // Otherwise a repeated change might choose another partition.
		return client.PartitionLag{}, errors.New("an offset needs its topic and its partition")
	}

	var found []client.PartitionLag
	var names client.Named
	for _, p := range g.Partitions {
		fits := (s.Topic == "" || p.Topic == s.Topic) && (s.Partition == nil || p.Partition == *s.Partition)
		if fits && (named || p.Lag != 0) {
			found = append(found, p)
			names = append(names, nameOf(p))
		}
	}

	switch {
	case len(found) > 1:
		return client.PartitionLag{}, fmt.Errorf("name the topic and the partition: group %s has a lag in %s", s.Group, names)
	case len(found) == 1 && found[0].Error != "":
		return client.PartitionLag{}, fmt.Errorf("%s: %s", names, found[0].Error)
	case len(found) == 1:
		return found[0], nil
	case named:
		return client.PartitionLag{}, fmt.Errorf("group %s does not consume %s", s.Group, client.PartitionName(s.Topic, *s.Partition))
	}
	return client.PartitionLag{}, fmt.Errorf("no record waits for group %s", s.Group)
}

// resolve reads the record, and counts those before it.
func (s SkipRecord) resolve(ctx context.Context, c *client.Cluster, at client.PartitionLag) (k skipping, err error) {
	k = skipping{cluster: c, Skip: client.Skip{Group: s.Group, Partition: at.Partition, From: at.Committed}}
	k.Topic, err = c.Topic(ctx, at.Topic)
	if err != nil {
		return k, err
	}
	k.deadLetters, err = s.deadLetterTopic(ctx, c, at.Topic)
	if err != nil {
		return k, err
	}
	k.record, err = s.read(ctx, c, at)
	if err != nil {
		return k, err
	}

	k.To = k.record.Offset + 1
	k.first = k.record.Offset
	err = k.eachEarlier(ctx, func(records []*kgo.Record) bool {
		k.first = min(k.first, records[0].Offset)
		k.earlier += int64(len(records))
		return true
	})
	return k, err
}

func (s SkipRecord) deadLetterTopic(ctx context.Context, c *client.Cluster, source string) (client.Topic, error) {
	switch s.DeadLetterTopic {
	case "":
		return client.Topic{}, nil
	case source:
		return client.Topic{}, errors.New("the dead-letter topic must be another topic, or the group would get the record again")
	}

	t, err := c.Topic(ctx, s.DeadLetterTopic)
	if err == nil && t.Partitions == 0 {
		err = fmt.Errorf("topic %s has no partitions yet", t.Name)
	}
	return t, client.Needing(err, client.OnTopic(auth.Write, s.DeadLetterTopic))
}

// read returns the record at s.Offset, or else the next one that the group would get.
func (s SkipRecord) read(ctx context.Context, c *client.Cluster, at client.PartitionLag) (r *kgo.Record, err error) {
	if s.Offset == nil {
		err = c.Consumable(ctx, at.Topic, at.Partition, at.Committed, at.End, func(records []*kgo.Record) bool {
			r = records[0]
			return false
		})
		if err == nil && r == nil {
			err = fmt.Errorf("no record waits for group %s in %s", s.Group, nameOf(at))
		}
		return r, err
	}

	if *s.Offset < at.End {
		if r, err = c.Record(ctx, at.Topic, at.Partition, *s.Offset); err != nil {
			return nil, err
		}
	}
	if r == nil || r.Offset != *s.Offset {
		return nil, fmt.Errorf("%s has no record at offset %d", nameOf(at), *s.Offset)
	}
	return r, nil
}

func (k skipping) eachEarlier(ctx context.Context, visit func([]*kgo.Record) bool) error {
	return k.cluster.Consumable(ctx, k.Topic.Name, k.Partition, k.From, k.record.Offset, visit)
}

func (s SkipRecord) plan(ctx context.Context, k skipping, g client.GroupDetail, at client.PartitionLag) *Plan {
	exact := SkipRecord{
		Group: s.Group, Topic: at.Topic, Partition: &at.Partition, Offset: &k.record.Offset, DeadLetterTopic: s.DeadLetterTopic,
	}
	if k.earlier > 0 {
		exact.From = &k.first
	}

	p := &Plan{Report: k.report(nil), Exact: exact, Command: exact.command(), Final: true}
	p.Basis = []any{k.Topic.ID, k.first, k.To}
	p.say("Group %s will skip the record at offset %d of %s.", s.Group, k.record.Offset, nameOf(at))
	if s.DeadLetterTopic != "" {
		p.say("It is copied to %s first.", s.DeadLetterTopic)
	}
	if i := slices.IndexFunc(g.Members, func(m client.Member) bool { return m.Member == at.Member }); i >= 0 {
		p.say("The member %s has the partition, and is removed. If it still runs, it rejoins and repeats its uncommitted records.",
			describeMember(g.Members[i]))
	}
	if k.earlier > 0 {
		p.Losses = append(p.Losses, fmt.Sprintf("The group also skips %s before it, from offset %d on, which it has not committed.",
			counted(k.earlier, "record"), k.first))
	}

	p.execute = k.execute
	switch {
	case s.Offset == nil:
		p.execute = k.refusing("the record must be named by its offset")
	case k.earlier > 0 && (s.From == nil || *s.From > k.first):
		p.execute = k.refusing(fmt.Sprintf("the group would also skip %s from offset %d on", counted(k.earlier, "uncommitted record"), k.first))
	}

	needs := []client.Need{client.OnGroup(auth.Read, s.Group)}
	if s.DeadLetterTopic != "" {
		needs = append(needs, client.OnTopic(auth.Write, s.DeadLetterTopic))
	}
	p.block(k.cluster.Require(ctx, needs...))
	return p
}

// ErrInexact matches the error of a plan that would do more than its change names. Plan.Exact names all of it.
var ErrInexact = errors.New("nothing was changed")

// refusing returns an execution that only shows the record.
func (k skipping) refusing(reason string) func(context.Context) (Report, error) {
	return func(context.Context) (Report, error) {
		return k.report(nil), fmt.Errorf("%w, because %s", ErrInexact, reason)
	}
}

// command returns the arguments for a change that names its record.
func (s SkipRecord) command() []string {
	flags := []string{"--topic", s.Topic, "--partition", fmt.Sprint(*s.Partition), "--offset", fmt.Sprint(*s.Offset)}
	if s.From != nil {
		flags = append(flags, "--from", fmt.Sprint(*s.From))
	}
	if s.DeadLetterTopic != "" {
		flags = append(flags, "--dead-letter-topic", s.DeadLetterTopic)
	}
	return commandOn("group skip", []string{s.Group}, flags...)
}

func (k skipping) execute(ctx context.Context) (Report, error) {
	copies := k.deadLetters.Name != ""
	if copies {
		if err := k.cluster.AwaitSkip(ctx, k.Skip); err != nil {
			return Report{}, err
		}
		if err := k.copyRecords(ctx); err != nil {
			return Report{}, fmt.Errorf("nothing was skipped, because the copy to %s has failed: %w", k.deadLetters.Name, err)
		}
	}

	removed, err := k.cluster.Skip(ctx, k.Skip)
	var done Report
	if err == nil {
		done = k.report(removed)
	}

	if copies {
		done.say("%s copied to %s", counted(k.earlier+1, "record"), k.deadLetters.Name)
	}
	for _, member := range removed {
		done.say("member %s removed", member)
	}
	if err == nil {
		done.say("group %s has skipped %s, and continues at offset %d of %s",
			k.Group, counted(k.earlier+1, "record"), k.To, client.PartitionName(k.Topic.Name, k.Partition))
	}
	return done, err
}

// copyRecords writes the skipped records to the dead-letter topic, in their order.
func (k skipping) copyRecords(ctx context.Context) error {
	producer, err := kgo.NewClient(slices.Concat(k.cluster.Client.Opts(), client.RequeueOptions())...)
	if err != nil {
		return err
	}
	defer producer.Close()
	defer context.AfterFunc(ctx, producer.Close)() // An idempotent producer waits beyond its context for a batch that it has sent.

	var failed error
	write := func(records []*kgo.Record) bool {
		var copies []*kgo.Record
		for _, r := range records {
			copies = append(copies, k.cluster.DeadLetterOf(r, k.Group, k.deadLetters))
		}
		failed = producer.ProduceSync(ctx, copies...).FirstErr()
		return failed == nil
	}

	if err := k.eachEarlier(ctx, write); err != nil || failed != nil {
		return cmp.Or(err, failed)
	}
	write([]*kgo.Record{k.record})
	return failed
}

// These bound what a table shows of a record.
const (
	shownBytes   = 400
	shownHeaders = 10
)

// report shows the record. Only its Data has the whole record.
func (k skipping) report(removed []string) Report {
	r := Report{Head: []string{"Field", "Content"}}
	r.Data = SkippedRecord{
		Group: k.Group, Record: client.NewRecord(k.record), From: k.From, To: k.To, Records: k.earlier + 1,
		DeadLetterTopic: k.deadLetters.Name, RemovedMembers: removed,
	}

	r.row("offset", k.record.Offset)
	r.row("timestamp", k.record.Timestamp.UTC().Format(time.RFC3339))
	r.row("key", excerpt(k.record.Key))
	r.row("value", excerpt(k.record.Value))

	headers := k.record.Headers
	for _, h := range headers[:min(len(headers), shownHeaders)] {
		r.row("header", excerpt([]byte(h.Key))+": "+excerpt(h.Value))
	}
	if len(headers) > shownHeaders {
		r.row("header", fmt.Sprintf("(%d more)", len(headers)-shownHeaders))
	}
	return r
}

// excerpt returns the beginning of a key or a value, with escapes for the bytes that are not visible text.
func excerpt(content []byte) string {
	switch {
	case content == nil:
		return "(null)"
	case len(content) == 0:
		return "(empty)"
	case len(content) <= shownBytes:
		return printable.Line(string(content))
	}

	cut := shownBytes
	for cut > shownBytes-utf8.UTFMax && !utf8.RuneStart(content[cut]) {
		cut--
	}
	return fmt.Sprintf("%s… (%s)", printable.Line(string(content[:cut])), counted(len(content), "byte"))
}
