package change

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
)

// SeekGroup moves the offsets of a group, to To, by By, or to Offsets. It creates a group that does not exist.
type SeekGroup struct {
	Group string
	// Share makes a new group a share group.
	Share bool
	// Topics and Partitions limit the change. Without topics it covers those in which the group has offsets.
	Topics     []string
	Partitions []int32

	To      string // a position
	By      int64
	Offsets map[string]map[int32]int64 // by topic and partition
}

// ParseSeekGroup parses a move to a position. The topic and the partition may be empty.
func ParseSeekGroup(group, topic, partition, to string) (SeekGroup, error) {
	s := SeekGroup{Group: group, To: strings.TrimSpace(to)}
	if topic != "" {
		s.Topics = []string{topic}
	}
	if partition = strings.TrimSpace(partition); partition == "" {
		return s, nil
	}

	n, err := strconv.ParseUint(partition, 10, 31)
	if err != nil {
		return s, fmt.Errorf("%q is not the number of a partition", partition)
	}
	s.Partitions = []int32{int32(n)}
	return s, nil
}

// ParseTopicOffsets parses a list of offsets for each topic, such as orders:0@150,1@30.
func ParseTopicOffsets(lists []string) (map[string]map[int32]int64, error) {
	all := map[string]map[int32]int64{}
	for _, text := range lists {
		topic, list, _ := strings.Cut(text, ":")
		offsets, err := parseOffsets(list)
		if err != nil || all[topic] != nil {
			return nil, fmt.Errorf("%q must name a topic once, with its offsets, such as orders:0@150,1@30", text)
		}
		all[topic] = offsets
	}
	return all, nil
}

// Plan implements Change.
func (s SeekGroup) Plan(ctx context.Context, c *client.Cluster) (*Plan, error) {
	g, err := c.Seeker(ctx, s.Group, s.Share)
	if err != nil {
		return nil, err
	}
	seeks, err := s.seeks(ctx, c, g)
	if err != nil {
		return nil, err
	}

	p := &Plan{Final: true}
	p.Head = []string{"Topic", "Partition#", "From#", "To#"}
	p.Data = seeks
	exact := SeekGroup{Group: s.Group, Share: g.Shared, Offsets: map[string]map[int32]int64{}}
	for _, seek := range seeks {
		p.row(seek.Topic, seek.Partition, client.Number(seek.From), seek.To)
		if exact.Offsets[seek.Topic] == nil {
			exact.Offsets[seek.Topic] = map[int32]int64{}
		}
		exact.Offsets[seek.Topic][seek.Partition] = seek.To
	}
	p.Exact = exact
	p.Command = exact.command()

	done := p.Report
	done.say("%d offsets of group %s moved", len(seeks), s.Group)
	p.execute = func(ctx context.Context) (Report, error) {
		if err := c.Seek(ctx, g, seeks); err != nil {
			return Report{}, err
		}
		return done, nil
	}
	p.measure = func(ctx context.Context) { exact.measure(ctx, c, p, seeks) }
	return p, nil
}

// seeks returns the offsets to commit.
func (s SeekGroup) seeks(ctx context.Context, c *client.Cluster, g client.Seeker) ([]client.Seek, error) {
	if s.Offsets == nil {
		if s.To == "" && s.By == 0 {
			return nil, errors.New("this moves nothing: give a position, such as start, end, an offset or a time")
		}
		return c.PlanSeek(ctx, g, s.Topics, s.Partitions, s.To, s.By)
	}

	given := kadm.Offsets{}
	for topic, offsets := range s.Offsets {
		for partition, at := range offsets {
			given.AddOffset(topic, partition, at, -1)
		}
	}
	return c.PlanSeekTo(ctx, g, s.Topics, s.Partitions, given)
}

// command returns the arguments for a change with Offsets.
func (s SeekGroup) command() []string {
	var flags []string
	for _, topic := range slices.Sorted(maps.Keys(s.Offsets)) {
		flags = append(flags, "--to-offsets", topic+":"+formatOffsets(s.Offsets[topic]))
	}
	if s.Share {
		flags = append(flags, "--share")
	}
	return commandOn("group seek", []string{s.Group}, flags...)
}

// measure completes the plan of a change with Offsets.
func (s SeekGroup) measure(ctx context.Context, c *client.Cluster, p *Plan, seeks []client.Seek) {
	var moved, again, skipped int64
	for _, seek := range seeks {
		if seek.From != seek.To {
			moved++
		}
		if seek.From >= 0 {
			again += max(seek.From-seek.To, 0)
			skipped += max(seek.To-max(seek.From, seek.Start), 0)
		}
	}
	p.Idle = moved == 0
	p.say("Group %s will move %s.", s.Group, counted(moved, "offset"))
	if again > 0 {
		p.say("It reads up to %s again.", counted(again, "record"))
	}
	if skipped > 0 {
		p.Losses = append(p.Losses, fmt.Sprintf("The group skips up to %s.", counted(skipped, "record")))
	}

	ids := map[string]string{} // A topic may be created again.
	needs := []client.Need{client.OnGroup(auth.Read, s.Group)}
	for _, name := range slices.Sorted(maps.Keys(s.Offsets)) {
		topic, _ := c.Topic(ctx, name) // Its offsets have just been found.
		ids[name] = topic.ID
		needs = append(needs, client.OnTopic(auth.Read, name))
	}
	p.Basis = []any{seeks, ids}

	p.block(c.Require(ctx, needs...))
	if g := describeGroup(ctx, c, s.Group); len(g.Members) > 0 {
		p.block(errMembers(kerr.NonEmptyGroup, g))
	}
}
