package recordcmd

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/admin/diagnose"
	"github.com/chronik-go/chronik/internal/base/printable"
	"github.com/chronik-go/chronik/internal/records/search"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/ui/session"
)

// consuming has the flags and the state of chronik consume.
type consuming struct {
	*session.Options
	topics     []string
	group      string
	share      sharing
	from       string
	until      string
	where      string
	wanted     *search.Search // nil without --where
	count      int
	untilEnd   bool
	verbose    bool
	partitions []int32
	isolation  string
	format     string
	null       bool
	layout     format // nil without --format
	schemas    decoding
	// uncommitted has, for each partition with an offset to commit, the last printed record or a transaction marker
	// after it. The client's rebalance callbacks change the map only during polls.
	uncommitted map[record.TopicPartition]*kgo.Record
	// member is true while the consumer has an assignment of its group.
	member atomic.Bool
}

// ConsumeCommand returns chronik consume.
func ConsumeCommand() *cobra.Command {
	c := &consuming{Options: &session.Options{}, uncommitted: map[record.TopicPartition]*kgo.Record{}}
	cmd := session.AddFlags(&cobra.Command{Use: "consume TOPIC...", Short: "Consume records from topics and print them", Args: cobra.MinimumNArgs(1),
		Long: "Consume records and print one value per line, until Ctrl-C, --count or --until-end. With --group the " +
			"command joins a consumer group, shares the partitions with the other members and commits offsets. --from " +
			"sets the start position. " + client.PositionHelp + ".\n\n" +
			"With --share the command consumes jobs from a queue as a member of a share group. A new group begins with " +
			"the earliest job, unless its share.auto.offset.reset is set. With --ack it prints each job, and then " +
			"acknowledges it.\n\n" +
			"With --exec it acts as a worker. It runs the shell command once per job, passes the job on standard input, " +
			"and renews the job's acquisition lock while the command runs. Exit code 0 accepts the job, and any other " +
			"releases it for a later retry, unless it is a --reject-code. " +
			"The variables JOB_TOPIC, JOB_PARTITION, JOB_OFFSET and JOB_ATTEMPT describe the job.\n\n" +
			"With --until-end, exit code 0 means that the output is complete. It fails if records are deleted before " +
			"they are read, or stay behind an open transaction for --timeout. In a compacted topic, it reads on until " +
			"it has every key.\n\n" +
			"In a --format, " + formatHelp + ". No newline is appended.",
		Example: "  chronik consume orders --from yesterday --until-end\n  chronik consume orders -f '%p %o %k: " +
			"%v\\n'\n  chronik consume orders -e -o json >orders.json    # chronik produce --input json writes them again",
		RunE: func(cmd *cobra.Command, args []string) error {
			c.topics = args
			c.schemas.required = c.schemas.on
			if !cmd.Flags().Changed("decode") {
				// Decoding that only a terminal turns on must not change the exit code.
				c.schemas.required = c.where != "" || cmd.Flags().Changed("registry")
				c.schemas.on = c.format == "" && !strings.EqualFold(c.Output, "json") && (cmd.Flags().Changed("registry") ||
					c.share.command == "" && onScreen(cmd.OutOrStdout()))
			}
			return c.run(cmd)
		}}, c.Options)
	f := cmd.Flags()
	f.StringVarP(&c.group, "group", "g", "", "consume as a member of this consumer group")
	f.StringVar(&c.share.group, "share", "", "consume jobs as a member of this share group")
	f.StringVar(&c.share.ack, "ack", "", "with --share, print each job and acknowledge it: accept, release or reject")
	f.StringVar(&c.share.command, "exec", "", "with --share, a shell command to run for each job")
	c.share.worker.register(f)
	f.StringVar(&c.from, "from", "", "the start position; default: start. With --group: start or end, for partitions "+
		"without a committed offset")
	f.StringVar(&c.until, "until", "", "stop before this position in each partition, or at its current end offset")
	f.StringVar(&c.where, "where", "", "print only records with "+search.Help)
	f.IntVarP(&c.count, "count", "n", 0, "stop after this many records")
	f.BoolVarP(&c.untilEnd, "until-end", "e", false, "stop after the records that the topics had when the command started")
	f.BoolVarP(&c.verbose, "verbose", "v", false, "also print partition, offset, timestamp, key and headers")
	f.Int32SliceVarP(&c.partitions, "partition", "p", nil, "read only these partitions (not with --group)")
	f.StringVar(&c.isolation, "isolation", "committed",
		"the isolation level: committed (read_committed), or all (read_uncommitted), which includes aborted and "+
			"open transactions")
	f.StringVarP(&c.format, "format", "f", "", `print each record with this kcat format string, for example '%k %v\n'`)
	f.BoolVarP(&c.null, "null", "Z", false, "print NULL instead of an empty string for a null key or value")
	c.schemas.flags(cmd, c.Options)
	_ = cmd.RegisterFlagCompletionFunc("isolation", cobra.FixedCompletions([]string{"all", "committed"}, cobra.ShellCompDirectiveNoFileComp))
	return cmd
}

// committed reports whether records of aborted and open transactions are left out.
func (c *consuming) committed() bool { return c.isolation == "committed" }

func (c *consuming) groupOptions() ([]kgo.Opt, error) {
	if c.group == "" {
		return nil, nil
	}
	switch {
	case len(c.partitions) > 0:
		return nil, errors.New("--partition can't be used with --group: the group assigns the partitions")
	case c.untilEnd:
		return nil, errors.New("--until-end can't be used with --group, because other members may read the rest: use --count")
	}
	reset := kgo.NewOffset().AtStart()
	switch c.from {
	case "", "start":
	case "end":
		reset = kgo.NewOffset().AtEnd()
	default:
		return nil, errors.New("with --group, --from is start or end; to move the group's offsets, use: chronik group seek")
	}
	// This member must not commit offsets of partitions that it has lost: other members read on
	// from the group's offsets there.
	forget := func(_ context.Context, _ *kgo.Client, lost map[string][]int32) {
		c.member.Store(false)
		for topic, partitions := range lost {
			for _, p := range partitions {
				delete(c.uncommitted, record.TopicPartition{Topic: topic, Partition: p})
			}
		}
	}
	return []kgo.Opt{kgo.ConsumerGroup(c.group), kgo.ConsumeTopics(c.topics...), kgo.ConsumeResetOffset(reset),
		kgo.DisableAutoCommit(), kgo.BlockRebalanceOnPoll(),
		kgo.OnPartitionsRevoked(forget), kgo.OnPartitionsLost(forget), kgo.KeepControlRecords(),
		kgo.OnPartitionsAssigned(func(context.Context, *kgo.Client, map[string][]int32) { c.member.Store(true) })}, nil
}

func (c *consuming) run(cmd *cobra.Command) error {
	if err := cmp.Or(c.readSelection(), c.share.worker.check(cmd.Flags())); err != nil {
		return err
	}
	if cmd.Flags().Changed("exec") && strings.TrimSpace(c.share.command) == "" {
		return errors.New("--exec is empty, which would accept every job without processing it: specify a command")
	}
	c.share.isolationSet = cmd.Flags().Changed("isolation")
	options := c.groupOptions
	if cmd.Flags().Changed("share") || c.share.ack != "" || c.share.command != "" {
		options = c.shareOptions
	}
	opts, err := options()
	if err == nil {
		err = c.readFormat()
	}
	if err != nil {
		return err
	}
	c.isolation = strings.ToLower(c.isolation)
	switch {
	case c.committed():
		opts = append(opts, kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	case c.isolation != "all":
		return fmt.Errorf("--isolation is all or committed, not %q", c.isolation)
	}
	if err := c.NoteSimilarGroup(cmd, cmp.Or(c.group, c.share.group)); err != nil {
		return err
	}
	s, ctx, done, err := c.Open(cmd, true, opts...)
	if err != nil {
		return err
	}
	defer done()
	s.NoteMissingTopics(ctx, c.topics...)
	s.Waits.Follow(func() string { return c.awaited(s.Waits) })
	s.Out = printable.Raw(s.Out) // Records are bytes.
	c.schemas.start(s)
	r := &reader{c: c, s: s, source: s.Client, out: bufio.NewWriterSize(s.Out, 64<<10), checked: map[record.TopicPartition]int64{}}
	if c.share.group != "" {
		return r.takeJobs(ctx)
	}
	if c.untilEnd {
		// The client discards a response that arrives too slowly, and fetches all of it again. So the request timeout
		// follows --timeout, bounded by the client's default and its maximum.
		patience := kgo.RequestTimeoutOverhead(min(max(c.ResponseTimeout, 10*time.Second), 15*time.Minute))
		// Probes (see tail.go) would queue behind the fetches of a shared client, so fetches get a client of their own.
		// Probes use the session's client, whose lookups keep the brokers' addresses current.
		r.sizer = newFetchSizer()
		r.source, err = c.Connect(ctx, s.Dialer, s.Errs, append(slices.Clone(s.Client.Opts()), patience, kgo.WithHooks(r.sizer),
			kgo.KeepControlRecords())) // Without the markers, each transaction would leave a gap.
		if err != nil {
			return err
		}
		defer r.source.Close()
	}
	if c.group == "" {
		if err := r.assign(ctx); err != nil {
			return err
		}
	}
	r.explainSearch()
	err = r.readPasses(ctx)
	r.explainSearch()
	if c.group != "" {
		// Commit the printed records, also after Ctrl-C, and leave the group, so that other members
		// take over at once.
		last, cancel := context.WithTimeout(context.WithoutCancel(ctx), c.ResponseTimeout)
		defer cancel()
		err = errors.Join(err, r.commit(last))
		s.Client.AllowRebalance()
		err = errors.Join(err, s.Client.LeaveGroupContext(last))
	}
	return err
}

// reader prints records.
type reader struct {
	c        *consuming
	s        *session.Session
	source   *kgo.Client // fetches the records: the session's client, or with --until-end another
	sizer    *fetchSizer // with --until-end, limits the responses whose records are decompressed
	out      *bufio.Writer
	line     []byte // is used again for each record
	printed  int
	searched int                             // with --where
	topics   kadm.TopicDetails               // with --until-end, as they were at the start: probes must not read a new topic of the same name
	ends     map[record.TopicPartition]int64 // with --until-end, the ends of the partitions that are not read to their end yet
	next     map[record.TopicPartition]int64 // with --until-end, the offset after the last record that was read of each partition
	failing  time.Time                       // with --until-end, since when a partition can't be read and no records come
	checked  map[record.TopicPartition]int64 // with --until-end, the offset up to which checkGap has found the batches readable
	probed   kgo.Fetches                     // with --until-end, the records that a probe has found, for the next poll
	stuck    []stuckPartition                // the partitions in which the last poll has met a batch that can't be parsed
	passes   map[record.TopicPartition]*pass // with --until-end, the current pass over each partition
	lacks    error                           // with --until-end, the first reason why the output is incomplete
}

// commit commits the records printed since the last time for the group.
func (r *reader) commit(ctx context.Context) error {
	if len(r.c.uncommitted) == 0 {
		return nil
	}
	if err := r.s.Client.CommitRecords(ctx, slices.Collect(maps.Values(r.c.uncommitted))...); err != nil {
		return r.s.WithFullDisks(ctx, fmt.Errorf("committing: %w", err))
	}
	clear(r.c.uncommitted)
	return nil
}

func (r *reader) loop(ctx context.Context) error {
	outside := time.Now() // since when the consumer has not been in its group
	for !r.finished() {
		fetches, err := r.poll(ctx)
		if ctx.Err() != nil {
			return r.interrupted()
		}
		if err != nil {
			return err
		}
		if r.c.group == "" || r.c.member.Load() {
			outside = time.Now()
		} else if time.Since(outside) >= max(r.c.ResponseTimeout, time.Second) {
			r.s.Note(fmt.Sprintf("still waiting to join the group %s: %v", r.c.group, cmp.Or(diagnose.FullDisks(ctx, r.s.Cluster), errNoCause)))
			outside = time.Now()
		}
		r.forgetDeleted(fetches)
		if err := r.printAll(ctx, fetches); err != nil {
			return errors.Join(err, r.flush())
		}
		if err := r.flush(); err != nil { // before their offsets are committed
			return err
		}
		if r.c.untilEnd && !r.finished() {
			if err := r.approachEnds(ctx, fetches); err != nil {
				return err
			}
		}
		if r.c.group != "" {
			if err := r.commit(ctx); err != nil && ctx.Err() == nil {
				if !comesBack(err) {
					return err
				}
				fmt.Fprintln(r.s.Errs, "trying again:", err)
			}
			r.s.Client.AllowRebalance()
		}
	}
	return nil
}

// interrupted returns the command's result after Ctrl-C.
func (r *reader) interrupted() error {
	if r.c.untilEnd || r.c.count > 0 || r.c.share.worker.UntilEmpty {
		return fmt.Errorf("stopped after %d records, before the requested end", r.printed)
	}
	return nil
}

// printAll prints records until the reader is finished. A group member also receives transaction markers. It commits
// their offsets, because they would otherwise count as lag, unless a marker follows a record that was left unread.
func (r *reader) printAll(ctx context.Context, fetches kgo.Fetches) error {
	unread := map[record.TopicPartition]bool{}
	for rec := range fetches.RecordsAll() {
		tp := record.TopicPartition{Topic: rec.Topic, Partition: rec.Partition}
		if r.finished() {
			unread[tp] = unread[tp] || !rec.Attrs.IsControl()
		} else if err := r.take(ctx, rec); err != nil {
			return err
		}
		if r.c.group != "" && !unread[tp] {
			r.c.uncommitted[tp] = rec
		}
	}
	return nil
}

// flush writes the printed records. If that fails, it is unknown which of them were written, so
// none may be committed.
func (r *reader) flush() error {
	err := r.out.Flush()
	if err != nil {
		clear(r.c.uncommitted)
	}
	return err
}

var errNoCause = errors.New("chronik group describe shows its members, and chronik cluster status the cluster's problems")

// poll waits for records: with --until-end until none have come for quietFor, with --group for
// --timeout, otherwise forever.
func (r *reader) poll(ctx context.Context) (kgo.Fetches, error) {
	if probed := r.probed; probed != nil {
		r.probed = nil
		return probed, nil
	}
	if err := r.checkStuck(ctx); err != nil {
		return nil, err
	}
	if r.c.untilEnd || r.c.group != "" {
		limit := quietFor
		if r.c.group != "" {
			limit = max(r.c.ResponseTimeout, time.Second)
		}
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, limit)
		defer cancel()
	}
	fetches := r.source.PollRecords(ctx, maxPoll)
	for _, e := range fetches.Errors() {
		if r.noteStuck(e) {
			continue
		}
		if errors.Is(e.Err, kerr.InconsistentGroupProtocol) {
			return nil, fmt.Errorf("%s is a group of another kind (for a share group, use --share): %w", r.c.group, e.Err)
		}
		if errors.Is(e.Err, kerr.KafkaStorageError) {
			return nil, fmt.Errorf("%s-%d: %w The cause is a disk or object storage: see chronik cluster status", e.Topic, e.Partition, e.Err)
		}
		if !joinsAgain(e.Err) && (ctx.Err() == nil || !errors.Is(e.Err, ctx.Err())) {
			if e.Topic == "" { // An error of the group has no partition.
				return nil, e.Err
			}
			if e.Partition < 0 { // It concerns the whole topic.
				return nil, fmt.Errorf("%s: %w", e.Topic, e.Err)
			}
			return nil, fmt.Errorf("%s-%d: %w", e.Topic, e.Partition, e.Err)
		}
	}
	return fetches, nil
}

// joinsAgain reports whether the client lost its group membership for a transient reason, such as a
// coordinator change. The client then rejoins automatically.
func joinsAgain(err error) bool {
	var lost *kgo.ErrGroupSession
	return errors.As(err, &lost) && comesBack(lost.Err)
}

// comesBack reports whether a group member can recover from an error: the coordinator has moved or is unresponsive, or
// the member must rejoin the group.
func comesBack(err error) bool {
	if session.IsTransient(err) || kgo.IsRetryableBrokerErr(err) || errors.Is(err, context.DeadlineExceeded) {
		return true
	}
	return slices.ContainsFunc([]*kerr.Error{kerr.UnknownMemberID, kerr.IllegalGeneration, kerr.RebalanceInProgress,
		kerr.StaleMemberEpoch, kerr.FencedMemberEpoch},
		func(e *kerr.Error) bool { return errors.Is(err, e) })
}

// maxPoll is how many records are taken from the client at once.
const maxPoll = 10_000

func (r *reader) finished() bool { return r.counted() || r.c.untilEnd && len(r.ends) == 0 }

// counted reports whether the reader has printed --count records.
func (r *reader) counted() bool { return r.c.count > 0 && r.printed >= r.c.count }

// take prints a fetched record, unless it is a transaction marker or lies outside of the requested offsets.
func (r *reader) take(ctx context.Context, rec *kgo.Record) error {
	if err := r.checkGap(ctx, rec); err != nil {
		return err
	}
	if r.c.untilEnd && !r.advance(rec) || rec.Attrs.IsControl() {
		return nil
	}
	return r.print(ctx, rec)
}

func (r *reader) print(ctx context.Context, rec *kgo.Record) error {
	if wanted, err := r.decodeWanted(ctx, rec); !wanted {
		return err
	}

	r.printed++
	if r.s.Output == "json" {
		return json.NewEncoder(r.out).Encode(client.NewRecord(rec))
	}
	r.line = r.c.layout.append(r.line[:0], rec)
	_, err := r.out.Write(r.line)
	return err
}

// readFormat reads --format. Without it, a record is printed as its value, or with --verbose as a
// line with its other parts.
func (c *consuming) readFormat() (err error) {
	null := ""
	if c.null {
		null = "NULL"
	}
	switch {
	case c.format != "" && (c.verbose || strings.EqualFold(c.Output, "json")):
		return errors.New("--format defines the output: leave out --verbose and -o json")
	case c.format != "":
		c.layout, err = parseFormat(c.format, null)
	case c.verbose:
		c.layout = format{func(out []byte, r *kgo.Record) []byte { return appendVerbose(out, r, null) }}
	default:
		c.layout, err = parseFormat(`%s\n`, null)
	}
	return err
}

func appendVerbose(out []byte, r *kgo.Record, null string) []byte {
	key := string(r.Key)
	value := r.Value
	if r.Key == nil {
		key = null
	}
	if r.Value == nil {
		value = []byte(null)
	}
	var headers []string
	for _, h := range r.Headers {
		headers = append(headers, fmt.Sprintf("%s=%s", h.Key, h.Value))
	}
	return fmt.Appendf(out, "%s-%d@%d\t%s\t%s\t%s\t%s\n", r.Topic, r.Partition, r.Offset, r.Timestamp.UTC().Format(time.RFC3339Nano),
		client.OrDash(key), client.OrDash(strings.Join(headers, ",")), value)
}

// awaited says what a consumer waits for, until its first records arrive.
func (c *consuming) awaited(w *session.Waits) string {
	switch {
	case w.Fetched.Load():
		return ""
	case c.group != "" && !c.member.Load():
		return "the group " + c.group + " to assign partitions"
	}
	return "records in " + strings.Join(c.topics, ", ")
}
