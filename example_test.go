package chronik_test

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik"
)

// Start a broker, write to it, read from it, and stop it.
func Example() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	srv, err := chronik.Start(ctx, chronik.Config{})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer srv.Stop(context.Background())

	client, err := kgo.NewClient(kgo.SeedBrokers(srv.Addr()), kgo.AllowAutoTopicCreation(), kgo.ConsumeTopics("greetings"))
	if err != nil {
		fmt.Println(err)
		return
	}
	defer client.Close()
	if err := client.ProduceSync(ctx, &kgo.Record{Topic: "greetings", Value: []byte("hello")}).FirstErr(); err != nil {
		fmt.Println(err)
		return
	}
	client.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
		fmt.Printf("%s %d: %s\n", r.Topic, r.Offset, r.Value)
	})
	// Output: greetings 0: hello
}

// Broker configs have Kafka's names. What the server has a flag for, and Config no field, is in
// Settings.
func ExampleConfig() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	srv, err := chronik.Start(ctx, chronik.Config{
		Kafka:    map[string]string{"num.partitions": "6", "log.retention.ms": "1h"},
		Settings: map[string]string{"memory-limit": "512MiB"},
		Logger:   slog.New(slog.DiscardHandler),
	})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer srv.Stop(context.Background())

	client, err := kgo.NewClient(kgo.SeedBrokers(srv.Addr()))
	if err != nil {
		fmt.Println(err)
		return
	}
	defer client.Close()
	topic, err := kadm.NewClient(client).CreateTopic(ctx, -1, -1, nil, "orders")
	fmt.Println(topic.NumPartitions, "partitions,", err)
	// Output: 6 partitions, <nil>
}

// A configuration that can't work is refused with an error that names what to change.
func ExampleStart() {
	_, err := chronik.Start(context.Background(), chronik.Config{Peers: "1@10.0.0.1:5001,2@10.0.0.2:5001",
		RaftAddr: "10.0.0.1:5001", KafkaAddr: "10.0.0.1:9092"})
	fmt.Println(err)
	// Output: chronik: configuration: Config.NodeID: missing: a node with Config.Peers needs an id of its own, for example Config.NodeID 1
}

// A program that runs a broker for long ends when it is asked to, or when the broker can't go on.
func ExampleServer_Failed() {
	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt)
	defer cancel()
	srv, err := chronik.Start(ctx, chronik.Config{DataDir: "data", KafkaAddr: "localhost:9092", AdminAddr: "localhost:9644"})
	if err != nil {
		fmt.Println(err)
		return
	}
	select {
	case <-ctx.Done():
	case <-srv.Failed():
		fmt.Println(srv.Err())
	}
	if err := srv.Stop(context.Background()); err != nil {
		fmt.Println(err)
	}
}
