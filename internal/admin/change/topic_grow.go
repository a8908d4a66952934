package change

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
)

// GrowTopics adds partitions to topics.
type GrowTopics struct {
	Topics []string
	// Partitions is the new total of each topic.
	Partitions int
}

// ParseGrowTopics parses the new number of partitions.
func ParseGrowTopics(topics []string, partitions string) (GrowTopics, error) {
	total, err := parseCount(partitions, "partitions", 32)
	return GrowTopics{Topics: topics, Partitions: total}, err
}

// parseCount parses a positive number that fits into a signed integer with the given bits.
func parseCount(text, of string, bits int) (int, error) {
	n, err := strconv.ParseInt(strings.TrimSpace(text), 10, bits)
	if err != nil || n < 1 {
		return 0, fmt.Errorf("%q is not a number of %s in the range from 1 to %d", text, of, 1<<(bits-1)-1)
	}
	return int(n), nil
}

// growth is a topic that gets more partitions.
type growth struct {
	Name string `json:"name"`
	From int    `json:"from"`
	To   int    `json:"to"`
}

// Plan implements Change.
func (g GrowTopics) Plan(ctx context.Context, c *client.Cluster) (*Plan, error) {
	accepted, refused, err := g.send(ctx, c, true)
	if err != nil {
		return nil, err
	}

	p := &Plan{Final: true, Refused: refused}
	p.Command = slices.Concat([]string{"topic", "grow"}, g.Topics, []string{"--partitions", strconv.Itoa(g.Partitions)})
	p.Head = []string{"Topic", "Partitions#", "To#"}

	growths := []growth{}
	var basis []client.Topic
	for _, name := range accepted {
		topic, err := c.Topic(ctx, name)
		if err != nil {
			return nil, err
		}

		basis = append(basis, topic)
		growths = append(growths, growth{name, topic.Partitions, g.Partitions})
		p.row(name, topic.Partitions, g.Partitions)
		p.say("Topic %s will grow from %d to %d partitions. That can't be undone.", name, topic.Partitions, g.Partitions)
		p.Warnings = append(p.Warnings, c.OrderWarnings(ctx, name)...)
	}
	p.Data = growths
	p.Basis = basis
	if len(accepted) == 0 {
		return p, nil
	}

	p.say("Keys then map to other partitions, so the order of a key's records is not kept across the change.")
	p.execute = func(ctx context.Context) (done Report, _ error) {
		grown, refused, err := GrowTopics{accepted, g.Partitions}.send(ctx, c, false)
		for _, name := range grown {
			done.say("%s has %d partitions", name, g.Partitions)
		}
		return done, errors.Join(refused, err)
	}
	return p, nil
}

// send returns the topics that the cluster has accepted, and its reasons for refusing the others.
func (g GrowTopics) send(ctx context.Context, c *client.Cluster, dry bool) (accepted []string, refused, err error) {
	grow := c.Admin.UpdatePartitions
	if dry {
		grow = c.Admin.ValidateUpdatePartitions
	}
	results, err := grow(ctx, g.Partitions, g.Topics...)
	if err != nil {
		return nil, nil, err
	}

	for _, r := range results.Sorted() {
		if r.Err == nil {
			accepted = append(accepted, r.Topic)
			continue
		}
		refusal := client.Needing(client.Refusal(r.Err, r.ErrMessage), client.OnTopic(auth.Alter, r.Topic))
		refused = errors.Join(refused, Refusal{r.Topic, refusal})
	}
	return accepted, refused, nil
}
