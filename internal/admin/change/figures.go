package change

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/admin/dataloss"
)

// worded returns an amount for a sentence, such as "150 records (about 12 KiB)".
func worded(a client.Amount) string {
	var text string
	switch {
	case a.Records < 0:
		return "an unknown number of records"
	case a.Exact:
		text = counted(a.Records, "record")
	default:
		text = "up to " + counted(a.Records, "record")
	}

	if a.Records > 0 && a.Bytes > 0 {
		text += " (about " + client.Size(a.Bytes) + ")"
	}
	return text
}

// Explainer puts the losses of config changes into figures.
type Explainer struct {
	scales *client.Scales
}

// NewExplainer looks up the topics of all losses at once.
func NewExplainer(ctx context.Context, c *client.Cluster, losses []dataloss.Loss) Explainer {
	topics := map[string]dataloss.Retention{}
	for _, loss := range losses {
		maps.Copy(topics, loss.Retentions)
	}
	delete(topics, dataloss.HiddenTopics)
	return Explainer{c.Scales(ctx, slices.Collect(maps.Keys(topics)))}
}

// mostExplained is how many topics of one loss get figures of their own.
const mostExplained = 5

// Explain returns the reason of a loss, with the records that it costs today.
func (e Explainer) Explain(ctx context.Context, loss dataloss.Loss) string {
	topics := slices.Sorted(maps.Keys(loss.Retentions))
	topics = slices.DeleteFunc(topics, func(topic string) bool { return topic == dataloss.HiddenTopics })
	if len(topics) == 0 {
		return loss.Why
	}

	// Topics that lose records today come first.
	var losing, others []string
	var rest client.Amount
	for _, topic := range topics {
		amount, sentence := e.ofTopic(ctx, topic, loss.Retentions[topic])
		switch {
		case amount.Records == 0:
			others = append(others, sentence)
		case len(losing) < mostExplained:
			losing = append(losing, sentence)
		case amount.Records < 0 || rest.Records < 0:
			rest.Records = -1
		default:
			rest.Records += amount.Records
			rest.Bytes += max(amount.Bytes, 0)
		}
	}

	if rest.Records != 0 {
		losing = append(losing, "other topics can lose "+worded(rest))
	}
	switch {
	case len(others) == 1:
		losing = append(losing, others[0])
	case len(others) > 1:
		losing = append(losing, counted(len(others), "topic")+" lose no record yet")
	}
	return loss.Why + "; " + strings.Join(losing, "; ")
}

// ofTopic returns what a new retention deletes in a topic, also as a sentence.
func (e Explainer) ofTopic(ctx context.Context, topic string, r dataloss.Retention) (client.Amount, string) {
	var cut client.Cut
	amount := client.Amount{Records: -1}
	if !r.Unpredictable {
		cut = e.scales.Cut(ctx, topic, r.Age, r.Bytes)
		amount = e.scales.Before(ctx, topic, func(p client.Partition) int64 { return cut.Offsets[p.Partition] })
	}
	if amount.Records < 0 {
		all := e.scales.All(ctx, topic)
		return all, fmt.Sprintf("that puts %s of %s at risk", worded(all), topic)
	}

	figure := worded(amount)
	if cut.Estimated && amount.Records > 0 {
		amount.Exact = true
		figure = "about " + worded(amount)
	}
	sentence := fmt.Sprintf("%s can lose %s now", topic, figure)
	if amount.Records == 0 {
		sentence = topic + " loses no record yet"
	}

	switch {
	case cut.Empties && amount.Records > 0:
		sentence += ", and no record stays"
	case !cut.Oldest.IsZero():
		sentence += ", and the oldest that stays is from " + cut.Oldest.Format(time.RFC3339)
	}
	return amount, sentence
}
