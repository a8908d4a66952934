package change

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/admin/dataloss"
	"github.com/chronik-go/chronik/internal/auth"
)

// DeleteTopics deletes topics with all their records.
type DeleteTopics struct {
	Topics []string
}

// deletedTopic is a topic that would be deleted. A negative number is unknown.
type deletedTopic struct {
	Name       string `json:"name"`
	Partitions int    `json:"partitions"`
	// Records is an upper limit, unless Exact is set.
	Records int64 `json:"records"`
	Exact   bool  `json:"exact"`
	// Bytes is the size of one replica of each partition.
	Bytes  int64    `json:"bytes"`
	Groups []string `json:"groups"`
}

// Plan implements Change.
func (d DeleteTopics) Plan(ctx context.Context, c *client.Cluster) (*Plan, error) {
	names := slices.Compact(slices.Sorted(slices.Values(d.Topics)))
	refusals, err := c.DeletionRefusals(ctx, names, false)
	if err != nil {
		return nil, err
	}

	p := &Plan{Final: true, Command: append([]string{"topic", "delete"}, names...)}
	var topics []client.Topic
	for _, name := range names {
		if refusals[name] != nil {
			p.refuse(Refusal{name, client.Needing(refusals[name], client.OnTopic(auth.Delete, name))})
			continue
		}

		topic, err := c.Topic(ctx, name)
		if err != nil {
			p.refuse(err)
			continue
		}
		topics = append(topics, topic)
	}
	if len(topics) == 0 {
		return p, nil
	}

	p.Basis = identities(topics)
	p.measure = func(ctx context.Context) { measureDeletion(ctx, c, p, topics) }
	p.execute = func(ctx context.Context) (done Report, refused error) {
		failures, err := c.DeleteTopics(ctx, topics)
		if err != nil {
			return done, err
		}

		for _, t := range topics {
			if failures[t.Name] != nil {
				refused = errors.Join(refused, Refusal{t.Name, failures[t.Name]})
				continue
			}
			done.say("%s deleted", t.Name)
		}
		return done, refused
	}
	return p, nil
}

// identities returns what tells topics from later ones with their names, and from themselves after growth.
func identities(topics []client.Topic) []string {
	var all []string
	for _, t := range topics {
		all = append(all, fmt.Sprint(t.ID, " ", t.Partitions))
	}
	return all
}

func measureDeletion(ctx context.Context, c *client.Cluster, p *Plan, topics []client.Topic) {
	ctx, cancel := measuring(ctx, c)
	defer cancel()

	var names []string
	for _, t := range topics {
		names = append(names, t.Name)
	}
	scales := c.Scales(ctx, names)

	p.say("That deletes %s with all records, and can't be undone.", dataloss.Some(names))
	p.Head = []string{"Topic", "Partitions#", "Records#", "Bytes#"}
	rows := []deletedTopic{}
	var empty []string
	for _, t := range topics {
		all := scales.All(ctx, t.Name)
		row := deletedTopic{t.Name, t.Partitions, all.Records, all.Exact, all.Bytes, []string{}}
		loss := fmt.Sprintf("%s has %s", t.Name, worded(all))

		readers, err := c.Readers(ctx, t)
		var groups []string
		for _, r := range readers {
			row.Groups = append(row.Groups, r.Group)
			groups = append(groups, fmt.Sprintf("%s (lag %s)", r.Group, client.Number(r.Lag)))
		}
		switch {
		case err != nil:
			loss += ", and it is not known which groups read it"
		case len(groups) > 0:
			loss += ", and is read by " + counted(len(groups), "group") + ": " + dataloss.Some(groups)
		}

		if all.Records == 0 {
			empty = append(empty, t.Name)
		}
		rows = append(rows, row)
		p.row(t.Name, t.Partitions, client.Number(all.Records), client.Number(all.Bytes))
		p.Losses = append(p.Losses, loss)
	}
	p.Data = rows
	p.Basis = []any{p.Basis, empty} // Whoever was shown an empty topic must not delete records.
}
