package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/admin/change"
	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/storage/objformat"
	"github.com/chronik-go/chronik/internal/storage/objstore"
	"github.com/chronik-go/chronik/internal/ui/session"
)

// remoteVariable gives --remote-url its default, as it does for a server.
const remoteVariable = "CHRONIK_REMOTE_URL"

func backupCommand() *cobra.Command {
	o := &session.Options{}
	cmd := &cobra.Command{Use: "backup", Short: "Create, list, verify and delete online backups"}
	cmd.AddCommand(backupCreate(o), backupList(o), backupVerify(o), backupDelete(o))
	return session.AddFlags(cmd, o)
}

// executeAndWait sends a command to the cluster, and then polls done until it reports completion or has
// been failing for twice --timeout. confirm, if it is not nil, runs first, and its error stops the command.
func executeAndWait(o *session.Options, cmd *cobra.Command, what adminapi.BucketCommand,
	confirm func(context.Context, *session.Session) error, done func(context.Context, *session.Session) (bool, error),
) error {
	s, ctx, end, err := o.Open(cmd, true, kgo.RequestTimeoutOverhead(min(max(o.ResponseTimeout, 10*time.Second), 15*time.Minute)))
	if err != nil {
		return err
	}
	defer end()
	if confirm != nil {
		if err := confirm(ctx, s); err != nil {
			return err
		}
	}
	limited, cancel := context.WithTimeout(ctx, o.ResponseTimeout)
	err = s.Execute(limited, what)
	if cancel(); err != nil {
		return err
	}

	backoff := clock.Backoff{Min: 50 * time.Millisecond, Max: time.Second}
	for answered, pause := time.Now(), backoff.Min; ; pause = backoff.Next(pause) {
		limited, cancel := context.WithTimeout(ctx, o.ResponseTimeout)
		over, err := done(limited, s)
		if cancel(); err == nil {
			answered = time.Now()
		}
		if over || time.Since(answered) > 2*o.ResponseTimeout {
			return err
		}
		if clock.Sleep(ctx, clock.System{}, pause) != nil {
			return errors.New("stopped waiting; the operation continues in the cluster")
		}
	}
}

func backupCreate(o *session.Options) *cobra.Command {
	var wait bool
	cmd := &cobra.Command{Use: "create NAME", Short: "Back up all topics, groups, configs, users and ACLs to object storage", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := objformat.CheckBackupName(args[0]); err != nil {
				return err
			}
			return executeAndWait(o, cmd, adminapi.BucketCommand{Create: args[0]}, nil, func(ctx context.Context, s *session.Session) (bool, error) {
				if !wait {
					fmt.Fprintf(s.Errs, "backup %s has begun; chronik backup list shows when it is done\n", args[0])
					return true, nil
				}
				s.Waits.Set("the backup " + args[0] + " to complete")
				return backupEnded(ctx, s, args[0])
			})
		}}
	cmd.Flags().BoolVar(&wait, "wait", false, "wait for the backup to complete, and exit with an error if it fails")
	return cmd
}

func backupEnded(ctx context.Context, s *session.Session, name string) (bool, error) {
	st, err := s.DescribeBucket(ctx)
	if err != nil {
		return false, err
	}
	for _, b := range slices.Backward(st.Backups) {
		switch {
		case b.Name != name:
			continue
		case b.State == objformat.Done:
			return true, printBackups(s, []objformat.Backup{b})
		case b.State == objformat.Failed:
			return true, fmt.Errorf("backup %s has failed: %s", name, b.Note)
		}
		s.Note(b.Note)
		return false, nil
	}
	return false, fmt.Errorf("backup %s was deleted", name)
}

func printBackups(s *session.Session, all []objformat.Backup) error {
	return s.Print(append([]objformat.Backup{}, all...), func() {
		var lines [][]string
		for _, b := range all {
			size := "-"
			if b.State == objformat.Done {
				size = client.Size(b.Bytes)
			}
			lines = append(lines, []string{b.Name, b.Began.Format(time.RFC3339), string(b.State), size, client.OrDash(b.Note)})
		}
		s.Table("NAME BEGAN STATE SIZE NOTE", lines)
	})
}

// inBucket opens the object storage at address and runs work on it, with a session that is not connected to a cluster.
func inBucket(o *session.Options, cmd *cobra.Command, address string, work func(context.Context, *session.Session, objstore.Store) error) error {
	if address == "" {
		return errors.New("--remote-url is missing: pass the nodes' object storage URL, or set " + remoteVariable)
	}
	store, err := objstore.Open(address)
	if err != nil {
		return fmt.Errorf("--remote-url: %w", err)
	}
	if err := o.CheckOutput(); err != nil {
		return err
	}
	client := &objstore.Client{Store: store, Clock: clock.System{}, Timeout: max(o.ResponseTimeout, time.Second)}
	defer client.Close()
	defer session.Announce(cmd.ErrOrStderr(), session.Always("downloads from object storage"))()
	return work(cmp.Or(cmd.Context(), context.Background()), &session.Session{Options: o, Out: cmd.OutOrStdout(), Errs: cmd.ErrOrStderr()}, client)
}

func backupList(o *session.Options) *cobra.Command {
	var address string
	ofCluster := o.Run(func(ctx context.Context, s *session.Session, _ []string) error {
		st, err := s.DescribeBucket(ctx)
		if err != nil {
			return err
		}
		if st.Unlisted != "" {
			return errors.New("the backups are unknown: " + st.Unlisted)
		}
		for _, p := range client.BucketProblems(st.BucketUsage) {
			s.Note(p)
		}
		return printBackups(s, st.Backups)
	})
	cmd := &cobra.Command{Use: "list", Short: "List the backups", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			if address == "" {
				return ofCluster(cmd, args)
			}
			return inBucket(o, cmd, address, func(ctx context.Context, s *session.Session, store objstore.Store) error {
				all, err := objformat.DescribeBackups(ctx, store)
				if err == nil && len(all) == 0 {
					err = objformat.CheckUsed(ctx, store)
				}
				if err != nil {
					return err
				}
				return printBackups(s, all)
			})
		}}
	cmd.Flags().StringVar(&address, "remote-url", "", "read the list directly from this object storage URL, without a cluster")
	return cmd
}

func backupDelete(o *session.Options) *cobra.Command {
	var do session.Consent
	cmd := &cobra.Command{Use: "delete NAME", Short: "Delete a backup and the objects that nothing else references", Args: cobra.ExactArgs(1),
		Long: "Delete a backup and the objects that nothing else references. A backup in progress is cancelled. " + session.ConsentHelp,
		RunE: o.Run(func(ctx context.Context, s *session.Session, args []string) error {
			if !do.Yes {
				fmt.Fprintf(s.Errs, "backup %s would be deleted\n", args[0])
				return session.ErrNotExecuted
			}
			err := s.Execute(ctx, adminapi.BucketCommand{Delete: args[0]})
			if err == nil {
				fmt.Fprintf(s.Errs, "%s deleted\n", args[0])
			}
			return err
		})}
	do.Flag(cmd.Flags())
	return cmd
}

func topicRestore(o *session.Options) *cobra.Command {
	var what adminapi.BucketCommand
	var configs []string
	var do session.Consent
	var wait bool
	cmd := &cobra.Command{Use: "restore TOPIC", Short: "Restore a topic from a backup, or undelete a tiered topic within seven days", Args: cobra.ExactArgs(1),
		Long: "Restore a topic from a backup, or undelete a tiered topic within seven days. The command first warns if " +
			"retention.bytes will delete restored records. It then stops, unless you pass --execute.",
		RunE: func(cmd *cobra.Command, args []string) error {
			edits, err := change.ParseEdits(config.Topics, kadm.SetConfig, configs)
			if err != nil {
				return err
			}
			what.Restore, what.Configs = args[0], map[string]string{}
			for _, e := range edits {
				what.Configs[e.Name] = e.Value
			}
			name := cmp.Or(what.As, what.Restore)
			confirm := func(ctx context.Context, s *session.Session) error { return mayRestore(ctx, s, what, &do) }
			return executeAndWait(o, cmd, what, confirm, func(ctx context.Context, s *session.Session) (bool, error) {
				if !wait {
					fmt.Fprintf(s.Errs, "%s created; each partition serves clients once it has its records\n", name)
					return true, nil
				}
				s.Waits.Set("the partitions of " + name + " to be restored")
				return topicRestored(ctx, s, name)
			})
		}}
	cmd.Flags().StringVar(&what.From, "from", "", "the name of the backup, or "+objformat.Newest+" for the latest state in object storage")
	cmd.Flags().StringArrayVarP(&configs, "config", "c", nil, "override a backed-up topic config, as name=value; may be repeated")
	cmd.Flags().StringVar(&what.As, "as", "", "restore the topic under this name")
	cmd.Flags().BoolVar(&wait, "wait", false, "wait until all partitions are restored")
	do.Flag(cmd.Flags())
	return cmd
}

// mayRestore warns if retention will delete restored records, and returns an error if the restore must not
// begin. A failed preview does not stop it, because even a corrupt backup is worth restoring.
func mayRestore(ctx context.Context, s *session.Session, what adminapi.BucketCommand, do *session.Consent) error {
	const advice = "a restore with -c retention.bytes=-1 keeps them"
	limited, cancel := context.WithTimeout(ctx, s.ResponseTimeout)
	defer cancel()
	expiring, err := s.PreviewRestore(limited, what)
	for _, e := range expiring {
		s.Warn(e.String() + "; " + advice)
	}
	switch {
	case ctx.Err() != nil:
		return errors.New("interrupted: nothing was restored")
	case do.Given && !do.Yes:
		if err == nil && len(expiring) == 0 {
			s.Note("retention would keep the restored records")
		}
		return cmp.Or(err, session.ErrNotExecuted)
	case !do.Yes && len(expiring) > 0:
		return session.ErrNotExecuted
	case err != nil:
		s.Note("could not check whether retention will delete restored records; " + advice)
	}
	return nil
}

func topicRestored(ctx context.Context, s *session.Session, name string) (bool, error) {
	ends, unready := s.Admin.ListEndOffsets(ctx, name)
	unready = cmp.Or(unready, ends.Error())
	st, err := s.DescribeTopicInBucket(ctx, name)
	if errors.Is(unready, kerr.TopicAuthorizationFailed) { // A restore needs no permission on its topic.
		unready = nil
		if st.Partitions == 0 || st.Serving < st.Partitions || st.Restoring > 0 {
			unready = fmt.Errorf("you may not describe %s, and not all its partitions report that they are restored; "+
				"the restore continues, and chronik cluster status shows what is left", name)
		}
	}
	switch {
	case err != nil:
		return false, err
	case unready == nil && len(st.Losses) > 0:
		return true, fmt.Errorf("%s is restored only in part: %s", name, lossesOf(name, st))
	case unready == nil:
		fmt.Fprintf(s.Errs, "%s restored\n", name)
		return true, nil
	}
	for _, p := range client.BucketProblems(st) {
		s.Note(p)
	}
	if st.Restoring > 0 {
		return false, nil
	}
	return false, unready
}

// lossesOf lists the records that a restored topic has lost. If the status has a truncated list, lossesOf also names
// every affected partition.
func lossesOf(topic string, st adminapi.BucketUsage) string {
	text := strings.Join(st.Losses, "\n")
	gaps := slices.Sorted(slices.Values(st.Gaps[topic]))
	if more := len(gaps) - len(st.Losses); more > 0 {
		text += fmt.Sprintf("\nand %d more, listed in the nodes' logs; records are lost in the partitions %v", more, gaps)
	}
	return text
}
