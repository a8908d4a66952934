package command

import (
	"cmp"
	"context"
	"fmt"
	"log"
	"strings"

	"github.com/spf13/cobra"

	"github.com/chronik-go/chronik/internal/table"
	"github.com/chronik-go/chronik/internal/table/iceberg"
)

type writeAllOptions struct {
	writeOptions
	exclude   []string
	adminAddr string
	showNames bool
}

func writeAllCommand(shared *options) *cobra.Command {
	o := &writeAllOptions{writeOptions: writeOptions{options: shared, setup: setupFlags{partitionBy: "day(_time)"}}}
	cmd := &cobra.Command{
		Use:   "write-all PATTERNS NAMESPACE",
		Short: "Keep an Iceberg table up to date for each topic that matches a pattern",
		Long: `Keep an Iceberg table up to date for each topic that matches a pattern, also for topics that are created later.

Patterns are separated by commas; * stands for any characters, and ? for one. Internal topics are left out.
A table has its topic's name in lower case, with underscores for dots and hyphens. Names that collide are refused.
A table that fails is tried again, and does not stop the others. With --until-end, the exit code is then 1.`,
		Example: `  chronik table write-all 'shop.*' shop --dir lake --until-end
  chronik table write-all '*' kafka --exclude 'test-*' --catalog lake.properties --admin-addr :9645`,
		Args: cobra.ExactArgs(2),
		RunE: o.writeAll,
	}

	o.register(cmd, "the time between each table's commits; a backlog is committed in parts of 32 MiB")
	cmd.Flags().StringSliceVar(&o.exclude, "exclude", nil, "leave out the topics that match these `patterns`")
	cmd.Flags().StringVar(&o.adminAddr, "admin-addr", "", "serve /healthz, /readyz and /metrics at this `address`, without authentication")
	cmd.Flags().BoolVar(&o.showNames, "show-names", false, "name a secured cluster's topics and tables in /metrics, instead of pseudonyms")
	return cmd
}

func (o *writeAllOptions) writeAll(cmd *cobra.Command, args []string) error {
	topics := table.Selection{Include: strings.Split(args[0], ","), Exclude: o.exclude}
	if err := topics.Validate(); err != nil {
		return err
	}

	namespace := args[1]
	anyTable := namespace + ".TABLE"
	return o.run(cmd, anyTable, func(reading, committing context.Context, cfg table.Config) error {
		lines := log.New(cmd.ErrOrStderr(), "", 0)
		pool := table.NewPool(table.PoolConfig{
			Writer:  cfg,
			Topics:  topics,
			Observe: func(name iceberg.Name) table.Observer { return &tableLog{lines: lines, name: name} },
			Note:    func(text string) { lines.Print(text) },
		})

		if o.adminAddr != "" {
			stop, err := o.serveAdmin(reading, pool)
			if err != nil {
				return err
			}
			defer stop()
		}
		if !cfg.UntilEnd {
			lines.Printf("writing the topics %s to the namespace %s, with a commit every %v", args[0], namespace, cfg.Every)
		}

		failure := pool.Run(reading, committing)
		return cmp.Or(failure, o.printReports(cmd, pool))
	})
}

func (o *writeAllOptions) printReports(cmd *cobra.Command, pool *table.Pool) error {
	reports, _ := pool.Reports()
	return o.session.Print(reports, func() {
		for _, r := range reports {
			if r.Problem == "" || r.Rows > 0 {
				fmt.Fprintf(cmd.OutOrStdout(), "wrote %s to %s\n", counted(r.Rows, "row"), r.Table)
			}
		}
	})
}

// tableLog implements table.Observer for one of many tables.
type tableLog struct {
	lines     *log.Logger
	name      iceberg.Name
	undecoded int64 // as of the last commit
}

// Note implements table.Observer.
func (l *tableLog) Note(text string) { l.lines.Printf("%s: %s", l.name, text) }

// Reading implements table.Observer. Turns are short, so their commits show the progress.
func (l *tableLog) Reading(table.Progress) {}

// Committed implements table.Observer.
func (l *tableLog) Committed(rows int64, p table.Progress) {
	if rows > 0 {
		l.Note(describeCommit(rows, p.Undecoded-l.undecoded, p))
	}
	l.undecoded = p.Undecoded
}
