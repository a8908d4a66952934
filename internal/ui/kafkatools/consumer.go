package kafkatools

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/base/printable"
)

// discoveryInterval is how soon a consumer notices new topics and partitions.
const discoveryInterval = 5 * time.Second

var (
	resets     = map[string]kgo.Offset{"earliest": kgo.NewOffset().AtStart(), "latest": kgo.NewOffset().AtEnd()}
	isolations = map[string]kgo.IsolationLevel{"read_uncommitted": kgo.ReadUncommitted(), "read_committed": kgo.ReadCommitted()}
)

type consumerTool struct {
	*invocation
	topic, include, group string
	offset, isolation     string
	partition             int32
	fromBeginning         bool
	skipErrors            bool
	maxMessages           int
	timeoutMillis         int32

	formatter *formatter
	commits   *commits // nil if no offsets are committed
	processed int
}

func consoleConsumer(in *invocation) func(context.Context) error {
	t := &consumerTool{invocation: in}
	f := in.flags
	f.StringVar(&t.topic, "topic", "", "the topic")
	f.StringVar(&t.include, "include", "", "a regular expression for the topics")
	f.StringVar(&t.group, "group", "", "join this consumer group, and commit offsets")
	f.Int32Var(&t.partition, "partition", -1, "read only this partition")
	f.StringVar(&t.offset, "offset", "", "with --partition, start at this offset, or at earliest or latest")
	f.StringVar(&t.isolation, "isolation-level", "", "read_uncommitted or read_committed")
	f.BoolVar(&t.fromBeginning, "from-beginning", false, "start at the earliest record, unless the group has an offset")
	f.BoolVar(&t.skipErrors, "skip-message-on-error", false, "skip records that can't be deserialized")
	f.IntVar(&t.maxMessages, "max-messages", -1, "exit after this many records")
	f.Int32Var(&t.timeoutMillis, "timeout-ms", -1, "exit if no record arrives for this long")
	f.StringArrayVar(&in.overrides, "command-property", nil, "a client property, as name=value")
	pairs := f.StringArray("formatter-property", nil, "name=value for print.{timestamp,partition,offset,epoch,headers,key,value}, "+
		"{key,line,headers}.separator, {key,value,headers}.deserializer or null.literal")
	file := f.String("formatter-config", "", "a file with formatter properties")
	class := f.String("formatter", "kafka.tools.DefaultMessageFormatter", "only the default is supported")
	keys := f.String("key-deserializer", "", "one of Kafka's classes for strings and numbers")
	values := f.String("value-deserializer", "", "one of Kafka's classes for strings and numbers")
	in.alias("property", "formatter-property")
	in.alias("consumer-property", "command-property")
	in.alias("consumer.config", "command-config")
	in.alias("whitelist", "include")
	return func(ctx context.Context) error {
		if !strings.HasSuffix(*class, ".DefaultMessageFormatter") {
			return fmt.Errorf("--formatter %s is %w", *class, errUnsupported)
		}
		settings, err := readProperties(*file, *pairs)
		if err != nil {
			return err
		}
		settings["key.deserializer"] = cmp.Or(*keys, settings["key.deserializer"])
		settings["value.deserializer"] = cmp.Or(*values, settings["value.deserializer"])
		if t.formatter, err = newFormatter(settings); err != nil {
			return err
		}
		in.noteIgnored(settings)
		return t.run(ctx)
	}
}

func (t *consumerTool) run(ctx context.Context) error {
	t.group = cmp.Or(t.group, t.settings["group.id"])
	creates := t.settings.takeBool("allow.auto.create.topics", true)
	options, err := t.options(creates)
	if err != nil {
		return err
	}
	if _, err := t.connect(ctx, 1); err != nil {
		return err
	}
	if t.topic != "" {
		if partitions := t.noteIfMissing(ctx, t.topic, creates); partitions > 0 && int(t.partition) >= partitions {
			return fmt.Errorf("topic %s has no partition %d", t.topic, t.partition)
		}
	}
	consumer, err := t.newClient("console-consumer", options...)
	if err != nil {
		return err
	}
	return untilSignal(func(ctx context.Context) error {
		defer consumer.CloseAllowingRebalance()
		err := t.consume(ctx, consumer)
		fmt.Fprintf(t.errs, "Processed a total of %d messages\n", t.processed)
		return errors.Join(err, t.commits.flush(consumer))
	})
}

func (t *consumerTool) check() error {
	switch {
	case (t.topic == "") == (t.include == ""):
		return errors.New("give one of --topic and --include")
	case t.partition >= 0 && (t.topic == "" || t.group != ""):
		return errors.New("--partition needs --topic, and can't be used with a group")
	case t.offset != "" && (t.partition < 0 || t.fromBeginning):
		return errors.New("--offset needs --partition, and can't be used with --from-beginning")
	}
	return nil
}

func (t *consumerTool) options(creates bool) ([]kgo.Opt, error) {
	policy := cmp.Or(t.settings["auto.offset.reset"], "latest")
	if t.fromBeginning {
		policy = "earliest"
	}
	reset, badReset := choose("auto.offset.reset", policy, resets)
	isolation, badIsolation := choose("isolation.level", cmp.Or(t.isolation, t.settings["isolation.level"], "read_uncommitted"), isolations)
	source, badSource := t.source(reset)
	options := []kgo.Opt{source, kgo.ConsumeResetOffset(reset), kgo.FetchIsolationLevel(isolation), kgo.MetadataMaxAge(discoveryInterval),
		kgo.KeepControlRecords(), // A group commits past transaction markers, so that its lag reaches 0.
		kgo.FetchMaxWait(500 * time.Millisecond)}
	if t.include != "" {
		options = append(options, kgo.ConsumeRegex())
	} else if creates {
		options = append(options, kgo.AllowAutoTopicCreation())
	}
	if t.group != "" {
		options = append(options, kgo.ConsumerGroup(t.group), kgo.DisableAutoCommit(), kgo.BlockRebalanceOnPoll(),
			kgo.Balancers(kgo.RangeBalancer(), kgo.CooperativeStickyBalancer(), kgo.RoundRobinBalancer()))
		if id := t.settings["group.instance.id"]; id != "" {
			options = append(options, kgo.InstanceID(id))
		}
		if t.settings.takeBool("enable.auto.commit", true) {
			t.commits = &commits{invocation: t.invocation, fromStart: reset == resets["earliest"], stable: isolation == kgo.ReadCommitted()}
			options = append(options, t.commits.options()...)
		}
	}
	return options, cmp.Or(t.check(), badReset, badIsolation, badSource)
}

// source returns the option that selects the topics or the partition. start applies without --offset.
func (t *consumerTool) source(start kgo.Offset) (kgo.Opt, error) {
	switch {
	case t.include != "":
		return kgo.ConsumeTopics("^(?:" + t.include + ")$"), nil
	case t.partition < 0:
		return kgo.ConsumeTopics(t.topic), nil
	}
	if named, ok := resets[strings.ToLower(t.offset)]; ok {
		start = named
	} else if at, err := strconv.ParseUint(t.offset, 10, 63); err == nil {
		start = kgo.NewOffset().At(int64(at))
	} else if t.offset != "" {
		return nil, fmt.Errorf("--offset is earliest, latest or a number from 0 on, not %q", t.offset)
	}
	return kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{t.topic: {t.partition: start}}), nil
}

func (t *consumerTool) consume(ctx context.Context, consumer *kgo.Client) error {
	for lastRecord := time.Now(); t.processed != t.maxMessages && ctx.Err() == nil; {
		if err := t.commits.flush(consumer); err != nil {
			t.note(err.Error() + "; retrying")
		}
		consumer.AllowRebalance()
		poll, cancel := context.WithTimeout(ctx, pause)
		fetches := consumer.PollFetches(poll)
		cancel()
		if err := cmp.Or(t.print(fetches.Records()), t.fatal(fetches)); err != nil {
			return err
		}
		if !fetches.Empty() {
			lastRecord = time.Now()
		} else if t.timeoutMillis >= 0 && time.Since(lastRecord).Milliseconds() >= int64(t.timeoutMillis) {
			t.note(fmt.Sprintf("TimeoutException: no record has arrived for %d ms", t.timeoutMillis))
			break // Kafka's tool exits with 0 too.
		}
	}
	return nil
}

// fatal returns an error that no retry would fix, and prints the others.
func (t *consumerTool) fatal(fetches kgo.Fetches) error {
	for _, failed := range fetches.Errors() {
		err := failed.Err
		if failed.Topic != "" {
			err = fmt.Errorf("topic %s: %w", failed.Topic, err)
		}
		offset, unparsed := client.UnparsedAt(err)
		switch code, isCode := errors.AsType[*kerr.Error](err); {
		case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		case unparsed:
			return fmt.Errorf("%s-%d: the batch at offset %d holds records that can't be read", failed.Topic, failed.Partition, offset)
		case isCode && !code.Retriable && code != kerr.UnknownMemberID && code != kerr.IllegalGeneration:
			return err
		default:
			t.note(err.Error())
		}
	}
	return nil
}

// print prints records up to --max-messages. Their offsets become committable only once the output is written.
func (t *consumerTool) print(records []*kgo.Record) (failure error) {
	out := bufio.NewWriter(printable.Raw(t.out))
	done := 0
	for ; done < len(records) && t.processed != t.maxMessages; done++ {
		if records[done].Attrs.IsControl() {
			continue
		}
		line, err := t.formatter.format(records[done])
		if err != nil && !t.skipErrors {
			failure = fmt.Errorf("%w (--skip-message-on-error skips such records)", err)
			break
		}
		if err != nil {
			t.note("skipping " + err.Error())
		}
		out.WriteString(line)
		t.processed++
	}
	if err := out.Flush(); err != nil {
		return err
	}
	for _, r := range records[:done] {
		t.commits.advance(r.Topic, r.Partition, kgo.EpochOffset{Epoch: r.LeaderEpoch, Offset: r.Offset + 1})
	}
	return failure
}
