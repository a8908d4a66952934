package cli

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/admin/change"
	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/ui/session"
)

// This file has the commands on topics whose effect can't be undone (see session.Consent).

func topicGrow(o *session.Options) *cobra.Command {
	var to string
	var do session.Consent
	cmd := &cobra.Command{Use: "grow TOPIC... --partitions N", Short: "Increase the partition count of topics", Args: cobra.MinimumNArgs(1),
		Long: "Increase the partition count of topics. Keys then map to different partitions, so per-key ordering is " +
			"not preserved across the change. " + session.ConsentHelp,
		RunE: o.Run(func(ctx context.Context, s *session.Session, names []string) error {
			if to == "" {
				return errors.New("--partitions is missing: give the number of partitions that the topic should have")
			}

			grow, err := change.ParseGrowTopics(names, to)
			if err != nil {
				return err
			}
			return s.Make(ctx, grow, do)
		})}
	cmd.Flags().StringVarP(&to, "partitions", "p", "", "the new total `number` of partitions")
	do.DryFlag(cmd.Flags())
	do.Flag(cmd.Flags())
	return cmd
}

// trimRow is a partition after a trim.
type trimRow struct {
	Partition int32 `json:"partition"`
	Start     int64 `json:"start_offset"`
}

// trimPlan is a partition before a trim, and the effect that the trim would have.
type trimPlan struct {
	trimRow
	Before  int64 `json:"new_start_offset"`
	Offsets int64 `json:"deleted_offsets"`
	End     int64 `json:"end_offset"`
}

func topicTrim(o *session.Options) *cobra.Command {
	var before string
	var partitions []int32
	var do session.Consent
	cmd := &cobra.Command{Use: "trim TOPIC --before POSITION", Short: "Delete a topic's oldest records", Args: cobra.ExactArgs(1),
		Long: "Delete a topic's oldest records, up to a position in each partition. " + session.ConsentHelp + " " + client.PositionHelp + ".",
		RunE: o.Run(func(ctx context.Context, s *session.Session, names []string) error {
			if before == "" {
				return errors.New("--before is missing: give the position up to which records should be deleted. " + client.PositionHelp)
			}
			found, err := s.Resolve(ctx, names[0], before, partitions)
			if err != nil {
				return err
			}
			if err := s.TruncationProtection(ctx, found.Topic); err != nil {
				return err
			}
			if !do.Yes {
				return showTrim(s, found)
			}
			return trimTopic(ctx, s, found)
		})}
	cmd.Flags().StringVar(&before, "before", "", "delete the records before this position")
	cmd.Flags().Int32SliceVar(&partitions, "partition", nil, "only these partitions")
	do.Flag(cmd.Flags())
	return cmd
}

func showTrim(s *session.Session, found client.TopicPosition) error {
	rows := []trimPlan{}
	for _, p := range found.All {
		rows = append(rows, trimPlan{trimRow{p.Partition, p.Log.Start}, p.At, p.At - p.Log.Start, p.Log.End})
	}
	return errors.Join(s.Print(rows, func() {
		var lines [][]string
		for _, r := range rows {
			lines = append(lines, []string{fmt.Sprint(r.Partition), fmt.Sprint(r.Start), fmt.Sprint(r.Before), fmt.Sprint(r.Offsets), fmt.Sprint(r.End)})
		}
		s.Table("PARTITION START NEW-START DELETED END", lines)
	}), session.ErrNotExecuted)
}

func trimTopic(ctx context.Context, s *session.Session, found client.TopicPosition) error {
	at := kadm.Offsets{}
	for _, p := range found.All {
		at.AddOffset(found.Topic, p.Partition, p.At, -1)
	}
	deleted, err := s.Admin.DeleteRecords(ctx, at)
	if err != nil {
		return err
	}
	var errs []error
	rows := []trimRow{}
	for _, r := range deleted.Sorted() {
		if errors.Is(r.Err, kerr.PolicyViolation) {
			r.Err = fmt.Errorf("%w (a mirror follows the trims of its source, and cleanup.policy=compact allows none)", r.Err)
		}
		if r.Err != nil {
			errs = append(errs, fmt.Errorf("%s-%d: %w", r.Topic, r.Partition, r.Err))
			continue
		}
		rows = append(rows, trimRow{r.Partition, r.LowWatermark})
	}
	errs = append(errs, s.Print(rows, func() {
		var lines [][]string
		for _, r := range rows {
			lines = append(lines, []string{fmt.Sprint(r.Partition), fmt.Sprint(r.Start)})
		}
		s.Table("PARTITION START", lines)
	}))
	return errors.Join(errs...)
}

func topicDelete(o *session.Options) *cobra.Command {
	var do deletion
	cmd := &cobra.Command{Use: "delete TOPIC...", Short: "Delete topics and all their records", Args: cobra.MinimumNArgs(1),
		Long: "Delete topics and all their records. " + session.ConsentHelp,
		RunE: o.Run(func(ctx context.Context, s *session.Session, args []string) error {
			names, err := do.names(ctx, s, args, session.TopicNames)
			if len(names) == 0 {
				return err
			}
			if !do.Yes {
				return errors.Join(showDelete(ctx, s, names), deletionProtections(ctx, s, names))
			}
			all, err := s.Admin.DeleteTopics(ctx, names...)
			if err != nil {
				return err
			}
			var errs []error
			for _, r := range all.Sorted() {
				if r.Err != nil {
					errs = append(errs, fmt.Errorf("%s: %w", r.Topic, client.Refusal(r.Err, r.ErrMessage)))
					continue
				}
				fmt.Fprintf(s.Errs, "%s deleted\n", r.Topic)
			}
			return errors.Join(errs...)
		})}
	do.flags(cmd)
	return cmd
}

// deletionProtections returns an error for each topic that its policy protects from deletion.
func deletionProtections(ctx context.Context, s *session.Session, names []string) error {
	var errs []error
	for _, name := range names {
		errs = append(errs, s.DeletionProtection(ctx, name))
	}
	return errors.Join(errs...)
}

// deleteRow is a topic that would be deleted.
type deleteRow struct {
	Name       string `json:"name"`
	Partitions int    `json:"partitions"`
	Records    int64  `json:"records"` // the number of offsets in its logs; -1: unknown
	Bytes      int64  `json:"bytes"`   // of one replica of each partition; -1: unknown
}

func showDelete(ctx context.Context, s *session.Session, names []string) error {
	details, err := s.DescribePermittedTopics(ctx, names, false)
	if err != nil {
		return err
	}
	rows := []deleteRow{}
	for _, d := range details {
		row := deleteRow{Name: d.Name, Partitions: len(d.Partitions)}
		for _, p := range d.Partitions {
			if p.Start < 0 || p.End < 0 || row.Records < 0 {
				row.Records = -1
			} else {
				row.Records += p.End - p.Start
			}
			if p.Bytes < 0 || row.Bytes < 0 {
				row.Bytes = -1
			} else {
				row.Bytes += p.Bytes
			}
		}
		rows = append(rows, row)
	}
	return errors.Join(s.Print(rows, func() {
		var lines [][]string
		for _, r := range rows {
			lines = append(lines, []string{r.Name, strconv.Itoa(r.Partitions), client.Number(r.Records), client.Number(r.Bytes)})
		}
		s.Table("TOPIC PARTITIONS RECORDS BYTES", lines)
	}), session.ErrNotExecuted)
}
