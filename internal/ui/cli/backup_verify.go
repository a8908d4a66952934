package cli

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/storage/objformat"
	"github.com/chronik-go/chronik/internal/storage/objstore"
	"github.com/chronik-go/chronik/internal/ui/session"
)

// verified is the result of backup verify.
type verified struct {
	Topics     int      `json:"topics"`
	Partitions int      `json:"partitions"`
	Bytes      int64    `json:"bytes"`
	Faults     []string `json:"faults"`
	Repaired   []string `json:"repaired,omitempty"`
}

// backupCheck is one run of backup verify.
type backupCheck struct {
	name    string
	cluster *session.Session // nil without --repair
}

func backupVerify(o *session.Options) *cobra.Command {
	var address string
	var repair bool
	cmd := &cobra.Command{Use: "verify NAME", Short: "Download a backup from object storage and verify every byte; needs no cluster", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			check := backupCheck{name: args[0]}
			if err := objformat.CheckBackupName(check.name); err != nil {
				return err
			}

			if repair {
				s, ctx, end, err := o.Open(cmd, true, kgo.RequestTimeoutOverhead(min(max(o.ResponseTimeout, 10*time.Second), 15*time.Minute)))
				if err != nil {
					return err
				}
				defer end()

				s.Waits.Set("the backup to be verified and repaired")
				cmd.SetContext(ctx) // The session catches Ctrl-C, which must end the downloads too.
				check.cluster = s
			}
			return inBucket(o, cmd, cmp.Or(address, os.Getenv(remoteVariable)), check.run)
		}}
	cmd.Flags().StringVar(&address, "remote-url", "", "the object storage URL; "+remoteVariable+" sets the default")
	cmd.Flags().BoolVar(&repair, "repair", false, "have the running cluster upload corrupt or missing objects again, if it still has their records")
	return cmd
}

// run returns nil if the backup is intact, or has been repaired completely.
func (c backupCheck) run(ctx context.Context, s *session.Session, store objstore.Store) error {
	m, err := objformat.ManifestOf(ctx, store, c.name)
	if err != nil {
		return err
	}

	cache := objformat.NewCache(store, clock.System{}, 8<<20)
	defer cache.Close()
	v := verified{Topics: len(m.Topics), Faults: []string{}}
	for _, t := range m.Topics {
		c.verifyTopic(ctx, cache, t, &v)
	}
	if ctx.Err() != nil {
		return fmt.Errorf("interrupted after %d repairs, before the whole backup was verified", len(v.Repaired))
	}

	err = s.Print(v, func() {
		findings := strings.Join(slices.Concat(v.Repaired, v.Faults), "\n")
		fmt.Fprintf(s.Out, "%d topics, %d partitions, %s\n%s\n", v.Topics, v.Partitions, client.Size(v.Bytes), cmp.Or(findings, "no damage found"))
	})
	if len(v.Faults) == 0 {
		return err
	}

	advice := "add --repair, so that the nodes upload what they still have"
	if c.cluster != nil {
		advice = "if the cause above can't be fixed, create a new backup now, and verify it"
	}
	return fmt.Errorf("backup %s can't be fully restored, nor can other backups that share these objects: %s", c.name, advice)
}

// verifyTopic adds the results of a topic's partitions to v.
func (c backupCheck) verifyTopic(ctx context.Context, cache *objformat.Cache, t objformat.Topic, v *verified) {
	repaired := make([][]objformat.Object, len(t.Partitions))
	errs := make([]error, len(t.Partitions))
	_ = objformat.Parallel(clock.System{}, len(errs), 8, func(i int) error { // One fault must not hide others.
		folder := objformat.FolderOf(t.ID, int32(i))
		repaired[i], errs[i] = objformat.Verify(ctx, cache, folder, t.Partitions[i], c.repairer(ctx, t.Name, int32(i)))
		return nil
	})

	for i, pin := range t.Partitions {
		v.Partitions++
		v.Bytes += pin.Bytes
		for _, o := range repaired[i] {
			v.Repaired = append(v.Repaired, fmt.Sprintf("%s-%d: offsets %d to %d: repaired", t.Name, i, o.From, o.To-1))
		}
		if errs[i] == nil {
			continue
		}
		for line := range strings.SplitSeq(errs[i].Error(), "\n") {
			v.Faults = append(v.Faults, fmt.Sprintf("%s-%d: %s", t.Name, i, line))
		}
	}
}

// repairer returns the function that repairs a partition's objects, or nil without --repair.
func (c backupCheck) repairer(ctx context.Context, topic string, partition int32) func(offset int64) error {
	if c.cluster == nil {
		return nil
	}
	return func(offset int64) error {
		ctx, cancel := context.WithTimeout(ctx, c.cluster.ResponseTimeout)
		defer cancel()
		return c.cluster.RepairObject(ctx, c.name, adminapi.BackupObject{Topic: topic, Partition: partition, Offset: offset})
	}
}
