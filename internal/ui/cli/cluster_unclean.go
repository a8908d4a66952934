package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/ui/session"
)

// withUnclean adds --unclean and its flags to `cluster elect`.
func withUnclean(o *session.Options, cmd *cobra.Command) *cobra.Command {
	var unclean bool
	var order adminapi.UncleanOrder
	var partitions []int32
	f := cmd.Flags()
	f.BoolVar(&unclean, "unclean", false, "recover leaderless partitions from their best surviving log; records may be lost")
	f.Int32SliceVarP(&partitions, "partition", "p", nil, "with --unclean and one topic: only these partitions")
	f.BoolVar(&order.WithoutBucket, "without-bucket", false,
		"with --unclean: do not wait for object storage, and lose the records that exist only there")
	f.BoolVar(&order.Execute, "execute", false, "with --unclean: run the election instead of showing the plan")
	cmd.Long += "\n\n" +
		"With --unclean, partitions that have lost their majority are recovered from the best log on the running " +
		"nodes or in object storage. Records that exist only on the other replicas are permanently lost, even if " +
		"their nodes return. A partition without any surviving log restarts empty, but only if you name its topic. " +
		"Without --execute the command only shows its plan."
	preferred := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, topics []string) error {
		switch {
		case !unclean && (f.Changed("execute") || len(partitions) > 0):
			return errors.New("--execute and --partition need --unclean")
		case !unclean && order.WithoutBucket:
			return errors.New("--without-bucket needs --unclean")
		case !unclean:
			return preferred(cmd, topics)
		case len(partitions) > 0 && len(topics) != 1:
			return errors.New("--partition needs exactly one topic")
		case !f.Changed("timeout"):
			o.ResponseTimeout *= 2 // the cluster first waits for ordinary elections
		}
		return o.Run(func(ctx context.Context, s *session.Session, _ []string) error {
			answer, err := electUnclean(ctx, s, topics, partitions, order)
			if err != nil {
				return err
			}
			return showUnclean(s, answer, order.Execute)
		})(cmd, topics)
	}
	return cmd
}

func electUnclean(ctx context.Context, s *session.Session, topics []string, partitions []int32,
	order adminapi.UncleanOrder) (answer adminapi.UncleanAnswer, err error) {
	req := kmsg.NewPtrElectLeadersRequest()
	req.ElectionType, req.TimeoutMillis = 1, int32(min(s.ResponseTimeout.Milliseconds(), math.MaxInt32))
	req.UnknownTags.Set(adminapi.UncleanTag, []byte{order.Byte()})
	if len(topics) > 0 {
		all, err := s.Admin.ListTopicsWithInternal(ctx, topics...)
		if err != nil {
			return answer, err
		}
		for _, t := range all.Sorted() {
			if t.Err != nil {
				return answer, fmt.Errorf("%s: %w", t.Topic, t.Err)
			}
			asked := kmsg.ElectLeadersRequestTopic{Topic: t.Topic, Partitions: partitions}
			if len(partitions) == 0 {
				asked.Partitions = t.Partitions.Numbers()
			}
			req.Topics = append(req.Topics, asked)
		}
	}
	// A server that ignores the tagged field would run the election. So probe for support first, with a
	// request for no partitions.
	probe := *req
	probe.Topics = []kmsg.ElectLeadersRequestTopic{}
	if answer, err = askUnclean(ctx, s.Client, &probe); err != nil || answer.Error != "" {
		return answer, err
	}
	if !order.Execute {
		return askUnclean(ctx, s.Client, req)
	}
	// If the node that serves the request died, the client would retry on another node, and that election would abandon
	// the first node's replicas. A request that is addressed to a specific node is sent only once.
	cluster, err := s.Admin.BrokerMetadata(ctx)
	if err != nil {
		return answer, err
	}
	if answer, err = askUnclean(ctx, s.Client.Broker(int(cluster.Controller)), req); err != nil {
		err = fmt.Errorf("%w. If the recovery has begun, it continues automatically. Start all survivors, and read the "+
			"plan again before you repeat --execute", err)
	}
	return answer, err
}

func askUnclean(ctx context.Context, to kmsg.Requestor, req *kmsg.ElectLeadersRequest) (answer adminapi.UncleanAnswer, err error) {
	resp, err := req.RequestWith(ctx, to)
	if err != nil {
		return answer, err
	}
	answer, err = adminapi.Get[adminapi.UncleanAnswer](&resp.UnknownTags, adminapi.UncleanTag)
	if errors.Is(err, adminapi.ErrAbsent) {
		err = cmp.Or(kerr.ErrorForCode(resp.ErrorCode), errors.New("only Chronik supports --unclean"))
	}
	return answer, err
}

func showUnclean(s *session.Session, answer adminapi.UncleanAnswer, execute bool) (err error) {
	var rows [][]string
	for _, e := range answer.Partitions {
		result := fmt.Sprintf("keeps at least the records below offset %d", e.End)
		switch {
		case e.Skipped:
			result = "left out: no log survives"
			err = errors.New("some partitions have no surviving log: name their topics to restart them empty, or with " +
				"the records in object storage")
		case e.BucketError != "":
			result += "; waits for the bucket: " + e.BucketError
		case e.Empty && !e.FromBucket:
			result = "no log survives: ALL records are lost, and offsets begin at 0"
		case e.Done:
			result = fmt.Sprintf("recovered; records from offset %d on may be lost", e.End)
		}
		if e.FromBucket {
			result += "; the bucket has more records than any survivor"
		}
		if e.Torn > 0 {
			result += fmt.Sprintf("; %d open transactions were aborted, and are possibly torn", e.Torn)
		}
		rows = append(rows, []string{e.Topic, fmt.Sprint(e.Partition), fmt.Sprint(e.Node), fmt.Sprint(e.Lost), result})
	}
	switch {
	case answer.Error != "":
		err = errors.New(answer.Error)
	case len(rows) == 0:
		fmt.Fprintln(s.Errs, "nothing to do: the partitions have leaders")
	case !execute:
		s.Note("records that exist only on the replicas under GIVES-UP are permanently lost, even if their nodes return")
		err = errors.Join(err, session.ErrNotExecuted)
	}
	return errors.Join(s.Print(append([]adminapi.UncleanElection{}, answer.Partitions...), func() {
		if len(rows) > 0 {
			s.Table("TOPIC PARTITION NODE GIVES-UP RESULT", rows)
		}
	}), err)
}
