package cli

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/admin/change"
	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/printable"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/ui/session"
)

func txnCommand() *cobra.Command {
	o := &session.Options{}
	cmd := session.AddFlags(&cobra.Command{Use: "txn", Short: "Inspect transactions and abort hanging ones",
		Long: "Inspect transactions and abort hanging ones. A read_committed consumer can't read past a partition's " +
			"oldest open transaction."}, o)
	cmd.AddCommand(txnList(o), txnDescribe(o), txnAbort(o), txnFindHanging(o))
	return cmd
}

func txnList(o *session.Options) *cobra.Command {
	var states []string
	var longer time.Duration
	cmd := &cobra.Command{Use: "list", Aliases: []string{"ls"}, Short: "List transactional ids", Args: cobra.NoArgs,
		RunE: o.Run(func(ctx context.Context, s *session.Session, _ []string) error {
			req := kmsg.NewPtrListTransactionsRequest()
			req.StateFilters, req.DurationFilterMillis = states, -1
			if longer > 0 {
				req.DurationFilterMillis = longer.Milliseconds()
			}
			rows, err := s.Transactions(ctx, req)
			s.NoteFiltered(ctx, len(rows), "transactional ids", client.Need{Operation: auth.Describe, Type: auth.TransactionalID, Name: auth.Wildcard})
			return errors.Join(s.Print(rows, func() {
				var lines [][]string
				for _, r := range rows {
					lines = append(lines, []string{r.ID, r.State, fmt.Sprint(r.ProducerID), fmt.Sprint(r.Node)})
				}
				s.Table("ID STATE PRODUCER COORDINATOR", lines)
			}), err)
		})}
	cmd.Flags().StringSliceVar(&states, "state", nil, "list only ids whose transaction is in one of these states, such as Ongoing or Empty")
	config.DurationVar(cmd.Flags(), &longer, "longer-than", 0, "list only transactions that have been open for longer, such as 10m")
	return cmd
}

func txnDescribe(o *session.Options) *cobra.Command {
	return &cobra.Command{Use: "describe ID...", Short: "Describe transactions and their partitions", Args: cobra.MinimumNArgs(1),
		RunE: o.Run(func(ctx context.Context, s *session.Session, ids []string) error {
			var out []client.TransactionDetail
			for _, id := range ids {
				d, err := s.DescribeTransaction(ctx, id)
				if err != nil {
					return fmt.Errorf("transactional id %s: %w", id, err)
				}
				out = append(out, d)
			}
			return s.Print(out, func() {
				for _, d := range out {
					started := "no open transaction"
					if d.Started != nil {
						started = "open since " + *d.Started
					}
					fmt.Fprintf(s.Out, "%s: %s, producer %d epoch %d, timeout %s, %s\n",
						printable.Line(d.ID), d.State, d.ProducerID, d.Epoch, d.Timeout, started)
					for _, p := range d.Partitions {
						if p.Missing {
							fmt.Fprintf(s.Out, "  %s-%d does not exist any more, and the transaction's records there "+
								"are lost: create the topic, and write them again\n", p.Topic, p.Partition)
							continue
						}
						fmt.Fprintf(s.Out, "  %s-%d\n", p.Topic, p.Partition)
					}
				}
			})
		})}
}

func txnAbort(o *session.Options) *cobra.Command {
	var topic, started string
	var partition int32
	var start int64
	var do session.Consent
	cmd := &cobra.Command{Use: "abort [ID]", Short: "Abort a transaction",
		Long: "Abort the open transaction of a transactional id, and fence its producer, which can't write until it " +
			"restarts. A commit that is already decided is not undone. " + session.ConsentHelp + "\n\n" +
			"To abort a transaction reported by find-hanging, pass --topic, --partition and --start-offset. Only do that " +
			"if no producer uses it.",
		Example: "  chronik txn abort payments-1 --execute\n" +
			"  chronik txn abort --topic orders --partition 3 --start-offset 4711 --execute",
		Args: cobra.MaximumNArgs(1),
		RunE: o.Run(func(ctx context.Context, s *session.Session, args []string) error {
			switch {
			case len(args) == 1 && topic == "":
				return s.Make(ctx, change.AbortTransaction{ID: args[0], Started: started}, do)
			case len(args) == 0 && topic != "" && partition >= 0 && start >= 0:
				return s.Make(ctx, change.AbortHanging{Topic: topic, Partition: partition, Start: start}, do)
			}
			return errors.New("name a transactional id, or --topic, --partition and --start-offset of a transaction that hangs")
		})}
	f := cmd.Flags()
	f.StringVar(&topic, "topic", "", "the topic of the hanging transaction")
	f.Int32Var(&partition, "partition", -1, "its partition")
	f.Int64Var(&start, "start-offset", -1, "the transaction's first offset in the partition")
	f.StringVar(&started, "started", "", "abort only the transaction that is open since this time, as txn describe prints it")
	cmd.MarkFlagsMutuallyExclusive("started", "topic")
	do.Flag(f)
	return cmd
}

func txnFindHanging(o *session.Options) *cobra.Command {
	var topics []string
	var longer time.Duration
	cmd := &cobra.Command{Use: "find-hanging", Short: "Find hanging transactions",
		Long: "Find hanging transactions, which are open in a partition but unknown to any coordinator. They never " +
			"complete, and they block read_committed consumers.\n\n" +
			"You need the describe permission on all transactional ids. Otherwise live transactions that you may not " +
			"describe are listed too.",
		Args: cobra.NoArgs,
		RunE: o.Run(func(ctx context.Context, s *session.Session, _ []string) error {
			s.NoteMissingTopics(ctx, topics...)
			rows, err := s.Hanging(ctx, topics, longer)
			if err != nil {
				return err
			}
			var lines [][]string
			for _, p := range rows {
				lines = append(lines, []string{p.Topic, fmt.Sprint(p.Partition), strconv.FormatInt(p.Start, 10), fmt.Sprint(p.ProducerID), p.LastWrite})
			}
			return s.Print(rows, func() { s.Table("TOPIC PARTITION START_OFFSET PRODUCER LAST_WRITE", lines) })
		})}
	cmd.Flags().StringSliceVarP(&topics, "topic", "t", nil, "search only these topics")
	config.DurationVar(cmd.Flags(), &longer, "longer-than", time.Minute, "list only transactions that have been idle for longer than this")
	return cmd
}
