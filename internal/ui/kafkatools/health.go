package kafkatools

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func apiVersions(in *invocation) func(context.Context) error {
	return func(ctx context.Context) error {
		cluster, err := in.connect(ctx, 1)
		if err != nil {
			return err
		}
		// As in Kafka, an unreachable broker is no failure: its advertised port often exists only on the host.
		for _, b := range cluster.Brokers {
			fmt.Fprintf(in.out, "%s:%d (id: %d rack: %s isFenced: false) -> ", b.Host, b.Port, b.NodeID, orNull(b.Rack))
			req := kmsg.NewPtrApiVersionsRequest()
			req.ClientSoftwareName = "chronik"
			req.ClientSoftwareVersion = "1"
			resp, err := req.RequestWith(ctx, in.Client.Broker(int(b.NodeID)))
			if err != nil {
				fmt.Fprintln(in.out, "ERROR:", err)
				continue
			}
			fmt.Fprintln(in.out, "(")
			for _, api := range resp.ApiKeys {
				fmt.Fprintf(in.out, "\t%s(%d): %d to %d [usable: %[4]d],\n", kmsg.NameForKey(api.ApiKey), api.ApiKey, api.MinVersion, api.MaxVersion)
			}
			fmt.Fprintln(in.out, ")")
		}
		return nil
	}
}

func clusterID(in *invocation) func(context.Context) error {
	in.alias("config", "command-config")
	return func(ctx context.Context) error {
		if in.flags.Arg(0) != "cluster-id" {
			return errors.New("only cluster-id is supported: use chronik cluster for the rest")
		}
		cluster, err := in.connect(ctx, 1)
		if err == nil {
			fmt.Fprintln(in.out, "Cluster ID:", cluster.Cluster)
		}
		return err
	}
}

func quorum(in *invocation) func(context.Context) error {
	status := in.flags.Bool("status", false, "with describe: show the leader of the metadata quorum")
	return func(ctx context.Context) error {
		if in.flags.Arg(0) != "describe" || !*status {
			return errors.New("only describe --status is supported: use chronik cluster for the rest")
		}
		cluster, err := in.connect(ctx, 1)
		if err != nil {
			return err
		}
		q, err := in.describeQuorum(ctx)
		if err == nil {
			fmt.Fprintf(in.out, "ClusterId:     %s\nLeaderId:      %d\nLeaderEpoch:   %d\nHighWatermark: %d\n",
				cluster.Cluster, q.LeaderID, q.LeaderEpoch, q.HighWatermark)
		}
		return err
	}
}

func (in *invocation) describeQuorum(ctx context.Context) (q kmsg.DescribeQuorumResponseTopicPartition, _ error) {
	req := kmsg.NewPtrDescribeQuorumRequest()
	req.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: "__cluster_metadata", Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}}}
	resp, err := req.RequestWith(ctx, in.Client)
	if err != nil {
		return q, err
	}
	if len(resp.Topics) > 0 && len(resp.Topics[0].Partitions) > 0 {
		q = resp.Topics[0].Partitions[0]
	}
	return q, kerr.ErrorForCode(cmp.Or(resp.ErrorCode, q.ErrorCode))
}

// kafkaReady is Confluent's cub kafka-ready, which has a timeout of its own.
func kafkaReady(in *invocation) func(context.Context) error {
	in.alias("config", "command-config")
	return func(ctx context.Context) error {
		brokers, badBrokers := strconv.Atoi(in.flags.Arg(1))
		seconds, badSeconds := strconv.Atoi(in.flags.Arg(2))
		if in.flags.Arg(0) != "kafka-ready" || badBrokers != nil || badSeconds != nil {
			return errors.New("only kafka-ready -b HOST:PORT BROKERS SECONDS is supported")
		}
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Duration(seconds)*time.Second)
		defer cancel()
		_, err := in.connect(ctx, brokers)
		return err
	}
}
