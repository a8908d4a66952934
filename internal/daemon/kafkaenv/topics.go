package kafkaenv

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/config"
)

const (
	topicsVariable = "KAFKA_CREATE_TOPICS"
	// creationTime is how long topics wait for enough brokers, and attemptTime bounds one attempt to create them all.
	creationTime  = 10 * time.Minute
	attemptTime   = 30 * time.Second
	creationPause = time.Second
)

// topicEntry matches NAME:PARTITIONS:REPLICAS:CLEANUP_POLICY. Only the name is required.
var topicEntry = regexp.MustCompile(`^([\w.-]+)(?::(\d{0,9})(?::(\d{0,4})(?::([a-z,]*))?)?)?$`)

// readTopics reads KAFKA_CREATE_TOPICS. As in wurstmeister/kafka, where the variable comes from, each character of the
// separator ends an entry, and a bad entry does not stop the broker.
func (t *translation) readTopics() {
	separator := ","
	for _, entry := range t.Environ { // t.env lacks a value that is only white space.
		if value, ok := strings.CutPrefix(entry, topicsVariable+"_SEPARATOR="); ok {
			separator = cmp.Or(value, ",")
		}
	}
	for entry := range strings.FieldsFuncSeq(t.env[topicsVariable], func(r rune) bool { return strings.ContainsRune(separator, r) }) {
		if entry = strings.Trim(entry, " \t\r\n\"'"); entry == "" {
			continue
		}
		m := topicEntry.FindStringSubmatch(entry)
		if m == nil {
			t.warnings = append(t.warnings, fmt.Sprintf("%s: %q is skipped: write NAME:PARTITIONS:REPLICAS[:CLEANUP_POLICY]", topicsVariable, entry))
			continue
		}
		partitions, _ := strconv.Atoi(cmp.Or(m[2], "-1")) // The pattern admits only a few digits.
		replicas, _ := strconv.Atoi(cmp.Or(m[3], "-1"))
		topic := controller.NewTopic{Name: m[1], Partitions: int32(partitions), ReplicationFactor: int16(replicas)}
		if m[4] != "" {
			topic.Configs = map[string]string{"cleanup.policy": m[4]}
		}
		if caveat := config.ReplicationCaveat(topic.Name, replicas); caveat != "" {
			t.warnings = append(t.warnings, topicsVariable+": "+caveat)
		}
		t.topics = append(t.topics, topic)
	}
}

// Creator creates topics on a node that is ready.
type Creator func(context.Context, []controller.NewTopic) error

// CreateTopics creates the missing topics of KAFKA_CREATE_TOPICS, and logs its failures. It returns after one attempt, and
// retries in the background while other brokers may be starting. stop ends the retries and waits for them.
func (c *Container) CreateTopics(ctx context.Context, create Creator, log *slog.Logger) (stop func()) {
	ctx, cancel := context.WithTimeout(ctx, creationTime)
	pending, reason := create.attempt(ctx, c.topics, log)
	if len(pending) > 0 {
		log.Warn("topics of "+topicsVariable+" can't be created yet, and are retried", "for", creationTime, "error", reason)
	}
	var retries sync.WaitGroup
	retries.Go(func() {
		for len(pending) > 0 {
			select {
			case <-time.After(creationPause):
				pending, reason = create.attempt(ctx, pending, log)
			case <-ctx.Done():
				log.Error("topics of "+topicsVariable+" were not created", "error", reason)
				return
			}
		}
	})
	return func() {
		cancel()
		retries.Wait()
	}
}

// attempt returns the topics for which a later attempt may succeed, with their errors.
func (create Creator) attempt(ctx context.Context, topics []controller.NewTopic, log *slog.Logger) (pending []controller.NewTopic, reason error) {
	ctx, cancel := context.WithTimeout(ctx, attemptTime)
	defer cancel()
	for _, topic := range topics {
		switch err := create(ctx, []controller.NewTopic{topic}); {
		case err == nil, errors.Is(err, controller.ErrTopicExists):
		case errors.Is(err, controller.ErrInvalidTopic), errors.Is(err, controller.ErrInvalidPartitions), errors.Is(err, controller.ErrInvalidConfig):
			log.Error("a topic of "+topicsVariable+" is invalid", "error", err)
		default:
			pending = append(pending, topic)
			reason = errors.Join(reason, err)
		}
	}
	return pending, reason
}
