package kafkatools

import (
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
			rack := "null"
			if b.Rack != nil {
				rack = *b.Rack
			}
			fmt.Fprintf(in.out, "%s:%d (id: %d rack: %s isFenced: false) -> ", b.Host, b.Port, b.NodeID, rack)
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
	in.flags.StringVar(&in.properties, "config", "", "the same as --command-config")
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
		req := kmsg.NewPtrDescribeQuorumRequest()
		req.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: "__cluster_metadata", Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}}}
		resp, err := req.RequestWith(ctx, in.Client)
		if err != nil {
			return err
		}
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
					return err
				}
				fmt.Fprintf(in.out, "ClusterId:     %s\nLeaderId:      %d\nLeaderEpoch:   %d\nHighWatermark: %d\n",
					cluster.Cluster, p.LeaderID, p.LeaderEpoch, p.HighWatermark)
			}
		}
		return kerr.ErrorForCode(resp.ErrorCode)
	}
}

func groups(in *invocation) func(context.Context) error {
	list := in.flags.Bool("list", false, "list the groups")
	return func(ctx context.Context) error {
		if !*list {
			return errors.New("only --list is supported: use chronik group for the rest")
		}
		if _, err := in.connect(ctx, 1); err != nil {
			return err
		}
		all, err := in.Admin.ListGroups(ctx)
		for _, g := range all.Sorted() {
			fmt.Fprintln(in.out, g.Group)
		}
		return err
	}
}

// kafkaReady is Confluent's cub kafka-ready, which has a timeout of its own.
func kafkaReady(in *invocation) func(context.Context) error {
	in.flags.StringVar(&in.properties, "config", "", "the same as --command-config")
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
