package command

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/table"
)

func statusCommand(o *options) *cobra.Command {
	return &cobra.Command{
		Use:     "status NAMESPACE.TABLE",
		Short:   "Show a table's rows, lag and gaps",
		Long:    "Show a table's rows, lag and gaps. The exit code is 1 if the topic does not continue where the table ends.",
		Example: "  chronik table status shop.orders --catalog lake.properties",
		Args:    cobra.ExactArgs(1),
		RunE:    o.status,
	}
}

func (o *options) status(cmd *cobra.Command, args []string) error {
	catalog, name, err := o.open(args[0])
	if err != nil {
		return err
	}
	defer catalog.Close()
	cluster, ctx, done, err := o.connect(cmd)
	if err != nil {
		return err
	}
	defer done()
	s, err := table.Describe(ctx, cluster, catalog, name, newDisplay(cmd.ErrOrStderr()))
	if err != nil {
		return err
	}
	if err := o.session.Print(s, func() { o.printStatus(cmd.OutOrStdout(), s) }); err != nil || s.Problem == "" {
		return err
	}
	return errors.New(s.Problem)
}

func (o *options) printStatus(out io.Writer, s *table.Status) {
	line := func(name string, value any) { fmt.Fprintf(out, "%-13s%v\n", name, value) }
	line("table", s.Table)
	line("location", s.Location)
	if s.Topic == "" {
		line("last commit", "none")
		return
	}
	line("topic", s.Topic)
	line("group", s.Group)
	line("rows", fmt.Sprintf("%d in %s, %s", s.Rows, counted(s.Files, "file"), client.Size(s.Bytes)))
	line("undecoded", s.Undecoded)
	line("last commit", fmt.Sprintf("%s (%v ago)", s.LastCommit.Format(time.RFC3339), time.Since(s.LastCommit).Round(time.Second)))
	line("lag", client.Number(s.Lag))
	line("past gaps", s.Continued)
	if o.dir != "" {
		line("DuckDB", duckDBQuery(s.Location))
	}
	var partitions, gaps [][]string
	for _, p := range s.Partitions {
		partitions = append(partitions, []string{fmt.Sprint(p.Partition), client.Number(p.Offset), client.Number(p.End), client.Number(p.Lag)})
	}
	fmt.Fprintln(out)
	o.session.Table("PARTITION OFFSET END LAG", partitions)
	for _, g := range s.Gaps {
		gaps = append(gaps, []string{g.Time.Format(time.RFC3339), fmt.Sprint(g.Partition), string(g.Cause), client.Number(g.From), client.Number(g.To)})
	}
	if len(gaps) > 0 {
		fmt.Fprintln(out)
		o.session.Table("GAP PARTITION CAUSE STOPPED-AT CONTINUED-AT", gaps)
	}
}
