package cli

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/printable"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/ui/session"
)

func linkPromote(o *session.Options) *cobra.Command {
	var what adminapi.LinkCommand
	cmd := &cobra.Command{Use: "promote NAME [TOPIC...]", Short: "Make mirror topics writable once they have caught up " +
		"with their stopped source", Args: cobra.MinimumNArgs(1),
		PreRunE: func(cmd *cobra.Command, _ []string) error {
			if cmd.Flag("skip").Changed && !what.Force {
				return errors.New("--skip needs --force")
			}
			return nil
		},
		RunE: linkAction(o, &what, func(ctx context.Context, s *session.Session) error { return promote(ctx, s, what) })}
	f := cmd.Flags()
	f.BoolVar(&what.All, "all", false, "all mirrors of the link")
	f.BoolVar(&what.Force, "force", false, "fail over without contacting the source; unreplicated records are lost, "+
		"and open transactions are aborted")
	f.Int64Var(&what.Skip, "skip", 100_000_000,
		"with --force: the number of offsets to skip in each partition, so that lost offsets are not reused")
	return executeFlag(cmd, &what)
}

// insist retries try until it succeeds or --timeout has elapsed.
func insist[T any](ctx context.Context, s *session.Session, try func() (T, error)) (T, error) {
	for began := time.Now(); ; {
		v, err := try()
		if err == nil || time.Since(began) > s.ResponseTimeout || clock.Sleep(ctx, clock.System{}, 300*time.Millisecond) != nil {
			return v, err
		}
	}
}

// describeLink describes a link with only the given topics, which must be sorted. An empty list selects all topics.
func describeLink(ctx context.Context, s *session.Session, name string, topics []string) (client.Link, error) {
	ctx, cancel := context.WithTimeout(ctx, s.ResponseTimeout)
	defer cancel()
	links, err := s.DescribeLinks(ctx, name)
	if err != nil {
		return client.Link{}, err
	}
	l := links[0]
	l.Mirrors = slices.DeleteFunc(l.Mirrors, func(m adminapi.MirrorStatus) bool {
		_, named := slices.BinarySearch(topics, m.Name)
		return !named && len(topics) > 0
	})
	for i, topic := range topics {
		if i == len(l.Mirrors) || l.Mirrors[i].Name != topic {
			return l, fmt.Errorf("%q is not a mirror of link %s: chronik link status %[2]s lists them", topic, name)
		}
	}
	return l, nil
}

func promote(ctx context.Context, s *session.Session, what adminapi.LinkCommand) error {
	result, err := sendLinkCommand(ctx, s, what)
	if err != nil {
		return err
	}
	versions := map[string]int64{}
	for _, t := range result.Topics {
		versions[t.Name] = t.Version
	}
	names := slices.Sorted(maps.Keys(versions))
	underWay := func(m adminapi.MirrorStatus) bool {
		return m.Version < versions[m.Name] || m.Stage == metadata.Draining || m.Stage == metadata.Promoting
	}
	s.Waits.Set("the mirrors to catch up and become writable")
	for began := time.Now(); ; {
		l, err := insist(ctx, s, func() (client.Link, error) { return describeLink(ctx, s, what.Name, names) })
		if err != nil {
			return fmt.Errorf("stopped waiting; the operation continues in the cluster: %w", err)
		}
		done := !what.Execute || !slices.ContainsFunc(l.Mirrors, underWay)
		awaited := names
		if done {
			awaited = nil
		}
		for _, note := range l.PromotionNotes(awaited) {
			s.Note(printable.Line(note))
		}
		if done {
			return printPromotion(s, l, what)
		}
		_ = clock.Sleep(ctx, clock.System{}, min(100*time.Millisecond+time.Since(began)/20, time.Second)) // If ctx has ended, the next request fails.
	}
}

func printPromotion(s *session.Session, l client.Link, what adminapi.LinkCommand) error {
	err := s.Print(l.Mirrors, func() {
		if printMirrors(s, l); !what.Force {
			return
		}
		var lines [][]string
		for _, m := range l.Mirrors {
			for _, p := range m.Partitions {
				line := []string{m.Name, fmt.Sprint(p.Index), fmt.Sprint(p.End), fmt.Sprint(p.Lag), config.Milliseconds(p.LagMs).String(), fmt.Sprint(p.Open)}
				if p.End < 0 {
					line = append(line[:2], "?", "?", "?", "?")
				}
				lines = append(lines, line)
			}
		}
		fmt.Fprint(s.Out, "\nThe source's records from the offset LOST-FROM on are lost: AT-LEAST so many, written WITHIN this time before the promotion.\n\n")
		s.Table("TOPIC PARTITION LOST-FROM AT-LEAST WITHIN ABORTED-TRANSACTIONS", lines)
	})
	for _, m := range l.Mirrors {
		if m.Missed > 0 {
			s.Note(fmt.Sprintf("groups skip %d offsets of %s, which the source deleted before they were copied", m.Missed, m.Name))
		}
	}
	if !what.Execute {
		err = errors.Join(err, session.ErrNotExecuted)
		for _, m := range l.Mirrors {
			if !what.Force && l.State(m) == "failed" {
				err = errors.Join(err, fmt.Errorf("%s has failed, so only --force promotes it", m.Name))
			}
		}
	} else if i := slices.IndexFunc(l.Mirrors, func(m adminapi.MirrorStatus) bool { return m.ReadOnly() }); i >= 0 {
		return fmt.Errorf("%s is still a mirror: %s", l.Mirrors[i].Name, l.Mirrors[i].Note)
	}
	return err
}
