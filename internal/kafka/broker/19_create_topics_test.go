package broker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/cluster/metadata/metadatatest"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

func TestAdminRangesAreThoseOfTheProtocol(t *testing.T) {
	for key, want := range map[int16][2]int16{19: {2, 7}, 20: {1, 6}, 21: {0, 2}, 32: {1, 4}, 33: {0, 2}, 37: {0, 3}, 44: {0, 1}, 60: {0, 2}, 75: {0, 0}} {
		a := apis[key]
		if a == nil || a.min != want[0] || a.max != want[1] || a.advertiseFromZero {
			t.Errorf("key %d: %+v, want %v", key, a, want)
		}
	}
}

func createTopic(name string, parts int32, rf int16, configs ...string) kmsg.CreateTopicsRequestTopic {
	t := kmsg.NewCreateTopicsRequestTopic()
	t.Topic, t.NumPartitions, t.ReplicationFactor = name, parts, rf
	for i := 0; i+1 < len(configs); i += 2 {
		t.Configs = append(t.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: configs[i], Value: &configs[i+1]})
	}
	return t
}

func TestCreateTopics(t *testing.T) {
	everyVersion(t, 19, func(t *testing.T, v int16) {
		c := newAdminCluster()
		c.edit(func(img *metadata.Image) { c.addTopic(img, "there", 1, 1) })
		req := kmsg.NewPtrCreateTopicsRequest()
		req.TimeoutMillis = 3_600_000
		req.Topics = append(req.Topics, createTopic("a", -1, -1, "retention.ms", "5"), createTopic("there", 1, 1), createTopic("b", 4, 2))
		resp := callAdmin[*kmsg.CreateTopicsResponse](t, c.broker(t), v, req)
		if len(resp.Topics) != 3 {
			t.Fatalf("%d topics answered", len(resp.Topics))
		}
		a, there := resp.Topics[0], resp.Topics[1]
		if a.ErrorCode != 0 || a.ErrorMessage != nil || there.ErrorCode != 36 || there.ErrorMessage == nil || resp.Topics[2].ErrorCode != 0 {
			t.Errorf("codes %d %d %d, want 0 36 0", a.ErrorCode, there.ErrorCode, resp.Topics[2].ErrorCode)
		}
		if len(c.creates) != 1 || len(c.creates[0]) != 3 || c.creates[0][0].Partitions != -1 || c.creates[0][0].ReplicationFactor != -1 {
			t.Errorf("the controller was asked %+v", c.creates)
		}
		if v >= 5 {
			if a.NumPartitions != 1 || a.ReplicationFactor != 3 || there.NumPartitions != -1 ||
				there.ReplicationFactor != -1 || there.Configs == nil || len(there.Configs) > 0 {
				t.Errorf("v5 describes %d/%d, on error %d/%d %v", a.NumPartitions, a.ReplicationFactor, there.NumPartitions, there.ReplicationFactor, there.Configs)
			}
			i := slices.IndexFunc(a.Configs, func(c kmsg.CreateTopicsResponseTopicConfig) bool { return c.Name == "retention.ms" })
			if i < 0 || *a.Configs[i].Value != "5" || a.Configs[i].Source != 1 || len(a.Configs) < len(config.Topics.Defs())-unlistedConfigs {
				t.Errorf("v5 lists %d configs, retention.ms at %d", len(a.Configs), i)
			}
		}
		if v >= 7 && a.TopicID != c.Image().Topics.At("a").ID {
			t.Errorf("topic id %v", a.TopicID)
		}
	})
}

func TestCreateTopicsBadInput(t *testing.T) {
	assign := func(t kmsg.CreateTopicsRequestTopic, parts ...[]int32) kmsg.CreateTopicsRequestTopic {
		for _, p := range parts {
			t.ReplicaAssignment = append(t.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: p[0], Replicas: p[1:]})
		}
		return t
	}
	null := createTopic("t", 1, 1)
	null.Configs = append(null.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: "retention.ms"})
	for name, c := range map[string]struct {
		topic kmsg.CreateTopicsRequestTopic
		code  int16
	}{
		"metadata topic":            {createTopic(metadata.MetadataTopic, 1, 1), 42},
		"no partitions":             {createTopic("t", 0, 1), 37},
		"negative partitions":       {createTopic("t", -2, 1), 37},
		"no replicas":               {createTopic("t", 1, 0), 38},
		"negative replicas":         {createTopic("t", 1, -2), 38},
		"assignment and count":      {assign(createTopic("t", 1, -1), []int32{0, 1}), 42},
		"assignment and replicas":   {assign(createTopic("t", -1, 1), []int32{0, 1}), 42},
		"assignment with a hole":    {assign(createTopic("t", -1, -1), []int32{0, 1}, []int32{2, 1}), 39},
		"assignment twice":          {assign(createTopic("t", -1, -1), []int32{0, 1}, []int32{0, 2}), 39},
		"assignment to nobody":      {assign(createTopic("t", -1, -1), []int32{0}), 39},
		"negative partition":        {assign(createTopic("t", -1, -1), []int32{-1, 1}), 39},
		"unknown config":            {createTopic("t", 1, 1, "no.such", "1"), 40},
		"bad value":                 {createTopic("t", 1, 1, "retention.ms", "soon"), 40},
		"bad policy":                {createTopic("t", 1, 1, "cleanup.policy", "compact,squeeze"), 40},
		"null value":                {null, 40},
		"compact":                   {createTopic("t", 1, 1, "cleanup.policy", "compact"), 0},
		"sound":                     {createTopic("t", 1, 1, "flush.messages", "1"), 0},
		"sound, assignment swapped": {assign(createTopic("t", -1, -1), []int32{1, 2}, []int32{0, 1}), 0},
	} {
		for _, v := range []int16{2, 7} {
			cl := newAdminCluster()
			req := kmsg.NewPtrCreateTopicsRequest()
			req.Topics = append(req.Topics, c.topic)
			resp := callAdmin[*kmsg.CreateTopicsResponse](t, cl.broker(t), v, req)
			got := resp.Topics[0]
			if got.ErrorCode != c.code || (got.ErrorMessage == nil) != (c.code == 0) {
				t.Errorf("%s v%d: code %d, message %v, want %d", name, v, got.ErrorCode, got.ErrorMessage, c.code)
			}
			if byController := c.topic.Configs != nil && name != "null value"; (len(cl.creates) == 0) != (c.code != 0 && !byController) {
				t.Errorf("%s: the controller was asked %v", name, cl.creates)
			}
			if name == "sound, assignment swapped" && !slices.EqualFunc(cl.creates[0][0].Assignments, [][]int32{{1}, {2}}, slices.Equal) {
				t.Errorf("assignments %v are not by partition", cl.creates[0][0].Assignments)
			}
		}
	}
}

func TestCreateTopicsDuplicatesAndNothing(t *testing.T) {
	c := newAdminCluster()
	b := c.broker(t)
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = append(req.Topics, createTopic("d", 1, 1), createTopic("ok", 1, 1), createTopic("d", 1, 1), createTopic("d", 2, 1))
	resp := callAdmin[*kmsg.CreateTopicsResponse](t, b, 7, req)
	if len(resp.Topics) != 2 || resp.Topics[0].ErrorCode != 42 || resp.Topics[1].ErrorCode != 0 || c.Image().Topics.At("d") != nil {
		t.Errorf("duplicates: %+v", resp.Topics)
	}
	resp = callAdmin[*kmsg.CreateTopicsResponse](t, b, 7, kmsg.NewPtrCreateTopicsRequest())
	if len(resp.Topics) != 0 || len(c.creates) != 1 {
		t.Errorf("an empty request: %+v", resp)
	}
}

func TestCreateTopicsValidateOnly(t *testing.T) {
	c := newAdminCluster()
	c.lead = false
	req := kmsg.NewPtrCreateTopicsRequest()
	req.TimeoutMillis, req.ValidateOnly = 3_600_000, true
	req.Topics = append(req.Topics, createTopic("a", 2, 2))
	resp := callAdmin[*kmsg.CreateTopicsResponse](t, c.broker(t), 5, req)
	if resp.Topics[0].ErrorCode != 0 || resp.Topics[0].NumPartitions != 2 || !c.validate[0] || c.Image().Topics.At("a") != nil {
		t.Errorf("%+v, asked with %v", resp.Topics[0], c.validate)
	}
}

func TestCreateTopicsControllerErrors(t *testing.T) {
	for err, code := range map[error]int16{
		multiraft.ErrUnknownOutcome:               7,
		context.DeadlineExceeded:                  7,
		controller.ErrNoLeader:                    7,
		controller.ErrInvalidTopic:                17,
		controller.ErrInvalidReplicationFactor:    38,
		controller.ErrPolicy:                      44,
		errors.New("something nobody thought of"): -1,
	} {
		c := newAdminCluster()
		c.fail = fmt.Errorf("wrapped: %w", err)
		req := kmsg.NewPtrCreateTopicsRequest()
		req.TimeoutMillis = 3_600_000
		req.Topics = append(req.Topics, createTopic("a", 1, 1))
		if got := callAdmin[*kmsg.CreateTopicsResponse](t, c.broker(t), 7, req).Topics[0]; got.ErrorCode != code || got.ErrorMessage == nil {
			t.Errorf("%v: code %d, want %d", err, got.ErrorCode, code)
		}
	}
	c := newAdminCluster()
	c.short = true
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = append(req.Topics, createTopic("a", 1, 1))
	if got := callAdmin[*kmsg.CreateTopicsResponse](t, c.broker(t), 7, req).Topics[0]; got.ErrorCode != -1 {
		t.Errorf("a missing result is answered with %d", got.ErrorCode)
	}
}

// created runs CreateTopics, and returns a channel that is closed with the answer.
func created(t *testing.T, c *adminCluster, timeout int32) <-chan struct{} {
	done := make(chan struct{})
	b := c.broker(t)
	go func() {
		defer close(done)
		req := kmsg.NewPtrCreateTopicsRequest()
		req.TimeoutMillis = timeout
		req.Topics = append(req.Topics, createTopic("a", 2, 3))
		if got := callAdmin[*kmsg.CreateTopicsResponse](t, b, 7, req).Topics[0]; got.ErrorCode != 0 {
			t.Errorf("code %d", got.ErrorCode)
		}
	}()
	return done
}

// exists waits until the topic exists.
func exists(t *testing.T, c *adminCluster) *metadata.Topic {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := c.Await(ctx, func() bool { return c.Image().Topics.At("a") != nil }); err != nil {
		t.Fatal(err)
	}
	return c.Image().Topics.At("a")
}

func waitsFor(t *testing.T, done <-chan struct{}, what string, then func()) {
	t.Helper()
	select {
	case <-done:
		t.Fatalf("answered without %s", what)
	case <-time.After(30 * time.Millisecond): // this proves little, but without the wait the answer comes within microseconds
	}
	then()
	select {
	case <-done:
	case <-time.After(time.Minute):
		t.Fatalf("not answered with %s", what)
	}
}

func TestCreateTopicsAnswersWhenLeadersExist(t *testing.T) {
	c := newAdminCluster()
	c.lead = false
	done := created(t, c, 3_600_000)
	topic := exists(t, c)
	c.edit(func(*metadata.Image) { c.leaders[topic.Partitions[0].Group] = 1 })
	waitsFor(t, done, "a leader of partition 1", func() {
		c.edit(func(*metadata.Image) { c.leaders[topic.Partitions[1].Group] = 2 })
	})
}

func TestCreateTopicsAnswersWhenEveryLiveNodeKnows(t *testing.T) {
	c := newAdminCluster()
	c.indexes[3] = 2 // it has not reached the index of the change
	done := created(t, c, 3_600_000)
	exists(t, c)
	waitsFor(t, done, "node 3's image", func() { c.edit(func(*metadata.Image) { delete(c.indexes, 3) }) })

	c = newAdminCluster()
	c.indexes[3], c.dead[3] = 2, true // dead nodes are not waited for
	select {
	case <-created(t, c, 3_600_000):
	case <-time.After(time.Minute):
		t.Error("waited for a dead node")
	}
}

func TestCreateTopicsWaitIsBoundedByTheTimeout(t *testing.T) {
	for _, timeout := range []int32{100, 0, -1} {
		c := newAdminCluster()
		c.lead = false
		begin := time.Now()
		select {
		case <-created(t, c, timeout): // without an error, because the topic exists
		case <-time.After(time.Minute):
			t.Fatalf("timeout %d: not answered", timeout)
		}
		if timeout > 0 && time.Since(begin) < 50*time.Millisecond {
			t.Errorf("timeout %d: did not wait at all", timeout)
		}
	}
}

func TestCreateTopicsDeletedMeanwhileIsNotWaitedFor(t *testing.T) {
	c := newAdminCluster()
	c.lead = false
	done := created(t, c, 3_600_000)
	exists(t, c)
	waitsFor(t, done, "a deletion", func() { c.edit(func(img *metadata.Image) { metadatatest.Delete(img, "a") }) })
}
