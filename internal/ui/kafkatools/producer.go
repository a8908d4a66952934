package kafkatools

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/base/printable"
	"github.com/chronik-go/chronik/internal/config"
)

const (
	// bufferBytes is Kafka's buffer.memory. It also bounds a line.
	bufferBytes = 32 << 20
	// leastBatchBytes is the smallest limit on batches that the client accepts.
	leastBatchBytes = 1024
)

var (
	codecs = map[string]kgo.CompressionCodec{"none": kgo.NoCompression(), "gzip": kgo.GzipCompression(),
		"snappy": kgo.SnappyCompression(), "lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression()}
	acksLevels = map[string]kgo.Acks{"all": kgo.AllISRAcks(), "-1": kgo.AllISRAcks(), "1": kgo.LeaderAck(), "0": kgo.NoAck()}
)

type producerTool struct {
	*invocation
	topic, codec, acks string
	sync               bool
	reader             *lineReader
}

func consoleProducer(in *invocation) func(context.Context) error {
	t := &producerTool{invocation: in}
	f := in.flags
	f.StringVar(&t.topic, "topic", "", "the topic")
	f.StringVar(&t.codec, "compression-codec", "", "none, gzip, snappy, lz4 or zstd")
	f.Lookup("compression-codec").NoOptDefVal = "gzip"
	f.StringVar(&t.acks, "request-required-acks", "", "all, 1 or 0")
	f.BoolVar(&t.sync, "sync", false, "wait for each record's acknowledgement")
	f.StringArrayVar(&in.overrides, "command-property", nil, "a client property, as name=value")
	pairs := f.StringArray("reader-property", nil, "name=value for parse.key, key.separator, parse.headers, headers.delimiter, "+
		"headers.separator, headers.key.separator, null.marker or ignore.error")
	file := f.String("reader-config", "", "a file with reader properties")
	f.Int("batch-size", 0, "has no effect")
	f.Int("timeout", 0, "has no effect")
	in.alias("property", "reader-property")
	in.alias("producer-property", "command-property")
	in.alias("producer.config", "command-config")
	in.alias("broker-list", "bootstrap-server")
	return func(ctx context.Context) error {
		if t.topic == "" {
			return errors.New("--topic is missing")
		}
		settings, err := readProperties(*file, *pairs)
		if err != nil {
			return err
		}
		if t.reader, err = newLineReader(settings); err != nil {
			return err
		}
		in.noteIgnored(settings)
		producer, err := t.open(ctx)
		if err != nil {
			return err
		}
		defer producer.Close()
		return untilSignal(func(ctx context.Context) error { return t.produce(ctx, producer) })
	}
}

func (t *producerTool) open(ctx context.Context) (*kgo.Client, error) {
	codec, badCodec := choose("compression.type", cmp.Or(t.codec, t.settings["compression.type"], "none"), codecs)
	acks, badAcks := choose("acks", cmp.Or(t.acks, t.settings["acks"], "all"), acksLevels)
	if err := cmp.Or(badCodec, badAcks, t.settings.reject("partitioner.class", "transactional.id")); err != nil {
		return nil, err
	}
	if _, err := t.connect(ctx, 1); err != nil {
		return nil, err
	}
	idempotence := kgo.AllowIdempotentProduceCancellation() // The tool ends at the first failure, so it resends nothing.
	if acks != kgo.AllISRAcks() || !t.settings.takeBool("enable.idempotence", true) {
		idempotence = kgo.DisableIdempotentWrite()
	}
	t.noteIfMissing(ctx, t.topic, true)
	return t.newClient("console-producer", kgo.DefaultProduceTopic(t.topic), kgo.AllowAutoTopicCreation(), kgo.UnknownTopicRetries(-1),
		kgo.ProducerBatchCompression(codec), kgo.RequiredAcks(acks), idempotence, kgo.RecordDeliveryTimeout(apiTimeout),
		kgo.MaxBufferedBytes(bufferBytes), kgo.ProducerBatchMaxBytes(t.batchBytes(ctx)), kgo.BrokerMaxWriteBytes(config.LeastFrameBytes))
}

// batchBytes returns the topic's limit on batches, or the default if the topic is new or hides its configs.
func (t *producerTool) batchBytes(ctx context.Context) int32 {
	limit := int(config.DefaultMaxMessageBytes)
	_ = t.DescribeEach(ctx, kmsg.ConfigResourceTypeTopic, []string{t.topic}, func(_ string, all client.Described) {
		for _, c := range all {
			if c.Name == "max.message.bytes" && c.Value != nil {
				limit, _ = strconv.Atoi(*c.Value) // The broker has validated it.
			}
		}
	})
	return int32(min(max(limit, leastBatchBytes), config.MaxBatchBytes))
}

// produce sends lines until the input ends, a record fails or ctx ends. It then waits for the outcome of all records that it has sent.
func (t *producerTool) produce(ctx context.Context, producer *kgo.Client) error {
	reading, stopReading := context.WithCancel(ctx)
	defer stopReading()
	sending, fail := context.WithCancelCause(context.Background())
	defer fail(nil)
	lines := bufio.NewScanner(interruptible(reading, t.input))
	lines.Buffer(nil, bufferBytes)
	prompt := func() {}
	if isTerminal(t.input) && isTerminal(printable.Raw(t.out)) {
		prompt = func() { fmt.Fprint(t.out, ">") }
	}
	var outcomes sync.WaitGroup
	var badInput error
	for number := 1; sending.Err() == nil; number++ {
		prompt()
		if !lines.Scan() || lines.Err() != nil { // After an error the line may be incomplete.
			if err := lines.Err(); err != nil && reading.Err() == nil {
				badInput = fmt.Errorf("line %d: %w", number, err)
			}
			break
		}
		r, err := t.reader.parse(lines.Text())
		if err != nil {
			badInput = fmt.Errorf("%w on line number %d", err, number)
			break
		}
		outcomes.Add(1)
		producer.Produce(context.Background(), r, func(_ *kgo.Record, err error) {
			defer outcomes.Done()
			if err != nil {
				fail(fmt.Errorf("line %d was not acknowledged by topic %s: %w", number, t.topic, err))
				stopReading()
			}
		})
		if t.sync {
			_ = producer.Flush(sending) // A failure is the cause of sending.
			outcomes.Wait()
		}
	}
	outcomes.Wait() // The delivery timeout bounds this.
	return errors.Join(badInput, context.Cause(sending))
}

// interruptible returns a reader of input that fails once ctx ends. A read of a terminal can't be cancelled, so
// the goroutine here may last until the process exits.
func interruptible(ctx context.Context, input io.Reader) io.Reader {
	r, w := io.Pipe()
	context.AfterFunc(ctx, func() { w.CloseWithError(ctx.Err()) })
	go func() {
		_, err := io.Copy(w, input)
		w.CloseWithError(err)
	}()
	return r
}

func isTerminal(stream any) bool {
	file, ok := stream.(*os.File)
	if !ok {
		return false
	}
	info, err := file.Stat()
	return err == nil && info.Mode()&os.ModeCharDevice != 0
}
