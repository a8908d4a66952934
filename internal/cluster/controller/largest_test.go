package controller

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/quota"
	"github.com/chronik-go/chronik/internal/cluster/policy"
	"github.com/chronik-go/chronik/internal/config"
)

// mostItems returns as many items as a request may have. Each gets a topic's name with the prefix of one of 1,000 teams.
func mostItems[T any](item func(name string) T) []T {
	items := make([]T, 20_000)
	for i := range items {
		items[i] = item(fmt.Sprintf("team%d.topic%d", i%1000, i))
	}
	return items
}

// longestLogin returns the longest time that a login has waited for the controller during a request.
func longestLogin(b *testing.B, c *Controller, request func() error) (longest time.Duration) {
	ctx, stop := context.WithCancel(b.Context())
	var logins sync.WaitGroup
	logins.Go(func() {
		for pace := time.Tick(10 * time.Millisecond); ctx.Err() == nil; <-pace {
			began := time.Now()
			c.Read(ctx)
			longest = max(longest, time.Since(began))
		}
	})

	if err := request(); err != nil {
		b.Error(err)
	}
	stop()
	logins.Wait()
	return longest
}

// Each request works on what the earlier ones have stored. Run it with -benchtime 1x.
func BenchmarkLargestRequests(b *testing.B) {
	c := newFakeCluster(b, testImage(9), 1).ctl(1)
	ctx := b.Context()
	run := func(name string, request func() error) {
		b.Run(name, func(b *testing.B) { b.ReportMetric(longestLogin(b, c, request).Seconds()*1000, "ms/login") })
	}

	run("set 1000 policies", func() error {
		for team := range 1000 {
			prefix := fmt.Sprintf("team%d.", team)
			p := policy.Policy{
				Prefix: prefix, NamePattern: prefix + `[\pL\pN._-]{1,240}`, MaxPartitions: 1000, Exempt: []string{".*-changelog"},
				Bounds: map[string]policy.Bound{"retention.ms": {Max: "2592000000"}},
			}
			if err := c.SetPolicy(ctx, p, false); err != nil {
				return err
			}
		}
		return nil
	})

	topics := mostItems(func(name string) NewTopic { return NewTopic{Name: name, Partitions: 4, ReplicationFactor: 3} })
	partitions := mostItems(func(name string) NewPartitions { return NewPartitions{Name: name, Count: 8} })
	retention := []config.Op{set("retention.ms", "3600000")}
	configs := mostItems(func(name string) ConfigChange {
		return ConfigChange{Resource: Resource{Type: ResourceTopic, Name: name}, Ops: retention}
	})
	quotas := mostItems(func(name string) []quota.Change { return produceQuota(name, 1000) })
	for _, dry := range []bool{true, false} {
		run(fmt.Sprint("create topics, dry=", dry), func() error { return c.CreateTopics(ctx, topics, dry)[0].Err })
	}
	for _, dry := range []bool{true, false} {
		run(fmt.Sprint("create partitions, dry=", dry), func() error { return c.CreatePartitions(ctx, partitions, dry)[0].Err })
		run(fmt.Sprint("alter topics, dry=", dry), func() error { return c.AlterConfigs(ctx, configs, dry)[0].Err })
		run(fmt.Sprint("change quotas, dry=", dry), func() error { return c.ChangeQuotas(ctx, quotas, dry)[0].Err })
	}

	var brokers []ConfigChange
	for node := range 9 {
		resource := Resource{Type: ResourceBroker, Name: fmt.Sprint(node + 1)}
		brokers = append(brokers, ConfigChange{Resource: resource, Ops: []config.Op{set("log.retention.ms", "7200000")}})
	}
	groups := mostItems(func(name string) ConfigChange {
		return ConfigChange{Resource: Resource{Type: ResourceGroup, Name: name}, Ops: []config.Op{set("share.auto.offset.reset", "earliest")}}
	})
	run("alter brokers", func() error { return c.AlterConfigs(ctx, brokers, false)[0].Err })
	run("alter groups", func() error { return c.AlterConfigs(ctx, groups, false)[0].Err })

	moves := mostItems(func(name string) Reassignment { return Reassignment{Topic: name, Nodes: []int32{1, 5, 9}} })
	run("reassign", func() error { return c.Reassign(ctx, moves, true)[0].Err })

	password := credential("x")
	users := mostItems(func(name string) auth.UserChange { return user(name, password) })
	run("change users", func() error { return c.ChangeUsers(ctx, users)[0].Err })

	filters := mostItems(func(name string) auth.Filter {
		f := auth.Everything
		f.Name = &name
		return f
	})
	run("create ACLs", func() error { return c.CreateACLs(ctx, mostItems(readACL))[0].Err })
	run("delete ACLs", func() error { return c.DeleteACLs(ctx, filters)[0].Err })

	keys := mostItems(func(name string) TopicKey { return TopicKey{Name: name} })
	run("delete topics", func() error { return c.DeleteTopics(ctx, keys)[0].Err })
}
