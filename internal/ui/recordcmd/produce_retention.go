package recordcmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/config"
)

// retention says for how long a topic keeps a record after the time that it carries.
type retention struct {
	age   time.Duration // negative without a limit
	known bool          // Otherwise age is Kafka's default.
}

// retentionOf returns the retention that a topic's configs give. They are empty if they can't be read.
func retentionOf(configs map[string]string) retention {
	ms, err := strconv.ParseInt(configs["retention.ms"], 10, 64)
	if err != nil {
		return retention{age: config.Layers{}.Topic(nil).Duration("retention.ms")}
	}

	deletes := slices.Contains(config.SplitList(configs["cleanup.policy"]), "delete")
	if ms < 0 || !deletes || configs["message.timestamp.type"] == "LogAppendTime" {
		return retention{age: -1, known: true}
	}
	return retention{age: config.Milliseconds(ms), known: true}
}

// checkAge refuses a record that retention would delete at once.
func (w *writer) checkAge(ctx context.Context, r *kgo.Record) error {
	if r.Timestamp.IsZero() || w.p.loseData || w.p.preview {
		return nil
	}
	if w.takes.absent && w.created == nil {
		w.created = new(w.createTopic(ctx))
	}

	keeps := *cmp.Or(w.created, &w.takes.retention)
	if keeps.age < 0 || time.Since(r.Timestamp) <= keeps.age {
		return nil
	}

	date := r.Timestamp.Format(time.DateTime)
	if !keeps.known {
		return fmt.Errorf("record %d is from %s, and may be deleted at once: the retention of %s can't be read\n"+
			"To write it anyway, give --allow-data-loss", w.sent, date, w.p.topic)
	}
	return fmt.Errorf("record %d is from %s, so the retention of %s would delete it at once\n"+
		"To keep it, first run: chronik topic alter %[3]s --set retention.ms=-1. Or give --allow-data-loss",
		w.sent, date, w.p.topic)
}

// createTopic has the missing topic created, as the first record would, and returns its retention. That depends on the
// cluster's defaults and policies. The first record reports why a topic can't be created.
func (w *writer) createTopic(ctx context.Context) retention {
	ctx, cancel := context.WithTimeout(ctx, w.s.ResponseTimeout)
	defer cancel()

	request := kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &w.p.topic}}, AllowAutoTopicCreation: true}
	_, _ = request.RequestWith(ctx, w.s.Client)

	owner := client.Owner{Kind: kmsg.ConfigResourceTypeTopic, Name: w.p.topic, Table: config.Topics}
	all, _ := w.s.Configs(ctx, owner, nil, true)
	configs := map[string]string{}
	for _, c := range all {
		if c.Value != nil {
			configs[c.Name] = *c.Value
		}
	}
	return retentionOf(configs)
}
