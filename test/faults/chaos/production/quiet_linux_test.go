package production

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/test/support/harness"
)

const (
	sensors = "sensors" // the user that writes and reads the quiet partitions

	quietPartitions = 2000
	// quietInterval is the time between two records of the topic. So a partition gets one every few minutes.
	quietInterval = 200 * time.Millisecond
)

// quietApplication writes and reads the topic with many partitions. Unlike the others, it can be restarted.
type quietApplication struct {
	*goApplication
	instance *clientGroup
}

// startQuietPartitions gives each partition a record, and starts the application.
func (p *profile) startQuietPartitions() {
	p.must("topic create %s -p %d -r 3 -c retention.ms=30d --timeout %v", readingsTopic, quietPartitions, bound)
	p.must("user create %s --from password", sensors)
	p.must("acl allow %s read,write --topic %s", sensors, readingsTopic)
	p.must("acl allow %s read --group %[1]s-*", sensors)
	p.must("acl allow %s read --topic %s", franzGo, readingsTopic)
	p.awaitHealthy()

	p.ledger.expectWriter(sensors, readingsTopic)
	p.ledger.expectReader(sensors, readingsTopic)
	p.quiet = &quietApplication{goApplication: newGoApplication(p, sensors)}

	ctx := harness.Context(p.t, bound)
	client, err := p.quiet.newProducer(ctx)
	harness.Check(p.t, err)
	defer client.Close()
	harness.Check(p.t, p.quiet.write(ctx, client, quietPartitions))

	p.quiet.start()
}

func (a *quietApplication) start() {
	a.instance = newClientGroup(a.t)
	a.instance.start("the quiet producer", a.produce)
	a.instance.start("the quiet consumer", a.consume)
}

// restartWith deploys another password.
func (a *quietApplication) restartWith(password string) {
	a.instance.stop()
	a.password = password
	a.start()
}

func (a *quietApplication) newProducer(ctx context.Context) (*kgo.Client, error) {
	return a.newClient(ctx, "producer", kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
}

// produce finishes its last write after ctx has ended, as an application does that is shut down.
func (a *quietApplication) produce(ctx context.Context) error {
	client, err := a.newProducer(a.clients.ctx)
	if err != nil {
		return err
	}
	defer client.Close()

	for pause(ctx, quietInterval) {
		if err := a.write(a.clients.ctx, client, 1); err != nil {
			return err
		}
	}
	return nil
}

// write writes a record to each of the next partitions.
func (a *quietApplication) write(ctx context.Context, client *kgo.Client, partitions int) error {
	var records []*kgo.Record
	for n := range partitions {
		records = append(records, a.newRecord(readingsTopic, n))
	}
	if err := produceAndWait(ctx, client, records...); err != nil {
		return err
	}

	for _, r := range records {
		a.reportRecord(acked, r)
	}
	return nil
}

// consume is a static member, so that the next instance gets the partitions at once.
func (a *quietApplication) consume(ctx context.Context) error {
	return a.receive(ctx, "consumer", a.reporter(consumed),
		kgo.ConsumerGroup(sensors+"-readers"), kgo.InstanceID(sensors), kgo.ConsumeTopics(readingsTopic))
}
