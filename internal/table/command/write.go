package command

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"runtime/debug"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/table"
)

const (
	// memoryGoal makes the garbage collector keep the process below 512 MiB.
	memoryGoal = 320 << 20
	// lastCommitTimeout ends before the 30 seconds that Kubernetes gives a pod to stop.
	lastCommitTimeout = 25 * time.Second
)

// writeOptions are the flags that write and write-all share.
type writeOptions struct {
	*options
	cfg   table.Config
	setup setupFlags
}

func (o *writeOptions) register(cmd *cobra.Command, everyUsage string) {
	f := cmd.Flags()
	config.DurationVar(f, &o.cfg.Every, "every", 5*time.Minute, everyUsage)
	config.DurationVar(f, &o.cfg.SchemaWait, "schema-wait", time.Minute, "how long a record on a standby waits for the link to copy its schema")
	f.BoolVarP(&o.cfg.UntilEnd, "until-end", "e", false, "exit once the table has the records that were committed at the start")
	o.setup.register(f)
	o.registry.AddFlag(cmd.Flags(), "to read the topic "+client.SchemasTopic)
}

func writeCommand(shared *options) *cobra.Command {
	o := &writeOptions{options: shared, setup: setupFlags{partitionBy: "none"}}
	cmd := &cobra.Command{
		Use:   "write TOPIC NAMESPACE.TABLE",
		Short: "Keep an Iceberg table up to date with a topic",
		Long: `Keep an Iceberg table up to date with a topic, and create the table if necessary.

Each committed record becomes exactly one row, even if the command is killed or runs twice.
The fields of registered Avro, Protobuf and JSON Schema values become columns.
If records were deleted or replaced, the command names their offsets and exits with 1.
Ctrl-C and SIGTERM commit the records that were read.`,
		Example: `  chronik table write orders shop.orders --dir lake --until-end
  chronik table write orders shop.orders --catalog lake.properties --partition-by 'day(_time)'`,
		Args: cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			return o.run(cmd, args[1], func(reading, committing context.Context, cfg table.Config) error {
				cfg.Topic.Name = args[0]
				return o.write(reading, committing, cmd, cfg)
			})
		},
	}

	o.register(cmd, "the time between commits; 128 MiB of files and a table's first rows are committed sooner")
	cmd.Flags().Var(&o.cfg.ContinueAt, "continue-at",
		"with --until-end, continue after a gap at: table (the first record that the table lacks), start, end, or PARTITION:OFFSET,...")
	return cmd
}

// run checks the flags, connects, and calls write with a config that lacks only the topic's name and the observer.
func (o *writeOptions) run(cmd *cobra.Command, name string, write func(reading, committing context.Context, cfg table.Config) error) (err error) {
	cfg := o.cfg
	if cfg.Every <= 0 {
		return errors.New("--every must be positive, such as 30s")
	}
	if cfg.ContinueAt.Given() && !cfg.UntilEnd {
		return errors.New("--continue-at needs --until-end, because a service would accept new gaps at each restart: " +
			"run the command once with both flags, and then without them")
	}
	cfg.Setup, err = o.setup.parse(cmd.Flags())
	if err != nil {
		return err
	}

	if cfg.Catalog, cfg.Table, err = o.open(name); err != nil {
		return err
	}
	defer cfg.Catalog.Close()
	cluster, reading, done, err := o.connect(cmd)
	if err != nil {
		return err
	}
	defer done()
	if err := cluster.UseFastFailover(); err != nil {
		return err
	}

	if os.Getenv("GOMEMLIMIT") == "" {
		previous := debug.SetMemoryLimit(memoryGoal)
		defer debug.SetMemoryLimit(previous)
	}
	committing, release := outlast(reading)
	defer release()

	cfg.Topic.Cluster = cluster
	cfg.Schemas = o.schemaLookup().Schema
	return write(reading, committing, cfg)
}

func (o *writeOptions) write(reading, committing context.Context, cmd *cobra.Command, cfg table.Config) error {
	display := newDisplay(cmd.ErrOrStderr())
	display.suggestQuery = o.dir != ""
	if !cfg.UntilEnd {
		display.Note(fmt.Sprintf("writing %s to %s, with a commit every %v and when the command is stopped", cfg.Topic.Name, cfg.Table, cfg.Every))
	}

	cfg.Observer = display
	progress, err := table.Write(reading, committing, cfg)
	display.erase()
	if err != nil {
		return err
	}
	result := struct {
		Table string `json:"table"`
		table.Progress
	}{cfg.Table.String(), progress}
	return o.session.Print(result, func() { fmt.Fprintf(cmd.OutOrStdout(), "wrote %s to %s\n", counted(progress.Rows, "row"), cfg.Table) })
}

// outlast returns the context for commits. It ends lastCommitTimeout after reading, or at a second signal.
func outlast(reading context.Context) (committing context.Context, release func()) {
	committing, cancel := context.WithCancel(context.WithoutCancel(reading))
	var watching sync.WaitGroup
	watching.Go(func() {
		defer cancel()
		select {
		case <-committing.Done():
			return
		case <-reading.Done():
		}
		// Wrappers such as timeout send one signal twice, to the process and to its group.
		select {
		case <-committing.Done():
		case <-time.After(time.Second):
		}
		again, stop := signal.NotifyContext(committing, os.Interrupt, syscall.SIGTERM)
		defer stop()
		select {
		case <-again.Done():
		case <-time.After(lastCommitTimeout - time.Second):
		}
	})
	return committing, func() {
		cancel()
		watching.Wait()
	}
}

// schemaLookup returns the lookup that all tables of the process share.
func (o *options) schemaLookup() *table.SchemaLookup {
	l := &table.SchemaLookup{Cluster: o.session.Cluster}
	if o.registry.URLs != "" {
		l.Registry = o.registry.Get
	}
	return l
}
