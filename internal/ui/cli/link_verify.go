package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"sync"

	"github.com/spf13/cobra"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/storage/objformat"
	"github.com/chronik-go/chronik/internal/ui/session"
)

// comparedTopic is a line of link verify.
type comparedTopic struct {
	Topic      string `json:"topic"`
	Equal      int64  `json:"equal"`
	Compacted  int64  `json:"compacted"`
	Lag        int64  `json:"lag"`
	Difference string `json:"difference,omitempty"`
}

// check returns nil if a mirror topic in the given state equals its source or is catching up with it.
func (t comparedTopic) check(state string) error {
	switch {
	case t.Difference != "":
		return fmt.Errorf("%s differs from its source", t.Topic)
	case state == "failed", t.Lag > 0 && (state == "paused" || state == "waiting"):
		return fmt.Errorf("%s lacks %d offsets, and its state is %s: see chronik link status", t.Topic, t.Lag, state)
	}
	return nil
}

func linkVerify(o *session.Options) *cobra.Command {
	var what adminapi.LinkCommand
	return &cobra.Command{Use: "verify NAME [TOPIC...]", Short: "Compare every mirrored record with the source cluster", Args: cobra.MinimumNArgs(1),
		Long: "Compare every mirrored record with the source cluster: offset, key, value, headers, timestamp, and " +
			"whether it was aborted. The nodes read both sides up to the first open transaction. The clusters compact " +
			"independently, so in a compacted topic, records found on one side only are just counted.",
		RunE: linkAction(o, &what, func(ctx context.Context, s *session.Session) error {
			l, err := describeLink(ctx, s, what.Name, what.Topics)
			if err != nil {
				return err
			}
			var lines [][]string
			var result error
			if len(l.Mirrors) == 0 {
				result = fmt.Errorf("link %s has no topics yet", l.Name)
			}
			all := []comparedTopic{}
			for _, m := range l.Mirrors {
				s.Waits.Set("the nodes to compare " + m.Name + " with its source")
				t, err := compareTopic(ctx, s, what, m)
				if err != nil {
					return err
				}
				result = errors.Join(result, t.check(l.State(m)))
				all, lines = append(all, t), append(lines, []string{t.Topic, fmt.Sprint(t.Equal), fmt.Sprint(t.Compacted),
					fmt.Sprint(t.Lag), cmp.Or(t.Difference, "none")})
			}
			return cmp.Or(s.Print(all, func() { s.Table("TOPIC EQUAL COMPACTED LAG DIFFERENCE", lines) }), result)
		})}
}

func compareTopic(ctx context.Context, s *session.Session, what adminapi.LinkCommand, m adminapi.MirrorStatus) (comparedTopic, error) {
	var mu sync.Mutex
	t := comparedTopic{Topic: m.Name}
	if !m.ReadOnly() {
		t.Lag = m.Lag
	}
	err := objformat.Parallel(clock.System{}, len(m.Partitions), 4, func(i int) error {
		step := what
		step.Topics, step.Partition = []string{m.Name}, int32(i)
		for end := int64(math.MaxInt64); step.From < end; {
			result, err := insist(ctx, s, func() (*adminapi.LinkResult, error) { return sendLinkCommand(ctx, s, step) })
			if err != nil {
				return fmt.Errorf("%s-%d: %w", m.Name, i, err)
			}
			c := result.Compared
			step.From, end = c.Next, min(end, c.End)
			mu.Lock()
			if t.Equal, t.Compacted = t.Equal+c.Equal, t.Compacted+c.Compacted; c.Difference != "" {
				t.Difference, end = fmt.Sprintf("partition %d: %s", i, c.Difference), 0
			}
			if step.From >= end {
				t.Lag += c.Lag
			}
			mu.Unlock()
		}
		return nil
	})
	return t, err
}
