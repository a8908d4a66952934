package recordcmd

import (
	"errors"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/admin/change"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/records"
	"github.com/chronik-go/chronik/internal/records/serde"
	"github.com/chronik-go/chronik/internal/ui/session"
)

// erasing has the flags of chronik topic erase.
type erasing struct {
	*session.Options
	key      string
	format   serde.Format
	schemas  encoder
	wait     bool
	patience time.Duration
	consent  session.Consent
}

// EraseCommand returns chronik topic erase.
func EraseCommand(o *session.Options) *cobra.Command {
	e := &erasing{Options: o}
	cmd := &cobra.Command{
		Use: "erase TOPIC --key KEY", Short: "Remove a key's records from a compacted topic and from the nodes' disks",
		Long: "Remove a key's records from a compacted topic and from the files of all its replicas. The command reads the " +
			"whole topic, writes a tombstone to each partition that has the key, and has these partitions compacted at once. " +
			"The tombstone keeps the key itself for delete.retention.ms. It is safe to repeat the command.\n\n" +
			"It names the backups, standbys and tables that may still have the records. For a topic that is not compacted it " +
			"says when retention removes them, and fails.",
		Example: "  chronik topic erase customers --key 4711 --wait\n" +
			"  chronik topic erase customers --key '{\"id\":4711}' --key-subject customers-key --wait",
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error { return e.run(cmd, args[0]) },
	}

	f := cmd.Flags()
	f.StringVarP(&e.key, "key", "k", "", "the key whose records are removed")
	f.Var(&e.format, "key-format", "encode the key: "+serde.Help)
	e.schemas.key.part = records.Key
	f.StringVar(&e.schemas.key.subject, "key-subject", "", "serialize the key, which is JSON, with the latest schema of this subject")
	f.StringVar(&e.schemas.key.message, "key-message", "", "with --key-subject, the key's Protobuf message type; default: the first")
	e.schemas.flag(cmd, o)
	f.BoolVar(&e.wait, "wait", false, "wait until no replica has the records")
	config.DurationVar(f, &e.patience, "wait-timeout", 5*time.Minute, "with --wait, fail after this long, and name the replicas that are left")
	e.consent.DryFlag(f)

	cmd.MarkFlagsMutuallyExclusive("key-format", "key-subject")
	return cmd
}

func (e *erasing) run(cmd *cobra.Command, topic string) error {
	if e.patience <= 0 {
		return errors.New("--wait-timeout must be above 0")
	}
	erase, err := change.ParseEraseKey(topic, e.key, e.format)
	if err != nil {
		return err
	}
	if e.wait {
		erase.Wait = e.patience
	}

	if err := e.schemas.load(cmd); err != nil {
		return err
	}
	r := &kgo.Record{Key: erase.Key}
	if err := e.schemas.encode(r, false); err != nil {
		return err
	}
	erase.Key = r.Key
	erase.HasSchema = e.schemas.key.Schema != nil

	s, ctx, done, err := e.Open(cmd, true) // Reading the topic may take long.
	if err != nil {
		return err
	}
	defer done()

	err = s.Make(ctx, erase, e.consent)
	s.NoteMisspelt(ctx, cmd, err)
	return err
}
