package upgrade

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// idleGroups are consumer groups without members, and the offsets that they have committed.
type idleGroups struct {
	c         *cluster
	committed map[string]map[int32]kadm.Offset
}

const idleTopic = "plain" // the topic of these offsets

// idleGroupsOf returns the first n groups, with the offsets that commitOffsets commits.
func idleGroupsOf(c *cluster, n int) *idleGroups {
	g := &idleGroups{c: c, committed: map[string]map[int32]kadm.Offset{}}
	for i := range n {
		name := fmt.Sprintf("idle-%d", i)
		told := map[int32]kadm.Offset{}
		for part := range int32(3) {
			told[part] = kadm.Offset{
				Topic: idleTopic, Partition: part, At: int64(i) + int64(part), LeaderEpoch: int32(i%3) - 1,
				Metadata: fmt.Sprintf("%s's mark %d", name, part),
			}
		}
		g.committed[name] = told
	}
	return g
}

func commitOffsets(c *cluster, n int) *idleGroups {
	c.t.Helper()
	g := idleGroupsOf(c, n)
	for name, told := range g.committed {
		c.eventually("committing for "+name, func(ctx context.Context) error {
			return c.admin.CommitAllOffsets(ctx, name, kadm.Offsets{idleTopic: told})
		})
	}
	return g
}

// in returns the same offsets, as another cluster must have them.
func (g *idleGroups) in(c *cluster) *idleGroups { return &idleGroups{c: c, committed: g.committed} }

// check fetches all committed offsets and compares them.
func (g *idleGroups) check() {
	g.c.t.Helper()
	g.c.eventually("committed offsets", func(ctx context.Context) error {
		for _, name := range sorted(g.committed) {
			all, err := g.c.admin.FetchOffsets(ctx, name)
			if err != nil {
				return err
			}
			for part, want := range g.committed[name] {
				if got, ok := all.Lookup(idleTopic, part); !ok || got.Err != nil || got.At != want.At ||
					got.LeaderEpoch != want.LeaderEpoch || got.Metadata != want.Metadata {
					return fmt.Errorf("%s: group %s has %+v, committed was %+v", g.c.versions(), name, got, want)
				}
			}
		}
		return nil
	})
}

// member is a member of a consumer group that stays joined while the servers are replaced.
type member struct {
	name   string
	client *kgo.Client
	done   sync.WaitGroup
	log    clientLog

	mu       sync.Mutex
	next     map[int32]int64 // the next offset of each partition that it owns; -1 if that is not known yet
	consumed int
	told     []string // events that should not have happened
}

// clientLog keeps the last lines of a client's log.
type clientLog struct {
	mu    sync.Mutex
	lines []string
}

func (l *clientLog) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lines = append(l.lines[max(0, len(l.lines)-60):], time.Now().UTC().Format("15:04:05.000 ")+string(b))
	return len(b), nil
}

func (l *clientLog) tail() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Join(l.lines, "")
}

// members are the members of a classic and a consumer group, half of them static, that consume the
// same topic.
type members struct {
	c    *cluster
	list []*member
	ids  map[*member]string
}

func joinGroups(c *cluster, topic string, partitions int32) *members {
	c.t.Helper()
	m := &members{c: c, ids: map[*member]string{}}
	const groupSize = 4
	for _, group := range []struct {
		name string
		opts []kgo.Opt
	}{
		{"classic", []kgo.Opt{kgo.Balancers(kgo.CooperativeStickyBalancer()), kgo.SessionTimeout(time.Minute)}},
		{"consumer", []kgo.Opt{kgo.Balancers(kgo.StickyBalancer()), kgo.ServerSideBalancer()}},
	} {
		for i := range groupSize {
			name := fmt.Sprintf("%s-%d", group.name, i)
			opts := append([]kgo.Opt{kgo.SeedBrokers(c.Brokers()...), kgo.ConsumerGroup(group.name + "-members"), kgo.ConsumeTopics(topic), kgo.ClientID(name),
				kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.MetadataMinAge(50 * time.Millisecond), kgo.Dialer(c.patientDial),
				kgo.FetchMaxWait(500 * time.Millisecond), kgo.AutoCommitInterval(300 * time.Millisecond), kgo.RequestRetries(1000)}, group.opts...)
			if i%2 == 0 {
				opts = append(opts, kgo.InstanceID(name))
			}
			m.join(name, opts)
		}
	}
	most := (int(partitions) + groupSize - 1) / groupSize // a member that owns more is about to give some up
	m.c.eventually("every member owns its share", func(context.Context) error {
		owned := 0
		for i, one := range m.list {
			// A member that keeps its partitions learns the group's epoch with its next heartbeat.
			_, own := one.client.GroupMetadata()
			if _, first := m.list[i-i%groupSize].client.GroupMetadata(); own != first {
				return fmt.Errorf("%s is in generation %d, its group's first member in %d", one.name, own, first)
			}
			one.mu.Lock()
			n := len(one.next)
			one.mu.Unlock()
			if n == 0 || n > most {
				return fmt.Errorf("%s owns %d partitions, and no member keeps more than %d", one.name, n, most)
			}
			owned += n
		}
		if want := 2 * int(partitions); owned != want {
			return fmt.Errorf("%d partitions are owned, want %d", owned, want)
		}
		return nil
	})
	for _, one := range m.list {
		one.mu.Lock()
		one.told = nil // from here on no partition may be revoked
		one.mu.Unlock()
		m.ids[one] = one.identity()
	}
	return m
}

// patientDial connects to a server, and for up to two seconds to one that is just being started.
// franz-go ends the session of a classic member itself when the first server that it asks for the
// coordinator refuses the connection, and would thus lose partitions that no server has taken from
// it.
func (c *cluster) patientDial(ctx context.Context, network, addr string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	for {
		conn, err := new(net.Dialer).DialContext(ctx, network, addr)
		if !errors.Is(err, syscall.ECONNREFUSED) {
			return conn, err // a timeout once ctx has ended, after which the client asks another server
		}
		select {
		case <-c.t.Context().Done(): // the test is over, and its servers do not come back
			return nil, err
		case <-ctx.Done():
		case <-time.After(20 * time.Millisecond): // between two tries
		}
	}
}

func (m *members) join(name string, opts []kgo.Opt) {
	one := &member{name: name, next: map[int32]int64{}}
	gone := func(what string) func(context.Context, *kgo.Client, map[string][]int32) {
		return func(_ context.Context, _ *kgo.Client, tps map[string][]int32) {
			one.mu.Lock()
			defer one.mu.Unlock()
			for _, parts := range tps {
				for _, part := range parts {
					delete(one.next, part)
				}
				if len(parts) > 0 {
					one.told = append(one.told, fmt.Sprintf("%s: %v", what, parts))
				}
			}
		}
	}
	// The test's context ends before its cleanup. Otherwise each member would long try to leave the stopped cluster.
	cl, err := kgo.NewClient(append(opts, kgo.WithContext(m.c.t.Context()), kgo.WithLogger(kgo.BasicLogger(&one.log, kgo.LogLevelInfo, nil)),
		kgo.OnPartitionsRevoked(gone("revoked")), kgo.OnPartitionsLost(gone("lost")),
		kgo.OnPartitionsAssigned(func(_ context.Context, _ *kgo.Client, tps map[string][]int32) {
			one.mu.Lock()
			defer one.mu.Unlock()
			for _, parts := range tps {
				for _, part := range parts {
					one.next[part] = -1 // set by the first record
				}
			}
		}))...)
	if err != nil {
		m.c.t.Fatal(err)
	}
	one.client = cl
	m.list = append(m.list, one)
	one.done.Go(one.run)
	m.c.t.Cleanup(func() { cl.Close(); one.done.Wait() })
}

func (m *member) identity() string {
	id, generation := m.client.GroupMetadata()
	return fmt.Sprintf("%s in generation %d", id, generation)
}

func (m *member) run() {
	for {
		fetches := m.client.PollFetches(context.Background())
		if fetches.IsClientClosed() {
			return
		}
		m.mu.Lock()
		fetches.EachRecord(func(r *kgo.Record) {
			if due, ok := m.next[r.Partition]; ok {
				if due >= 0 && due != r.Offset {
					m.told = append(m.told, fmt.Sprintf("offset %d of partition %d, expected was %d", r.Offset, r.Partition, due))
				}
				m.next[r.Partition] = r.Offset + 1
			}
			m.consumed++
		})
		m.mu.Unlock()
	}
}

// check fails the test unless every member continues to consume with the same member id and
// generation, and has kept its partitions.
func (m *members) check() {
	m.c.t.Helper()
	before := map[*member]int{}
	for _, one := range m.list {
		one.mu.Lock()
		before[one] = one.consumed
		one.mu.Unlock()
	}
	m.c.eventually("every member consumes", func(context.Context) error {
		for _, one := range m.list {
			one.mu.Lock()
			n, told := one.consumed, one.told
			one.mu.Unlock()
			if len(told) > 0 {
				m.c.t.Fatalf("%s: %s reports %q; its client's log:\n%s", m.c.versions(), one.name, told, one.log.tail())
			}
			if n == before[one] {
				return fmt.Errorf("%s no longer consumes", one.name)
			}
		}
		return nil
	})
	for _, one := range m.list {
		if is := one.identity(); is != m.ids[one] {
			m.c.t.Fatalf("%s: %s was member %s, and is %s; its client's log:\n%s", m.c.versions(), one.name, m.ids[one], is, one.log.tail())
		}
	}
}

// configs are the configs that were set on topics, brokers, the whole cluster and groups.
type configs map[string]string

// setConfigs sets a config of each kind, besides those that topics were created with.
func setConfigs(c *cluster) {
	c.t.Helper()
	value := func(s string) *string { return &s }
	c.within("setting configs", func(ctx context.Context) error {
		for _, r := range []struct {
			kind        kmsg.ConfigResourceType
			name        string
			config, set string
		}{
			{kmsg.ConfigResourceTypeBroker, "", "log.cleaner.io.max.bytes.per.second", "50000000"},
			{kmsg.ConfigResourceTypeBroker, fmt.Sprint(c.Nodes[len(c.Nodes)/2].ID), "log.scrub.bytes.per.second", "4000000"},
			{kmsg.ConfigResourceTypeTopic, "plain", "max.message.bytes", "2000000"},
			{kmsg.ConfigResourceTypeGroupConfig, "consumer-members", "consumer.session.timeout.ms", "55000"},
		} {
			req := kmsg.NewPtrIncrementalAlterConfigsRequest()
			res := kmsg.NewIncrementalAlterConfigsRequestResource()
			res.ResourceType, res.ResourceName = r.kind, r.name
			set := kmsg.NewIncrementalAlterConfigsRequestResourceConfig()
			set.Name, set.Value = r.config, value(r.set)
			res.Configs = append(res.Configs, set)
			req.Resources = append(req.Resources, res)
			got, err := req.RequestWith(ctx, c.client)
			if err != nil {
				return err
			}
			for _, r := range got.Resources {
				if r.ErrorCode != 0 {
					return fmt.Errorf("%s: error %d %s", r.ResourceName, r.ErrorCode, deref(r.ErrorMessage))
				}
			}
		}
		return nil
	})
}

func deref(s *string) string {
	if s == nil {
		return "(null)"
	}
	return *s
}

// builtIn are the sources of configs that were not set at run time.
var builtIn = map[kmsg.ConfigSource]bool{kmsg.ConfigSourceDefaultConfig: true, kmsg.ConfigSourceStaticBrokerConfig: true}

// configs returns all configs that were set.
func (c *cluster) configs() configs {
	c.t.Helper()
	out := configs{}
	c.eventually("configs", func(ctx context.Context) error {
		topics, err := c.admin.ListTopicsWithInternal(ctx)
		if err != nil {
			return err
		}
		req := kmsg.NewPtrDescribeConfigsRequest()
		add := func(kind kmsg.ConfigResourceType, name string) {
			r := kmsg.NewDescribeConfigsRequestResource()
			r.ResourceType, r.ResourceName = kind, name
			req.Resources = append(req.Resources, r)
		}
		for _, t := range topics.Names() {
			if t != movingTopic { // each of its moves has another throttle
				add(kmsg.ConfigResourceTypeTopic, t)
			}
		}
		for _, n := range c.Nodes {
			add(kmsg.ConfigResourceTypeBroker, fmt.Sprint(n.ID))
		}
		add(kmsg.ConfigResourceTypeBroker, "")
		add(kmsg.ConfigResourceTypeGroupConfig, "consumer-members")
		got := configs{}
		var errs []error
		for _, shard := range c.client.RequestSharded(ctx, req) {
			if shard.Err != nil {
				errs = append(errs, shard.Err)
				continue
			}
			for _, r := range shard.Resp.(*kmsg.DescribeConfigsResponse).Resources {
				if r.ErrorCode != 0 {
					errs = append(errs, fmt.Errorf("%v %s: error %d %s", r.ResourceType, r.ResourceName, r.ErrorCode, deref(r.ErrorMessage)))
				}
				for _, v := range r.Configs {
					if !builtIn[v.Source] {
						got[fmt.Sprintf("%v %q %s", r.ResourceType, r.ResourceName, v.Name)] = fmt.Sprintf("%s (%v)", deref(v.Value), v.Source)
					}
				}
			}
		}
		out = got
		return errors.Join(errs...)
	})
	return out
}

// keep fails the test if one of the configs has changed or is missing.
func (before configs) keep(c *cluster) {
	c.t.Helper()
	now := c.configs()
	for _, name := range sorted(before) {
		if now[name] != before[name] {
			c.t.Fatalf("%s: the config %s was %s, and is %q", c.versions(), name, before[name], now[name])
		}
	}
	if len(before) < 10 {
		c.t.Fatalf("only %v are set: this checks nothing", maps.Clone(before))
	}
}
