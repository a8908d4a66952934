// Command program was written against the package chronik of the previous release, and uses all of
// it: go run . DIR starts a broker on DIR, writes a record, and prints all records that are there.
package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/chronik-go/chronik"
	"github.com/twmb/franz-go/pkg/kgo"
)

// configure adds the settings that only some releases have.
var configure = func(*chronik.Config) {}

func main() {
	if err := run(os.Args[1], os.Args[2]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(dir, raft string) (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()

	// A broker that keeps nothing.
	short, err := chronik.Start(ctx, chronik.Config{})
	if err != nil {
		return err
	}
	if short.AdminAddr() != "" {
		return fmt.Errorf("nobody asked for an admin listener, and it is at %s", short.AdminAddr())
	}
	if err := short.Stop(ctx); err != nil {
		return err
	}

	var srv *chronik.Server
	cfg := chronik.Config{
		DataDir:             dir,
		KafkaAddr:           "127.0.0.1:0",
		AdvertisedKafkaAddr: "127.0.0.1:0",
		AdminAddr:           "127.0.0.1:0",
		NodeID:              1,
		Peers:               "1@" + raft,
		RaftAddr:            raft,
		Kafka:               map[string]string{"num.partitions": "2", "log.retention.ms": "86400000"},
		NoAutoCreateTopics:  false,
		Logger:              slog.New(slog.DiscardHandler),
	}
	configure(&cfg)
	srv, err = chronik.Start(ctx, cfg)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, srv.Stop(context.Background()), srv.Stop(ctx)) }()
	if srv.AdminAddr() == "" {
		return errors.New("no admin listener")
	}
	select {
	case <-srv.Failed():
		return srv.Err()
	default:
	}

	cl, err := kgo.NewClient(kgo.SeedBrokers(srv.Addr()), kgo.AllowAutoTopicCreation(), kgo.ConsumeTopics("lines"), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		return err
	}
	defer cl.Close()
	last := fmt.Sprint(time.Now().UnixNano())
	if err := cl.ProduceSync(ctx, &kgo.Record{Topic: "lines", Partition: 1, Value: []byte(last)}).FirstErr(); err != nil {
		return err
	}
	for n := 1; ; {
		fetches := cl.PollFetches(ctx)
		if err := ctx.Err(); err != nil {
			return err
		}
		for _, r := range fetches.Records() {
			fmt.Printf("record %d of partition %d\n", n, r.Partition)
			n++
			if string(r.Value) == last {
				return nil
			}
		}
	}
}
