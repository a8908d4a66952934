package recordcmd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/admin/diagnose"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/partitioner"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/records/importer"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/ui/session"
)

// producing has the flags and the state of chronik produce.
type producing struct {
	*session.Options
	in             importer.Options
	topic          string
	headers        []string
	partition      int32
	partitioner    string
	compression    string
	keepPartitions bool
	schemas        encoder
	preview        bool
	loseData       bool
	time           string
	timestamp      func(written time.Time) time.Time // nil without --time
	// partitions is how many the topic had when choose was last called, and 0 before.
	partitions atomic.Int32
}

// choose is the partitioner for records that name their partition.
func (p *producing) choose(string) func(*kgo.Record, int) int {
	return func(r *kgo.Record, partitions int) int {
		p.partitions.Store(int32(partitions))
		return int(r.Partition)
	}
}

// lacks reports whether the topic is known not to have a partition.
func (p *producing) lacks(partition int32) bool {
	n := p.partitions.Load()
	return n > 0 && (partition < 0 || partition >= n)
}

// ProduceCommand returns chronik produce.
func ProduceCommand() *cobra.Command {
	p := &producing{Options: &session.Options{}}
	cmd := session.AddFlags(&cobra.Command{Use: "produce TOPIC", Short: "Produce records from standard input or files", Args: cobra.ExactArgs(1),
		Long: "Produce records to a topic. Each line of standard input, or of the files in --file, is a record; with " +
			"--whole each file is one record. The command exits when the input has ended and every record is " +
			"acknowledged.\n\n" +
			"With --input json the input is the output of chronik consume -o json or kcat -J, and keys, values, headers " +
			"and timestamps are preserved.\n\n" +
			"With --input objects the input is JSON lines or a JSON array, and each object becomes a value. --key-column " +
			"and --time-column imply it unless --input csv is given.\n\n" +
			"With --input csv the input is a table with a header row. Each further row becomes a JSON object with the " +
			"text of its cells. Commas, semicolons, tabs and | are detected as delimiters.",
		Example: "  chronik produce orders --input csv -f orders.csv --key-column id --preview\n" +
			"  seq 1 100 | chronik produce numbers -z zstd\n" +
			"  printf 'ann\\t1\\nbob\\t2\\n' | chronik produce users -K '\\t'\n" +
			"  printf 'ann\\t\\n' | chronik produce users -K '\\t' --null    # a tombstone, which deletes ann\n" +
			"  chronik consume orders -e -o json | chronik produce copy --input json --keep-partitions",
		RunE: func(cmd *cobra.Command, args []string) error {
			p.topic = args[0]
			return p.run(cmd)
		}}, p.Options)
	f := cmd.Flags()
	f.StringVarP(&p.in.Key, "key", "k", "", "the key of every record")
	f.StringVarP(&p.in.KeySeparator, "key-separator", "K", "", `the text between key and value in each line; \t is a tab, \n a newline, \xNN any byte`)
	f.StringArrayVarP(&p.headers, "header", "H", nil, "a header of every record, name=value; may be repeated")
	f.Int32VarP(&p.partition, "partition", "p", -1, "the partition to write to; -1 chooses it by key, and spreads records without a key")
	f.StringVar(&p.partitioner, "partitioner", "", "how keys choose their partition: "+partitioner.Help+"; default: murmur2")
	f.StringVarP(&p.compression, "compression", "z", "none", "compression: none, gzip, snappy, lz4 or zstd")
	f.StringArrayVarP(&p.in.Files, "file", "f", nil, "read this file instead of standard input; may be repeated")
	f.BoolVar(&p.in.Whole, "whole", false, "each file is one record")
	f.StringVarP(&p.in.Format, "input", "i", importer.Lines, "the format of the input: lines, csv, objects (JSON "+
		"lines or an array), or json as chronik consume -o json or kcat -J prints it")
	f.StringSliceVar(&p.in.Columns, "columns", nil, "with --input csv, comma-separated column names for a file without a header row")
	f.StringVar(&p.in.CellSeparator, "cell-separator", "", `with --input csv, the delimiter, if it is not detected; \t is a tab`)
	f.StringVar(&p.in.KeyColumn, "key-column", "", "the CSV column or JSON field to use as the key")
	f.StringVar(&p.time, "time", "", "the timestamp of every record, which schedules it for share groups with a delivery delay: "+recordTimeHelp)
	f.StringVar(&p.in.TimeColumn, "time-column", "", "the CSV column or JSON field to use as the timestamp")
	f.StringVar(&p.in.TimeFormat, "time-format", "", "the format of --time-column, if it is not detected: "+importer.TimeFormatHelp)
	f.IntVar(&p.in.HeaderLine, "header-line", 0, "with --input csv, the line number of the header row; earlier lines are skipped")
	f.BoolVar(&p.in.Trim, "trim", false, "with --input csv, strip spaces around cells")
	f.StringVar(&p.in.Encoding, "encoding", "", "the encoding of a text without a byte-order mark, such as "+
		"windows-1252, utf-16le or shift_jis; default: utf-8, and lines may have any bytes")
	f.BoolVar(&p.in.CRLF, "crlf", false, "treat CRLF as the line ending, so that the carriage return is not part of the record")
	f.BoolVar(&p.in.SkipBlank, "skip-blank", false, "skip blank lines")
	f.IntVar(&p.in.Skip, "skip", 0, "skip this many input records, to resume an interrupted run")
	f.BoolVar(&p.loseData, "allow-data-loss", false, "also write records that are older than the topic's retention")
	f.BoolVar(&p.preview, "preview", false, "print the first five records, and write nothing")
	f.BoolVar(&p.keepPartitions, "keep-partitions", false, "with --input json, write each record to the partition that it came from")
	f.BoolVarP(&p.in.Null, "null", "Z", false,
		"produce empty keys and values as null; a null value is a tombstone, which deletes its key from a compacted topic")
	f.BoolVar(&p.in.Raw, "raw", false, "keep a byte-order mark, and do not convert UTF-16")
	p.schemas.flags(cmd, p.Options)
	_ = cmd.RegisterFlagCompletionFunc("compression", cobra.FixedCompletions(slices.Sorted(maps.Keys(codecs)), cobra.ShellCompDirectiveNoFileComp))
	_ = cmd.RegisterFlagCompletionFunc("partitioner", cobra.FixedCompletions([]string{"murmur2", "crc32", "fnv1a"}, cobra.ShellCompDirectiveNoFileComp))
	_ = cmd.RegisterFlagCompletionFunc("encoding", cobra.FixedCompletions(importer.Encodings, cobra.ShellCompDirectiveNoFileComp))
	_ = cmd.RegisterFlagCompletionFunc("input", cobra.FixedCompletions([]string{importer.Lines, importer.CSV, importer.Objects,
		importer.JSON}, cobra.ShellCompDirectiveNoFileComp))
	return cmd
}

var codecs = map[string]kgo.CompressionCodec{
	"none": kgo.NoCompression(), "gzip": kgo.GzipCompression(), "snappy": kgo.SnappyCompression(), "lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression(),
}

// check reads the flags, and refuses those that contradict each other.
func (p *producing) check() error {
	p.compression = strings.ToLower(p.compression)
	p.in.KeySeparator = unescape(p.in.KeySeparator)
	p.in.CellSeparator = unescape(p.in.CellSeparator)
	switch err := p.in.Check(); {
	case err != nil:
		return err
	case p.keepPartitions && p.in.Format != importer.JSON:
		return errors.New("--keep-partitions needs --input json: lines do not say where they came from")
	case p.keepPartitions && p.partition >= 0:
		return errors.New("give either --partition or --keep-partitions")
	case p.partitioner != "" && (p.keepPartitions || p.partition >= 0):
		return errors.New("--partitioner can't be used with --partition or --keep-partitions, which choose the partition themselves")
	case p.time != "" && p.in.TimeColumn != "":
		return errors.New("give either --time or --time-column")
	case p.time != "":
		p.timestamp, err = parseRecordTime(p.time, time.Now())
		return err
	}
	return nil
}

func (p *producing) clientOptions() ([]kgo.Opt, error) {
	codec, ok := codecs[p.compression]
	if !ok {
		return nil, fmt.Errorf("--compression is none, gzip, snappy, lz4 or zstd, not %q", p.compression)
	}
	opts := []kgo.Opt{kgo.ProducerBatchCompression(codec), kgo.AllowAutoTopicCreation(), kgo.MaxBufferedBytes(64 << 20),
		kgo.BrokerMaxWriteBytes(config.LeastFrameBytes)} // a node with little memory rejects larger requests
	if p.partition >= 0 || p.keepPartitions {
		return append(opts, kgo.RecordPartitioner(kgo.BasicConsistentPartitioner(p.choose))), nil
	}
	byKey, err := partitioner.Parse(p.partitioner)
	if err != nil {
		return nil, fmt.Errorf("--partitioner: %w", err)
	}
	// Apart from the hash, this is the client's default.
	return append(opts, kgo.RecordPartitioner(kgo.UniformBytesPartitioner(64<<10, true, true, byKey.Partition))), nil
}

func (p *producing) run(cmd *cobra.Command) error {
	if err := p.check(); err != nil {
		return err
	}
	opts, err := p.clientOptions()
	if err != nil {
		return err
	}
	headers, err := p.recordHeaders()
	if err == nil {
		err = p.schemas.load(cmd)
	}
	if err != nil {
		return err
	}
	if p.preview {
		s := &session.Session{Options: p.Options, Out: cmd.OutOrStdout(), Errs: cmd.ErrOrStderr()}
		if err = (&writer{p: p, s: s, headers: headers}).inputs(cmd.Context(), cmd.InOrStdin()); errors.Is(err, errPreviewed) {
			err = nil
		}
		return err
	}
	takes, err := p.accepted(cmd)
	if err != nil {
		return err
	}
	s, ctx, done, err := p.Open(cmd, true, append(opts, kgo.ProducerBatchMaxBytes(max(takes.batchBytes, leastClientBatch)))...)
	if err != nil {
		return err
	}
	defer done()
	waiting, ctx, cancel := newStall(ctx, max(p.ResponseTimeout, time.Second), p.topic)
	defer cancel()
	s.Waits.Follow(waiting.awaited)
	w := &writer{p: p, s: s, headers: headers, takes: takes, waiting: waiting, progress: progress{first: p.in.Skip}}
	began := time.Now()
	ended := make(chan error, 1)
	go func() { ended <- w.inputs(ctx, cmd.InOrStdin()) }()
	select {
	case err = <-ended:
		err = cmp.Or(err, w.flush(ctx))
	case <-ctx.Done(): // reading may go on waiting for input
		err = ctx.Err()
	}
	fmt.Fprintf(s.Errs, "%d records, %d bytes acknowledged in %v\n", w.acked.Load(), w.bytes.Load(), time.Since(began).Round(time.Millisecond))
	if err != nil || ctx.Err() != nil || w.failure() != nil {
		s.Note(w.howFar())
	}
	if stalled := (stallError{}); errors.As(context.Cause(ctx), &stalled) {
		s.Note(s.Dialer.String())
		return cmp.Or(diagnose.FullDisks(context.WithoutCancel(ctx), s.Cluster), error(stalled))
	}
	if ctx.Err() != nil && w.failure() == nil {
		return errors.New("stopped before the end of the input was written")
	}
	if failed := w.failure(); !errors.Is(err, failed) { // send has returned it already if the input went on
		err = errors.Join(err, failed)
	}
	if takes.absent {
		return client.Needing(err, client.OnTopic(auth.Create, p.topic))
	}
	return err
}

// accepted holds a topic's limits on records.
type accepted struct {
	batchBytes int32 // the largest batch
	keysOnly   bool  // records without a key are refused
	absent     bool  // the topic does not exist yet
	retention  retention
}

// leastClientBatch is the smallest limit on batches that the client accepts, in bytes.
const leastClientBatch = 1024

// accepted returns the topic's limits. The client keeps its batches within the size limit, because the cluster rejects
// a larger batch even if each record is small.
func (p *producing) accepted(cmd *cobra.Command) (takes accepted, err error) {
	s, ctx, done, err := p.Open(cmd, false)
	if err != nil {
		return takes, err
	}
	defer done()
	limit := int64(config.DefaultMaxMessageBytes) // if the topic does not exist yet, or hides its configs
	all, err := s.Admin.DescribeTopicConfigs(ctx, p.topic)
	var denied *kadm.AuthError
	if errors.As(err, &denied) {
		_, err = s.Topic(ctx, p.topic) // a topic's writer need not see its configs
		takes.absent = errors.Is(err, kerr.UnknownTopicOrPartition)
		all = nil
		err = nil
	}
	if err != nil {
		return takes, err
	}
	configs := map[string]string{}
	for _, t := range all {
		takes.absent = errors.Is(t.Err, kerr.UnknownTopicOrPartition)
		if t.Err != nil && !takes.absent {
			s.Warn("the records are not checked against the topic's configs: " + cmp.Or(t.ErrMessage, t.Err.Error()))
		}

		for _, c := range t.Configs {
			configs[c.Key] = c.MaybeValue()
		}
	}
	if takes.absent {
		s.NoteSimilar(ctx, session.TopicKind, p.topic)
	}
	if n, err := strconv.ParseInt(configs["max.message.bytes"], 10, 32); err == nil {
		limit = n
	}
	policy := config.SplitList(configs["cleanup.policy"])
	takes.keysOnly = slices.Contains(policy, "compact")
	takes.retention = retentionOf(configs)
	takes.batchBytes = int32(min(limit, importer.MaxRecord))
	return takes, nil
}

func (p *producing) recordHeaders() ([]kgo.RecordHeader, error) {
	var out []kgo.RecordHeader
	for _, h := range p.headers {
		name, value, ok := strings.Cut(h, "=")
		if !ok {
			return nil, fmt.Errorf("--header %q is not name=value", h)
		}
		out = append(out, kgo.RecordHeader{Key: name, Value: []byte(value)})
	}
	return out, nil
}

// writer sends records and keeps the first failure.
type writer struct {
	p       *producing
	s       *session.Session
	headers []kgo.RecordHeader
	takes   accepted
	created *retention // that of a topic that was absent, once checkAge has needed it
	sent    int        // records read from the input, including those that --skip leaves out
	pending int        // bytes since the last flush; see fitBatch
	waiting *stall
	answers sync.WaitGroup // counts the records whose outcome the client has not reported yet
	progress
	acked atomic.Int64
	bytes atomic.Int64

	mu     sync.Mutex
	failed error
}

// inputs sends the records of the files, or of standard input if there are none.
func (w *writer) inputs(ctx context.Context, stdin io.Reader) error {
	in := importer.Reader{Options: w.p.in, Note: w.s.Note, Send: func(r *kgo.Record) error { return w.send(ctx, r) }}
	return in.ReadAll(session.Prompted(stdin))
}

func (w *writer) failure() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.failed
}

// send gives a record with its key and value to the client. It waits while the client's buffer is
// full. The record may be nil if --skip leaves it out.
func (w *writer) send(ctx context.Context, r *kgo.Record) error {
	if err := w.failure(); err != nil {
		return err
	}
	w.sent++
	if w.sent <= w.p.in.Skip {
		return nil
	}
	if w.p.timestamp != nil {
		r.Timestamp = w.p.timestamp(time.Now())
	}
	if err := w.checkAge(ctx, r); err != nil {
		return err
	}
	if w.takes.keysOnly && r.Key == nil {
		return fmt.Errorf("record %d has no key, and %s is compacted, which keeps the latest record of each key: %s", w.sent, w.p.topic, keyHelp)
	}
	if err := w.p.schemas.encode(r, w.p.in.Format == importer.CSV); err != nil {
		return fmt.Errorf("record %d: %w", w.sent, err)
	}
	r.Topic = w.p.topic
	if len(r.Headers) == 0 {
		r.Headers = w.headers
	} else {
		r.Headers = append(r.Headers, w.headers...)
	}
	if !w.p.keepPartitions {
		r.Partition = w.p.partition
	}
	if w.p.preview {
		return w.show(r)
	}
	if err := w.fitBatch(ctx, r); err != nil {
		return err
	}
	number := w.sent - 1
	w.waiting.sent()
	w.sending()
	w.answers.Add(1)
	w.s.Client.Produce(ctx, r, func(r *kgo.Record, err error) {
		defer w.answers.Done()
		w.waiting.answered()
		if err == nil {
			w.written(number)
			if w.acked.Add(1) == 1 && w.takes.absent {
				w.s.Note(fmt.Sprintf("the topic %s did not exist, and was created with the cluster's defaults", w.p.topic))
			}
			w.bytes.Add(int64(len(r.Key) + len(r.Value)))
			return
		}
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.failed == nil {
			w.failed = fmt.Errorf("record %d was not acknowledged: %w", number+1, w.explain(ctx, r, err))
		}
	})
	return ctx.Err()
}

// fitBatch enforces a batch size limit below leastClientBatch, by flushing before r if r would exceed the limit. A
// record that exceeds it alone is sent in its own batch, because it may fit once it is compressed.
func (w *writer) fitBatch(ctx context.Context, r *kgo.Record) error {
	if w.takes.batchBytes >= leastClientBatch {
		return nil
	}
	const recordFraming, headerFraming = 21, 4 // bytes at most, in so small a batch
	size := recordFraming + len(r.Key) + len(r.Value)
	for _, h := range r.Headers {
		size += headerFraming + len(h.Key) + len(h.Value)
	}
	w.pending += size
	if record.BatchOverhead+w.pending <= int(w.takes.batchBytes) {
		return nil
	}
	w.pending = size
	return cmp.Or(w.flush(ctx), w.failure())
}

// flush waits for the outcome of every record that was sent. The client's Flush does not wait for
// records that the client has refused before buffering them.
func (w *writer) flush(ctx context.Context) error {
	if err := w.s.Client.Flush(ctx); err != nil {
		return err
	}
	w.answers.Wait()
	return nil
}

// errPreviewed ends the reading of the input after a preview.
var errPreviewed = errors.New("previewed")

// previewRecords is how many records a preview shows.
const previewRecords = 5

// show prints a record instead of writing it.
func (w *writer) show(r *kgo.Record) error {
	b, err := json.Marshal(client.NewRecord(r))
	if err != nil {
		return err
	}
	if _, err := fmt.Fprintf(w.s.Out, "%s\n", b); err != nil {
		return err
	}
	if w.sent-w.p.in.Skip >= previewRecords {
		return errPreviewed
	}
	return nil
}

const keyHelp = "give all records one with --key, or each its own with --key-separator or --key-column"

const schemaHelp = "a topic with schema validation needs --subject TOPIC-value or --key-subject TOPIC-key, unless " +
	"chronik topic describe shows another subject.name.strategy"

// explainViolation finds the reason for POLICY_VIOLATION, which a missing topic's policy and a mirror both answer.
func (w *writer) explainViolation(ctx context.Context, err error) error {
	ctx, cancel := context.WithTimeout(ctx, w.s.ResponseTimeout)
	defer cancel()

	if violation := w.s.CreationViolation(ctx, w.p.topic); violation != nil {
		return fmt.Errorf("the topic does not exist, and was not created: %w", violation)
	}
	return fmt.Errorf("%w (a mirror is read-only until chronik link promote)", err)
}

// explain adds a suggested action to producer errors that have a common cause.
func (w *writer) explain(ctx context.Context, r *kgo.Record, err error) error {
	switch {
	case errors.Is(err, kerr.InvalidRecord) && r.Key == nil:
		return fmt.Errorf("%w (a compacted topic needs keys: %s; %s)", err, keyHelp, schemaHelp)
	case errors.Is(err, kerr.InvalidRecord):
		return fmt.Errorf("%w (%s)", err, schemaHelp)
	case errors.Is(err, kerr.InvalidTimestamp) && r.Timestamp.After(time.Now()):
		days := time.Until(r.Timestamp)/(24*time.Hour) + 2
		return fmt.Errorf("%w (to allow times so far ahead, run: chronik topic alter %s --set message.timestamp.after.max.ms=%dd)", err, w.p.topic, days)
	case errors.Is(err, kerr.PolicyViolation):
		return w.explainViolation(ctx, err)
	case errors.Is(err, kerr.MessageTooLarge):
		return fmt.Errorf("%w (each record must fit the topic's max.message.bytes before compression)", err)
	case w.p.lacks(r.Partition):
		return fmt.Errorf("%s has no partition %d: chronik topic describe %s lists those that it has", w.p.topic, r.Partition, w.p.topic)
	}
	return err
}
