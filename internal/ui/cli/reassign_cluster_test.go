package cli

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/node"
	"github.com/chronik-go/chronik/internal/node/nodetest"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// three starts three nodes in this process, and sets their addresses for the commands.
func three(t *testing.T) []*node.Node {
	t.Helper()
	nodes := nodetest.Start(t, 3, nil)
	var addrs []string
	for _, n := range nodes {
		addrs = append(addrs, n.KafkaAddr())
	}
	reach(t, strings.Join(addrs, ","))
	return nodes
}

// A throttled move is shown with its progress, returns when it is cancelled, and ends when its
// throttle is raised or removed. Nothing of the throttle remains.
func TestReassignFromTheCommandLine(t *testing.T) {
	beside(t)
	three(t)
	must(t, "", "topic", "create", "m", "-r", "2", "-p", "1")
	line := strings.Repeat("0123456789abcdef", 4096)
	must(t, strings.Repeat(line+"\n", 64), "produce", "m", "-p", "0") // 4 MiB, much more than the rates below allow
	var described []struct {
		Partitions []struct{ Replicas []int32 }
		Configs    []struct{ Name, Value string }
	}
	describe := func() {
		t.Helper()
		described = nil
		if err := json.Unmarshal([]byte(must(t, "", "topic", "describe", "m", "-o", "json")), &described); err != nil {
			t.Fatal(err)
		}
	}
	describe()
	had := described[0].Partitions[0].Replicas
	unused := int32(6) - had[0] - had[1]
	target := fmt.Sprintf("%d,%d", unused, had[1])

	plan := filepath.Join(t.TempDir(), "plan.json")
	out := must(t, "", "reassign", "plan", "m", "--to", target)
	if err := os.WriteFile(plan, []byte(out), 0o600); err != nil {
		t.Fatal(err)
	}
	must(t, "", "reassign", "start", "--plan", plan, "--throttle", "1KiB")
	var rows []struct {
		Topic            string
		Adding, Removing []int32
		Bytes            int64
	}
	status := func() {
		t.Helper()
		if err := json.Unmarshal([]byte(must(t, "", "reassign", "status", "-o", "json")), &rows); err != nil {
			t.Fatal(err)
		}
	}
	// A node that was busy learns of the move slightly later, and sizes are unknown until every
	// node has answered.
	poll.NoError(t, bound, func() error {
		if status(); len(rows) != 1 || rows[0].Topic != "m" || !slices.Equal(rows[0].Adding, []int32{unused}) ||
			!slices.Equal(rows[0].Removing, had[:1]) || rows[0].Bytes < 4<<20 {
			return fmt.Errorf("moving: %+v", rows)
		}
		return nil
	})
	poll.NoError(t, bound, func() error {
		if table := must(t, "", "reassign", "status"); !strings.Contains(table, "% of 4.") {
			return fmt.Errorf("status:\n%s", table)
		}
		return nil
	})
	poll.NoError(t, bound, func() error {
		if describe(); len(described[0].Configs) != 2 {
			return fmt.Errorf("configs of a throttled topic: %+v", described[0].Configs)
		}
		return nil
	})
	must(t, "", "reassign", "throttle", "2KiB")
	if _, _, errs := chronik(t, "", "reassign", "cancel"); !strings.Contains(errs, "1 reassignments cancelled") {
		t.Errorf("cancel: %s", errs)
	}
	poll.NoError(t, bound, func() error {
		if status(); len(rows) != 0 {
			return fmt.Errorf("cancelled and still moving: %+v", rows)
		}
		return nil
	})
	must(t, "", "reassign", "throttle", "none")

	code, _, errs := chronik(t, "", "reassign", "start", "--plan", plan, "--throttle", "100MiB", "--wait")
	if code != 0 || !strings.Contains(errs, "0 still moving") || !strings.Contains(errs, "throttle of this reassignment was removed") {
		t.Fatalf("code %d: %s", code, errs)
	}
	poll.NoError(t, bound, func() error {
		if describe(); len(described[0].Configs) != 0 || !slices.Contains(described[0].Partitions[0].Replicas, unused) {
			return fmt.Errorf("after the move: %+v", described)
		}
		return nil
	})
	for _, bad := range []string{"fast", "0", ""} {
		if code, _, errs := chronik(t, "", "reassign", "throttle", bad); code != 1 || !strings.Contains(errs, "throttle") {
			t.Errorf("throttle %q: code %d: %s", bad, code, errs)
		}
	}
}

// A move gets another target. Clients no longer see its first target as a replica, but that node
// still has one, which may even be the only voter.
func TestAMoveWithAnotherTarget(t *testing.T) {
	beside(t)
	three(t)
	must(t, "", "cluster", "balance", "--pause")
	must(t, "", "topic", "create", "m", "-r", "1", "-p", "1")
	must(t, "", "reassign", "start", "--topic", "m", "--replicas", "1", "--wait")
	must(t, strings.Repeat(strings.Repeat("0123456789abcdef", 4096)+"\n", 64), "produce", "m", "-p", "0")
	must(t, "", "reassign", "start", "--topic", "m", "--replicas", "3", "--throttle", "1KiB")
	must(t, "", "reassign", "start", "--topic", "m", "--replicas", "2", "--throttle", "1KiB")
	must(t, "", "cluster", "drain", "3")
	poll.NoError(t, bound, func() error {
		var plan struct{ Partitions []struct{ Replicas []int32 } }
		err := json.Unmarshal([]byte(must(t, "", "reassign", "plan", "m")), &plan)
		if err != nil || len(plan.Partitions[0].Replicas) != 1 {
			return fmt.Errorf("a plan changes the number of replicas: %v, %v", plan, err)
		}
		if _, out, _ := chronik(t, "", "cluster", "status"); !strings.Contains(out, "draining") {
			return fmt.Errorf("node 3 is not shown as draining:\n%s", out)
		}
		return nil
	})
}
