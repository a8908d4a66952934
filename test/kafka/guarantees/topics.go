package guarantees

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/testutil/numbered"
)

// check is a topic with its clients, from its creation to its deletion. Another topic may have had
// the name before.
type check struct {
	t          *testing.T
	topic      string
	id         kadm.TopicID
	life       string // distinguishes topics with the same name
	partitions int32
	ledger     numbered.Ledger

	stop, written, deleted chan struct{} // closed when writers are to stop, when they have, and when the topic is about to be deleted
	cancel                 context.CancelFunc
	writers, readers       sync.WaitGroup
	// unsettled is the number of writers that have not ended a round yet. A client that has never
	// written to the topic may not know its id, and then writes to the next topic of the same name.
	unsettled atomic.Int32
}

// create creates a topic, and waits until all brokers know it. deleted are the topics that had the
// name before.
func create(ctx context.Context, t *testing.T, cl *kgo.Client, topic, life string, deleted ...kadm.TopicID) (*check, error) {
	c := &check{t: t, topic: topic, life: life, partitions: 4, stop: make(chan struct{}), written: make(chan struct{}), deleted: make(chan struct{})}
	for {
		made, err := kadm.NewClient(cl).CreateTopic(ctx, c.partitions, 3, nil, topic)
		c.id = made.ID
		if errors.Is(err, kerr.TopicAlreadyExists) {
			// Kafka answers so too if an earlier attempt has created the topic and its answer was
			// lost. The topic then has a new id.
			if c.id, err = newID(ctx, cl, topic, deleted); err != nil {
				return nil, fmt.Errorf("creating %s, which exists: %w", topic, err)
			}
		}
		if err == nil {
			return c, awaitTopic(ctx, cl, topic, c.id)
		}
		if e := pause(ctx); e != nil {
			return nil, fmt.Errorf("creating %s: %w", topic, err)
		}
	}
}

// newID waits until a broker knows a topic that is none of the deleted ones, and returns the
// topic's id.
func newID(ctx context.Context, cl *kgo.Client, topic string, deleted []kadm.TopicID) (kadm.TopicID, error) {
	for {
		known, err := kadm.NewClient(cl).ListTopics(ctx, topic)
		id := known[topic].ID
		if err == nil && id != (kadm.TopicID{}) && !slices.Contains(deleted, id) {
			return id, nil
		}
		if e := pause(ctx); e != nil {
			return id, fmt.Errorf("brokers know only the deleted topic, if any: id %v, %w", id, errors.Join(err, e))
		}
	}
}

// awaitTopic waits until each broker knows the leaders of a topic.
func awaitTopic(ctx context.Context, cl *kgo.Client, topic string, id kadm.TopicID) error {
	brokers, err := kadm.NewClient(cl).ListBrokers(ctx)
	if err != nil {
		return err
	}
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &topic})
	for _, b := range brokers.NodeIDs() {
		for {
			resp, err := cl.Broker(int(b)).RetriableRequest(ctx, req)
			if err == nil && leads(&resp.(*kmsg.MetadataResponse).Topics[0], id) {
				break
			}
			if e := pause(ctx); e != nil {
				return fmt.Errorf("broker %d does not know the new topic %s: %w", b, topic, e)
			}
		}
	}
	return nil
}

func leads(t *kmsg.MetadataResponseTopic, id kadm.TopicID) bool {
	for _, p := range t.Partitions {
		if p.ErrorCode != 0 {
			return false
		}
	}
	return t.ErrorCode == 0 && t.TopicID == id
}

// pause waits a moment before something is tried again.
func pause(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(50 * time.Millisecond):
		return nil
	}
}

func (c *check) isDeleted() bool {
	select {
	case <-c.deleted:
		return true
	default:
		return false
	}
}

// start starts clients, which end when ctx does.
func (c *check) start(ctx context.Context, writers []writer, readers []reader) {
	ctx, c.cancel = context.WithCancel(ctx)
	c.unsettled.Store(int32(len(writers)))
	for _, w := range writers {
		c.writers.Go(func() {
			if err := c.write(ctx, w, c.stop); err != nil {
				c.t.Error(err)
			}
		})
	}
	for _, rd := range readers {
		c.readers.Go(func() {
			got, err := c.read(ctx, rd, c.written)
			if err != nil {
				c.t.Error(err)
			}
			for _, broken := range c.ledger.Violations(got, c.isDeleted()) {
				c.t.Error(broken)
			}
		})
	}
}

// finish ends the writers, and waits until readers have come to the end.
func (c *check) finish() {
	close(c.stop)
	c.writers.Wait()
	close(c.written)
	c.readers.Wait()
	c.cancel()
}

// abandon ends the clients of a topic that was deleted.
func (c *check) abandon() {
	c.cancel()
	c.writers.Wait()
	c.readers.Wait()
}

// delete deletes the topic. Its clients go on, and may end from now on. The request names the
// topic's id, so that a delayed one does not delete the next topic.
func (c *check) delete(ctx context.Context, cl *kgo.Client) error {
	close(c.deleted)
	req := kmsg.NewPtrDeleteTopicsRequest()
	req.TimeoutMillis = 15_000
	req.Topics = append(req.Topics, kmsg.DeleteTopicsRequestTopic{TopicID: c.id})
	for {
		resp, err := req.RequestWith(ctx, cl)
		if err == nil {
			err = kerr.ErrorForCode(resp.Topics[0].ErrorCode)
		}
		if err == nil || errors.Is(err, kerr.UnknownTopicID) { // an earlier attempt may have deleted it
			return nil
		}
		if e := pause(ctx); e != nil {
			return fmt.Errorf("deleting %s: %w", c.topic, err)
		}
	}
}

// perLife is how many records must be acknowledged before a topic is deleted.
const perLife = 2000

// recreate creates and deletes topics of the same name until stop is closed. A topic's clients go
// on while clients of the next topic start. The clients of the last topic read everything. recreate
// returns the number of topics.
func recreate(
	ctx context.Context, t *testing.T, cl *kgo.Client, topic string, clients func() ([]writer, []reader),
	stop <-chan struct{},
) (lives int, err error) {
	var before *check
	var deleted []kadm.TopicID
	for {
		lives++
		c, err := create(ctx, t, cl, topic, fmt.Sprint("life ", lives), deleted...)
		if err != nil {
			return lives, err
		}
		writers, readers := clients()
		c.start(ctx, writers, readers)
		for c.ledger.Count()[numbered.Acknowledged] < perLife || c.unsettled.Load() > 0 {
			if err := pause(ctx); err != nil {
				c.abandon()
				return lives, fmt.Errorf("%s, %s: writing: %w", topic, c.life, err)
			}
		}
		if before != nil {
			before.abandon()
		}
		select {
		case <-stop:
			if before != nil { // a slow machine may need all the time for the first one
				c.finish()
				return lives, nil
			}
		default:
		}
		if err := c.delete(ctx, cl); err != nil {
			return lives, err
		}
		before, deleted = c, append(deleted, c.id)
	}
}
