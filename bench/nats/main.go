// Command nats runs NATS JetStream servers and measures them as ../ measures clusters that speak
// Kafka's protocol. The compare workload of bench builds and runs it.
//
//	nats serve DIR ID PORT     server 1, 2 or 3 of a cluster with client ports PORT to PORT+2, and PORT+3 to PORT+5 between servers
//	nats ready PORT            returns when the cluster takes streams
//	nats [flags] produce|latency|consume PORT
//
// Streams have three replicas in files and are not synced before a message is acknowledged, which
// is JetStream's default. A workload prints "begin" when it has warmed up, and "end" with its
// figures in JSON, so that its caller can measure the servers in between.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

func main() {
	w := &workload{}
	flag.DurationVar(&w.duration, "duration", 10*time.Second, "duration of a run")
	flag.IntVar(&w.size, "size", 1024, "bytes of a message")
	flag.IntVar(&w.streams, "streams", 6, "streams, in place of partitions")
	flag.IntVar(&w.rate, "rate", 2000, "messages a second for latency")
	flag.Parse()
	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer cancel()
	if err := run(ctx, w, flag.Args()); err != nil {
		fmt.Fprintln(os.Stderr, "nats:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, w *workload, args []string) error {
	if len(args) == 1 && args[0] == "version" {
		fmt.Println(server.VERSION)
		return nil
	}
	if len(args) < 2 {
		return fmt.Errorf("usage: nats serve DIR ID PORT, or nats [flags] ready|produce|latency|consume PORT")
	}
	port, err := strconv.Atoi(args[len(args)-1])
	if err != nil {
		return err
	}
	if args[0] == "serve" && len(args) == 4 {
		id, err := strconv.Atoi(args[2])
		if err != nil {
			return err
		}
		return serve(ctx, args[1], id, port)
	}
	if err := w.connect(port); err != nil {
		return err
	}
	defer w.close()
	switch args[0] {
	case "ready":
		return w.ready(ctx)
	case "produce":
		return w.produce(ctx)
	case "latency":
		return w.latency(ctx)
	case "consume":
		return w.consume(ctx)
	}
	return fmt.Errorf("no workload %q", args[0])
}
