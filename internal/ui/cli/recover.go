//go:build unix

package cli

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/cluster/controller/bootstrap"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/service/recovery"
	"github.com/chronik-go/chronik/internal/ui/inspect"
	"github.com/chronik-go/chronik/internal/ui/session"
)

type recoverOptions struct {
	keep                     []int32
	execute, cancel, unfence bool
}

func recoverCommand() *cobra.Command {
	var o recoverOptions
	cmd := &cobra.Command{
		Use:   "recover DIR",
		Short: "Recover a cluster that has lost its quorum, from a surviving node's data directory",
		Long: "Recover a cluster that has permanently lost its metadata quorum. Run it on one stopped survivor, and " +
			"list the other survivors with --keep. At the node's next start the survivors become the whole cluster, " +
			"keeping its id, topics, offsets, groups, users and ACLs. Records that are neither on a survivor nor in " +
			"object storage are permanently lost. Without --execute the command only shows its plan.",
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return o.run(config.ExpandHome(args[0]), cmd.OutOrStdout())
		},
	}
	f := cmd.Flags()
	f.Int32SliceVar(&o.keep, "keep", nil, "the ids of the other survivors, separated by commas; they follow this node automatically")
	f.BoolVar(&o.execute, "execute", false, "apply the recovery instead of showing the plan")
	f.BoolVar(&o.cancel, "cancel", false, "undo --execute, if the node has not yet recovered the cluster")
	f.BoolVar(&o.unfence, "unfence", false, "unfence a node that stopped because the cluster was recovered without it")
	cmd.MarkFlagsMutuallyExclusive("cancel", "keep", "unfence")
	return cmd
}

func (o *recoverOptions) run(dir string, out io.Writer) error {
	if inspect.IsRunning(dir) {
		return fmt.Errorf("a server is running on %s: stop it first", dir)
	}
	if info, err := os.Stat(filepath.Join(dir, bootstrap.FileName)); err == nil && (o.execute || o.cancel || o.unfence) {
		if owner := int(info.Sys().(*syscall.Stat_t).Uid); owner != os.Geteuid() {
			return fmt.Errorf("%s belongs to the user with id %d: run the command as that user, or the node could not read its files", dir, owner)
		}
		lock, err := vfs.OS{}.Lock(filepath.Join(dir, "LOCK"))
		if err != nil {
			return err
		}
		defer lock.Close()
	}
	if o.unfence {
		return unfence(dir, out)
	}
	plan, err := recovery.Read(vfs.OS{}, dir, o.keep)
	switch {
	case err != nil:
		return err
	case o.cancel:
		if err = plan.Cancel(); err == nil {
			fmt.Fprintf(out, "The recovery is cancelled: node %d belongs to its old cluster again.\n"+
				"Nodes of --keep may follow it already, as their logs say: stop those, and run --cancel on their directories too.\n", plan.Node)
		}
		return err
	case len(plan.Lost) == 0 && !plan.Scheduled:
		fmt.Fprintln(out, "Nothing to recover: the cluster has no other nodes than the survivors. Start them.")
		return nil
	}
	if err := printRecovery(out, plan); err != nil {
		return err
	}
	if !o.execute {
		return session.ErrNotExecuted
	}
	if err := plan.Schedule(); err != nil {
		return err
	}
	fmt.Fprintf(out, "\nDone. Start the nodes %v with their usual settings. The log of node %d then has the recovered "+
		"ends, and the open transactions that it aborts.\n"+
		"Committed transactions may lack lost records, and groups may be past work whose results are lost.\n"+
		"Links with mirrors are paused until you resume them or promote their topics.\n"+
		"After that, start the nodes %v with empty data directories. Topics get their replicas back by themselves.\n",
		append([]int32{plan.Node}, plan.Keep...), plan.Node, plan.Lost)
	return nil
}

func unfence(dir string, out io.Writer) error {
	if err := recovery.Unfence(vfs.OS{}, dir); err != nil {
		return err
	}
	fmt.Fprintln(out, "The node can start in its old cluster again. Stop all nodes of the recovered cluster first, or it is fenced again.\n"+
		"The old cluster lacks the records that were written since the recovery. If it has a bucket, chronik cluster status names an object to delete there.")
	return nil
}

func printRecovery(out io.Writer, plan *recovery.Plan) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintf(w, "Cluster %s continues with the nodes %v, and gives up the nodes %v.\n\n", plan.Cluster, append([]int32{plan.Node}, plan.Keep...), plan.Lost)
	fmt.Fprintln(w, "TOPIC\tPARTITIONS\tSTART\tEND\tMAY BE MISSING")
	for rest := plan.Partitions; len(rest) > 0; {
		h, n := rest[0], 1
		for n < len(rest) && rest[n].Topic == h.Topic && holdingCells(rest[n]) == holdingCells(h) {
			n++
		}
		indexes := fmt.Sprint(h.Partition)
		if n > 1 {
			indexes += fmt.Sprint("-", rest[n-1].Partition)
		}
		fmt.Fprintf(w, "%s\t%s\t%s\n", h.Topic, indexes, holdingCells(h))
		rest = rest[n:]
	}
	fmt.Fprintf(w, "\nThe latest changes of topics, configs, users and ACLs may be missing too. Open transactions without a decision are aborted.\n"+
		"The nodes %v must be stopped for good: they stop by themselves only if they reach the recovered cluster, and "+
		"could otherwise go on as a second one. If one of them has survived, name it with --keep.\n", plan.Lost)
	if plan.Bucket {
		fmt.Fprintln(w, "The table leaves the bucket out. A partition that has more records there continues with "+
			"those, so start the nodes with their --remote-url.")
	}
	if plan.Majority {
		fmt.Fprintln(w, "The survivors seem to be a majority, and then need no recovery: start them, and see chronik cluster status.")
	}
	if plan.Scheduled {
		fmt.Fprintln(w, "An earlier --execute waits for the node's start. Another one replaces it, and --cancel takes it back.")
	}
	return w.Flush()
}

// holdingCells returns the last three cells of a partition's row.
func holdingCells(h recovery.Holding) string {
	held := "-\t-\t"
	if h.Here {
		held = fmt.Sprintf("%d\t%d\t", h.Start, h.End)
	}
	switch {
	case h.Damaged:
		return held + "the log here is damaged: save its records with log dump --committed, and later run cluster elect --unclean"
	case h.Whole:
		return held + "nothing"
	case len(h.Others) > 0:
		return held + fmt.Sprintf("records that are neither here nor on the nodes %v", h.Others)
	case h.Here:
		return held + fmt.Sprintf("records from offset %d on", h.End)
	}
	return held + "ALL records: no survivor has a replica, so it continues empty at offset 0 unless a bucket has them"
}
