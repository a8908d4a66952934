package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/chronik-go/chronik/chroniktest"
)

func TestARunningClusterIsLeftAsItWas(t *testing.T) {
	server := chroniktest.Start(t, chroniktest.Topic("orders", 1))
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	var printed string
	b := &bench{brokers: server.Addrs(), printf: func(format string, args ...any) {
		printed = fmt.Sprintf(format, args...)
		interrupt()
	}}
	cl, err := b.connect()
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	admin := kadm.NewClient(cl)
	var offsets kadm.Offsets
	offsets.AddOffset("orders", 0, 0, -1)
	if err := admin.CommitAllOffsets(ctx, "bench-of-a-user", offsets); err != nil {
		t.Fatal(err)
	}

	small := line("small", "", "-producers 2 -partitions 2 -replication 1 -groups 2 -members 1 -rate 500 -duration 100ms keyed")
	if err := b.runAll(ctx, []row{small}, nil); err != nil {
		t.Fatal(err)
	}

	if !strings.Contains(printed, "500/s") || strings.Contains(printed, "cores") {
		t.Errorf("printed %q, want the rate and nothing about unknown processes", printed)
	}
	if topics, err := admin.ListTopics(t.Context()); err != nil || !slices.Equal(topics.Names(), []string{"orders"}) {
		t.Errorf("the topics are %v: %v", topics.Names(), err)
	}
	if groups, err := admin.ListGroups(t.Context()); err != nil || !slices.Equal(groups.Groups(), []string{"bench-of-a-user"}) {
		t.Errorf("the groups are %v: %v", groups.Groups(), err)
	}
}
