package production

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/chronik-go/chronik/test/support/harness"
)

const (
	careless      = "careless" // the user
	carelessTopic = "clicks"
	eventBytes    = 25_000
)

// goApplication has the franz-go clients of one user. Those in this file do what the programs in testdata do, and also
// write the tiered topic.
type goApplication struct {
	*profile
	user     string
	password string
	tls      *tls.Config
	log      *os.File
	sequence atomic.Int64
}

func newGoApplication(p *profile, user string) *goApplication {
	log, err := os.Create(p.path(user + ".log"))
	harness.Check(p.t, err)
	p.t.Cleanup(func() { log.Close() })

	return &goApplication{profile: p, user: user, password: password, tls: p.clientTLS(), log: log}
}

// clientTLS returns a config that trusts the present CAs.
func (c *cluster) clientTLS() *tls.Config {
	trusted, err := os.ReadFile(c.path("ca/ca.crt"))
	harness.Check(c.t, err)

	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(trusted)
	return &tls.Config{RootCAs: roots}
}

// connect returns a client with franz-go's defaults.
func (a *goApplication) connect(ctx context.Context, user string, opts ...kgo.Opt) (*kgo.Client, error) {
	login := scram.Auth{User: user, Pass: a.password}.AsSha512Mechanism()
	connection := []kgo.Opt{kgo.WithContext(ctx), kgo.SeedBrokers(a.bootstrap...), kgo.DialTLSConfig(a.tls), kgo.SASL(login)}
	return kgo.NewClient(slices.Concat(connection, opts)...)
}

// newClient returns a client with the manual's timeouts for fast failover, which opts may override.
func (a *goApplication) newClient(ctx context.Context, role string, opts ...kgo.Opt) (*kgo.Client, error) {
	prefix := func() string { return time.Now().Format("15:04:05.000 ") + role + " " }
	usual := []kgo.Opt{
		kgo.WithLogger(kgo.BasicLogger(a.log, kgo.LogLevelInfo, prefix)),
		kgo.ProduceRequestTimeout(2 * time.Second),
		kgo.RequestTimeoutOverhead(1500 * time.Millisecond),
		kgo.FetchMaxWait(time.Second),
		kgo.DialTimeout(time.Second),
		kgo.MetadataMinAge(time.Second),
	}
	return a.connect(ctx, a.user, append(usual, opts...)...)
}

// newRecord reports a record as sent. Every second one has the same key, so that the topics are skewed.
func (a *goApplication) newRecord(topic string, n int) *kgo.Record {
	key := "hot"
	if n%2 == 1 {
		key = fmt.Sprint(n)
	}

	r := kgo.KeyStringRecord(key, newValue(a.user, a.sequence.Add(1)))
	r.Topic = topic
	a.reportRecord(sent, r)
	return r
}

func (a *goApplication) reportRecord(what action, r *kgo.Record) {
	a.report(a.user, what, record{topic: r.Topic, value: string(r.Value), partition: r.Partition, offset: r.Offset})
}

// reporter returns a function that reports an action for each record.
func (a *goApplication) reporter(what action) func(*kgo.Record) {
	return func(r *kgo.Record) { a.reportRecord(what, r) }
}

// padded gives a record a header of so many bytes, which can't be compressed.
func padded(r *kgo.Record, size int) *kgo.Record {
	r.Headers = []kgo.RecordHeader{{Key: "padding", Value: randomBytes(size)}}
	return r
}

func randomBytes(size int) []byte {
	data := make([]byte, size)
	rand.Read(data)
	return data
}

func (a *goApplication) produce(ctx context.Context) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	client, err := a.newClient(ctx, "producer")
	if err != nil {
		return err
	}
	defer client.Close()

	done := func(r *kgo.Record, err error) {
		if err != nil {
			fail(err)
			return
		}
		a.reportRecord(acked, r)
	}
	for n := 0; pause(ctx, 200*time.Millisecond); n++ {
		client.Produce(ctx, a.newRecord(ordersTopic, n), done)
		if n%3 == 0 {
			client.Produce(ctx, a.newRecord(jobsTopic, n), done)
		}
		client.Produce(ctx, padded(a.newRecord(eventsTopic, n), eventBytes), done)
	}
	return context.Cause(ctx)
}

func (a *goApplication) consume(ctx context.Context) error {
	return a.receive(ctx, "consumer", a.reporter(consumed),
		kgo.ConsumerGroup(franzGo+"-readers"), kgo.ConsumeTopics(ordersTopic, debitsTopic), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
}

// work accepts each job with the next poll.
func (a *goApplication) work(ctx context.Context) error {
	return a.receive(ctx, "worker", a.reporter(worked), kgo.ShareGroup(franzGo+"-workers"), kgo.ConsumeTopics(jobsTopic))
}

func (a *goApplication) receive(ctx context.Context, role string, handle func(*kgo.Record), opts ...kgo.Opt) error {
	client, err := a.newClient(ctx, role, opts...)
	if err != nil {
		return err
	}
	defer client.Close()

	for {
		fetches := client.PollFetches(ctx)
		fetches.EachRecord(handle)

		for _, failure := range fetches.Errors() {
			var rejoins *kgo.ErrGroupSession
			recovers := errors.As(failure.Err, &rejoins) || kerr.IsRetriable(failure.Err)
			if !recovers {
				return failure.Err
			}
			a.t.Logf("%s reports, and continues: %v", a.user, failure)
		}
	}
}

// transfer runs a transaction every second, and aborts every fifth.
func (a *goApplication) transfer(ctx context.Context) error {
	client, err := a.newClient(ctx, "transactions", kgo.TransactionalID(franzGo))
	if err != nil {
		return err
	}
	defer client.Close()

	for n := 1; pause(ctx, time.Second); n++ {
		debit := a.newRecord(debitsTopic, n)
		credit := &kgo.Record{Topic: creditsTopic, Key: debit.Key, Value: debit.Value}
		if err := untilAnswered(ctx, client.BeginTransaction); err != nil {
			return err
		}

		err := produceAndWait(ctx, client, debit, credit)
		if err != nil {
			a.t.Logf("franz-go aborts a transaction: %v", err)
		}

		commit := err == nil && n%5 != 0
		outcome, err := a.endTransaction(ctx, client, commit)
		if err != nil {
			return err
		}
		a.reportRecord(outcome, debit)
	}
	return nil
}

// endTransaction commits or aborts, and returns the outcome.
//
// franz-go 1.22 gives up if it asks two stopped nodes in a row for the coordinator, which can happen while a rack is down.
// Its documentation then has the application abort, without learning whether the commit took effect.
func (a *goApplication) endTransaction(ctx context.Context, client *kgo.Client, commit bool) (action, error) {
	abort := func() error { return client.EndTransaction(ctx, kgo.TryAbort) }
	if !commit {
		return aborted, untilAnswered(ctx, abort)
	}

	err := client.EndTransaction(ctx, kgo.TryCommit)
	if network, ok := errors.AsType[*net.OpError](err); !ok || network.Op != "dial" {
		return committed, err
	}

	a.t.Logf("franz-go gives up a commit: %v", err)
	return inDoubt, untilAnswered(ctx, abort)
}

// produceAndWait is ProduceSync, except that it returns when ctx ends even if a record is in flight.
func produceAndWait(ctx context.Context, client *kgo.Client, records ...*kgo.Record) error {
	var outcome kgo.FirstErrPromise
	for _, r := range records {
		client.Produce(ctx, r, outcome.Promise())
	}

	if err := client.Flush(ctx); err != nil {
		return err
	}
	return outcome.Err()
}

// beCareless opens a new client for each record, and a new group for every tenth. It ignores all errors.
func (a *goApplication) beCareless(ctx context.Context) error {
	var clients sync.WaitGroup
	defer clients.Wait()

	for n := 0; pause(ctx, 400*time.Millisecond); n++ {
		clients.Go(func() { a.writeCarelessly(ctx, n) })
	}
	return nil
}

func (a *goApplication) writeCarelessly(ctx context.Context, n int) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()

	var group []kgo.Opt
	if n%10 == 0 {
		group = []kgo.Opt{kgo.ConsumerGroup(fmt.Sprint(careless, "-", n)), kgo.ConsumeTopics(carelessTopic)}
	}
	client, err := a.connect(ctx, careless, group...)
	if err != nil {
		a.t.Error(err) // The options are wrong.
		return
	}
	defer client.Close()

	_ = produceAndWait(ctx, client, &kgo.Record{Topic: carelessTopic, Value: []byte("click")})
	if group != nil {
		client.PollRecords(ctx, 1)
		_ = client.CommitUncommittedOffsets(ctx)
	}
}
