package bystanders

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/test/support/harness"
)

// leakedConnections come from an application that creates a client for each task, and closes none. It leaks more than
// a node with 256 MiB has slots.
func leakedConnections(r *rig) {
	const leaks = 700
	r.crowd.add(1, func(m *member) error {
		var leaked []*kgo.Client
		defer func() {
			for _, client := range leaked {
				client.Close()
			}
		}()

		leak := func() error {
			client, err := r.newClient(m.ctx, m.name(), m.link(0), kgo.RequestRetries(0))
			if err != nil {
				return err
			}
			leaked = append(leaked, client)
			_ = client.Ping(m.ctx) // Beyond the limit, this client may be turned away.
			return nil
		}
		for range leaks {
			time.Sleep(2 * time.Millisecond) // A connection gives up its slot only after an idle second.
			if err := leak(); err != nil {
				return err
			}
		}
		return m.loop(func() error {
			time.Sleep(10 * time.Millisecond)
			return leak()
		})
	})
}

// reconnectingClients make a TLS and a SCRAM handshake for each request, as PHP scripts do.
func reconnectingClients(n int) func(*rig) {
	return func(r *rig) {
		r.crowd.add(n, func(m *member) error {
			return m.loop(func() error {
				client, err := r.newClient(m.ctx, m.name(), m.link(0))
				if err != nil {
					return err
				}
				defer client.Close()

				time.Sleep(100 * time.Millisecond)
				return client.Ping(m.ctx)
			})
		})
	}
}

// configuredTopics is how many topics the row with large responses has.
const configuredTopics = 300

// describeAllConfigs asks for the configs of all topics with their documentation, as consoles do.
func describeAllConfigs(ctx context.Context, client *kgo.Client) error {
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.IncludeSynonyms = true
	req.IncludeDocumentation = true
	for i := range configuredTopics {
		req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{
			ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: fmt.Sprint("topic-", i),
		})
	}
	_, err := req.RequestWith(ctx, client)
	return err
}

// slowConfigReaders are admin tools behind a VPN.
func slowConfigReaders(n, rate int) func(*rig) {
	return func(r *rig) {
		patient := []kgo.Opt{kgo.RequestTimeoutOverhead(2 * time.Minute)}
		r.crowd.add(n, func(m *member) error {
			return m.repeat(rate, patient, func(client *kgo.Client) error { return describeAllConfigs(m.ctx, client) })
		})
	}
}

// configReader is a bystander that needs a large response too.
func configReader(r *rig) round {
	var topics []string
	for i := range configuredTopics {
		topics = append(topics, fmt.Sprint("topic-", i))
	}
	created, err := r.admin.CreateTopics(r.context(), 1, 1, nil, topics...)
	harness.Check(r.t, err)
	harness.Check(r.t, created.Error())

	client := r.client("bystander")
	return func(ctx context.Context) error { return describeAllConfigs(ctx, client) }
}
