package kafkatools

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/base/printable"
	"github.com/chronik-go/chronik/internal/config"
)

// anyState is the value of a bare --state.
const anyState = "any"

type groupsTool struct {
	*invocation
	names   []string
	state   string
	members bool
	brokers kadm.BrokerDetails
}

func groups(in *invocation) func(context.Context) error {
	t := &groupsTool{invocation: in}
	f := in.flags
	f.Bool("list", false, "list the groups")
	f.Bool("describe", false, "show the offsets and lag of groups")
	f.Bool("delete", false, "delete groups")
	f.Bool("reset-offsets", false, "move the offsets of groups that have no members")
	f.StringArrayVar(&t.names, "group", nil, "a group")
	f.Bool("all-groups", false, "all consumer groups")
	f.Bool("offsets", false, "with --describe, the default view")
	f.BoolVar(&t.members, "members", false, "with --describe, show the members")
	f.StringVar(&t.state, "state", "", "show the state; with --list, a value selects states")
	f.Lookup("state").NoOptDefVal = anyState
	f.Int("timeout", 0, "has no effect")
	reset := newResetter(in)
	return func(ctx context.Context) error {
		action, err := in.oneOf("list", "describe", "delete", "reset-offsets")
		if err == nil && action != "list" {
			_, err = in.oneOf("group", "all-groups")
		}
		if action == "reset-offsets" {
			err = cmp.Or(err, reset.check())
		}
		if action == "delete" && (f.Changed("topic") || f.Changed("dry-run") || t.state != "") {
			err = fmt.Errorf("--delete with --topic, --state or --dry-run is %w", errUnsupported)
		}
		if err != nil {
			return err
		}
		return t.run(ctx, action, reset)
	}
}

func (t *groupsTool) run(ctx context.Context, action string, reset *resetter) error {
	cluster, err := t.connect(ctx, 1)
	if err != nil {
		return err
	}
	t.brokers = cluster.Brokers
	if action == "list" {
		return t.list(ctx)
	}
	if t.names == nil {
		if t.names, err = t.consumerGroups(ctx); err != nil || t.names == nil {
			return err
		}
	}
	switch action {
	case "describe":
		return t.describe(ctx)
	case "delete":
		return t.delete(ctx)
	}
	return reset.run(ctx, t.names)
}

func (t *groupsTool) consumerGroups(ctx context.Context) (names []string, _ error) {
	all, err := t.Groups(ctx, nil, []string{client.ClassicGroup, client.ConsumerGroup})
	for _, g := range all {
		if g.Reads() {
			names = append(names, g.Group)
		}
	}
	return names, err
}

func (t *groupsTool) list(ctx context.Context) error {
	var states []string
	if t.state != "" && t.state != anyState {
		states = config.SplitList(t.state)
	}
	all, err := t.Groups(ctx, states, nil)
	if t.state == "" {
		for _, g := range all {
			fmt.Fprintln(t.out, printable.Line(g.Group))
		}
		return err
	}
	rows := [][]any{{"GROUP", "STATE"}}
	longest := 15
	for _, g := range all {
		rows = append(rows, []any{g.Group, g.State})
		longest = max(longest, len(g.Group))
	}
	t.table(rows, longest+10, 20)
	return err
}

// table prints rows in columns with the given least widths, which are Kafka's. A width of 0 means no padding.
func (in *invocation) table(rows [][]any, widths ...int) {
	for _, row := range rows {
		for i, cell := range row {
			if widths[i] > 0 {
				widths[i] = max(widths[i], len(printable.Line(fmt.Sprint(cell))))
			}
		}
	}
	for _, row := range rows {
		var cells []string
		for i, cell := range row {
			cells = append(cells, fmt.Sprintf("%-*s", widths[i], client.OrDash(printable.Line(fmt.Sprint(cell)))))
		}
		fmt.Fprintln(in.out, strings.Join(cells, " "))
	}
}

// describeGroup rejects share and streams groups, for which Kafka has other tools.
func (in *invocation) describeGroup(ctx context.Context, name string) (client.GroupDetail, error) {
	found, err := in.DescribeGroups(ctx, []string{name})
	switch {
	case len(found) == 0:
		return client.GroupDetail{}, fmt.Errorf("group %w", cmp.Or(err, error(kerr.GroupIDNotFound)))
	case found[0].Type == client.ShareGroup || found[0].Type == client.StreamsGroup:
		return client.GroupDetail{}, fmt.Errorf("%s is a %s group, which is %w", name, found[0].Type, errUnsupported)
	}
	return found[0], err
}

func (t *groupsTool) describe(ctx context.Context) (failures error) {
	for _, name := range t.names {
		g, err := t.describeGroup(ctx, name)
		if err != nil {
			failures = errors.Join(failures, err)
			continue
		}
		if g.State == "Empty" {
			fmt.Fprintf(t.errs, "\nConsumer group '%s' has no active members.\n", name)
		} else if g.State != "Stable" {
			fmt.Fprintf(t.errs, "\nWarning: Consumer group '%s' is rebalancing.\n", name)
		}
		fmt.Fprintln(t.out)
		switch {
		case t.members:
			t.printMembers(g)
		case t.state != "":
			t.printState(g)
		default:
			t.printOffsets(g)
		}
	}
	return failures
}

func (t *groupsTool) printOffsets(g client.GroupDetail) {
	members := map[string]client.Member{}
	for _, m := range g.Members {
		members[m.Member] = m
	}
	rows := [][]any{{"GROUP", "TOPIC", "PARTITION", "CURRENT-OFFSET", "LOG-END-OFFSET", "LAG", "CONSUMER-ID", "HOST", "CLIENT-ID"}}
	for _, p := range g.Partitions {
		lag := ""
		if p.Committed >= 0 && p.End >= 0 {
			lag = fmt.Sprint(min(p.Lag, p.End-p.Committed)) // As in Kafka, it is negative for an offset beyond the end.
		}
		if m := members[p.Member]; p.Committed >= 0 || p.Member != "" {
			rows = append(rows, []any{g.Group, p.Topic, p.Partition, client.Number(p.Committed), client.Number(p.End), lag, m.Member, m.Host, m.Client})
		}
	}
	t.table(rows, 15, 15, 10, 15, 15, 15, 15, 15, 0)
}

func (t *groupsTool) printMembers(g client.GroupDetail) {
	rows := [][]any{{"GROUP", "CONSUMER-ID", "HOST", "CLIENT-ID", "#PARTITIONS"}}
	for _, m := range g.Members {
		rows = append(rows, []any{g.Group, m.Member, m.Host, m.Client, m.Assigned})
	}
	t.table(rows, 15, 15, 15, 15, 16)
}

func (t *groupsTool) printState(g client.GroupDetail) {
	addr := "-"
	if i := slices.IndexFunc(t.brokers, func(b kadm.BrokerDetail) bool { return b.NodeID == g.Coordinator }); i >= 0 {
		addr = fmt.Sprint(t.brokers[i].Host, ":", t.brokers[i].Port)
	}
	t.table([][]any{
		{"GROUP", "COORDINATOR (ID)", "ASSIGNMENT-STRATEGY", "STATE", "#MEMBERS"},
		{g.Group, fmt.Sprintf("%s  (%d)", addr, g.Coordinator), g.Protocol, g.State, len(g.Members)},
	}, 15, 25, 20, 20, 0)
}

func (t *groupsTool) delete(ctx context.Context) error {
	results, err := t.Admin.DeleteGroups(ctx, t.names...)
	var deleted []string
	for _, result := range results.Sorted() {
		if result.Err != nil {
			err = errors.Join(err, fmt.Errorf("group %s: %w", result.Group, result.Err))
		} else {
			deleted = append(deleted, result.Group)
		}
	}
	if deleted != nil {
		fmt.Fprintf(t.out, "Deletion of requested consumer groups ('%s') was successful.\n", strings.Join(deleted, "', '"))
	}
	return err
}
