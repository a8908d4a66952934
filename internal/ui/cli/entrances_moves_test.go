package cli

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

func TestMovesAreTheSameAtAllEntrances(t *testing.T) {
	long.Test(t)
	const (
		rate  = "config show brokers reassignment.throttled.rate"
		drain = "config show broker:3 node.drain node.drain.throttled.rate"
	)
	onNodeOne := []string{"topic create {n} -p 1 -r 1", "reassign start --topic {n} --replicas 1 --wait"}

	startEntrances(t, 3).send([]entranceCase{
		{
			name: "a pause", setup: []string{"cluster balance --resume"},
			command: "cluster balance --pause", form: "POST /moves?",
			check: "config show brokers auto.partition.balance.enable", want: "false",
		},
		{
			name: "a throttle before any move", setup: []string{"reassign throttle none"},
			command: "reassign throttle 3MiB/s", form: "POST /moves/throttle?rate=3MiB/s", check: rate, want: "3",
		},
		{
			name:    "a throttle of nothing",
			command: "reassign throttle 0", form: "POST /moves/throttle?rate=0", refusal: "would stop", check: rate,
		},
		{
			name: "a throttled drain", setup: []string{"cluster drain 3 --cancel"},
			command: "cluster drain 3 --throttle 1000B/s", form: "/node/drain?node=3&throttle=1000", check: drain, want: "1000",
		},
		{
			name: "the end of a drain", setup: []string{"cluster drain 3"},
			command: "cluster drain 3 --cancel", form: "/node/drain/cancel?node=3", check: drain, want: "false",
		},
		{
			name: "an impossible drain", setup: []string{"topic create {n} -p 1 -r 3"},
			command: "cluster drain 3 --dry-run", form: "/node/drain?node=3", refusal: "there is no other node", check: drain,
		},
		{
			name:    "the drain of an unknown node",
			command: "cluster drain 9", form: "/node/drain?node=9", refusal: "no broker 9", check: drain,
		},
		{
			name:    "the removal of a running node",
			command: "cluster remove 3", form: "/node/remove?node=3", refusal: "node 3 is running", check: drain,
		},
		{
			name:    "the removal of an unknown node",
			command: "cluster remove 9 --execute", form: "/node/remove?node=9", refusal: "no node 9", check: drain,
		},
		{
			name: "more replicas", setup: onNodeOne,
			command: "reassign start --topic {n} -r 3", form: "/topic/replicas?name={n}&replicas=3",
			file:  "topics: [{name: {n}, replicas: 3}]",
			check: "reassign plan {n}", want: "[ 1, 2, 3 ]",
		},
		{
			name: "more replicas than nodes", setup: onNodeOne,
			command: "reassign start --topic {n} -r 4", form: "/topic/replicas?name={n}&replicas=4",
			file: "topics: [{name: {n}, replicas: 4}]", refusal: "4 replicas need as many nodes", check: "reassign plan {n}",
		},
		{
			name: "fewer replicas than a policy allows",
			setup: []string{"policy set {n} --min-replication-factor 3", "topic create {n} -p 1 -r 3",
				"reassign start --topic {n} --replicas 1,2,3"},
			command: "reassign start --topic {n} -r 1 --dry-run", form: "/topic/replicas?name={n}&replicas=1",
			file: "topics: [{name: {n}, replicas: 1}]", refusal: "policy", check: "reassign plan {n}",
		},
	})
}

// says runs a command, and fails the test unless it has the outcome and prints the text.
func (e *entrances) says(command string, succeeds bool, text string) {
	e.t.Helper()
	if done, said := e.run(command); done != succeeds || !strings.Contains(said, text) {
		e.t.Fatalf("chronik %s: success is %v, want %v with %q:\n%s", command, done, succeeds, text, said)
	}
}

// awaitOutput runs a command until it prints the text, or until it no longer does.
func (e *entrances) awaitOutput(command, text string, printed bool) {
	e.t.Helper()
	poll.NoError(e.t, bound, func() error {
		if _, said := e.run(command); strings.Contains(said, text) != printed {
			return fmt.Errorf("chronik %s: want %q to be printed: %v\n%s", command, text, printed, said)
		}
		return nil
	})
}

func TestADrainKeepsItsThrottleAndItsMoves(t *testing.T) {
	e := startEntrances(t, 3)
	const shown = "a throttle of 1KiB/s limits all reassignments until the drain has ended"
	must(t, "", "cluster", "balance", "--pause")
	must(t, "", "topic", "create", "m", "-r", "1", "-p", "1")
	must(t, "", "reassign", "start", "--topic", "m", "--replicas", "3", "--wait")
	must(t, strings.Repeat(strings.Repeat("0123456789abcdef", 4096)+"\n", 64), "produce", "m", "-z", "none")

	must(t, "", "reassign", "throttle", "1KiB")
	e.says("cluster drain 3", true, "throttled to 1KiB/s")
	e.awaitOutput("reassign status", "% of 4.", true)
	e.says("reassign status", true, shown)
	e.says("cluster status", true, shown)
	if _, page := e.ask(http.MethodGet, "/moves", "", "text/html"); !strings.Contains(page, shown) {
		t.Errorf("the console does not show the throttle:\n%s", page)
	}

	const nextStep = "chronik cluster drain 3 --cancel"
	e.says("cluster balance --pause", true, nextStep)
	e.says("reassign cancel", false, nextStep)
	if done, page := e.submit("/moves/cancel"); done || !strings.Contains(page, nextStep) {
		t.Errorf("the console offers to cancel the moves of a drain:\n%s", page)
	}

	e.says("cluster drain 3 --cancel", true, "1 reassignments cancelled")
	e.awaitOutput("reassign status", "throttle", false)
	if on := firstReplicas(t, "m"); len(on) != 1 || on[0] != 3 {
		t.Fatalf("after a cancelled drain, the partition is on %v", on)
	}

	must(t, "", "cluster", "drain", "3", "--throttle", "1KiB")
	e.says("reassign throttle 1GiB", true, "until the drain has ended")
	e.says("cluster drain 3 --wait", true, "node 3 is empty")
	e.awaitOutput("reassign status", "throttle", false)

	noErrors(t, e.nodes[2].Close(t.Context()))
	e.awaitOutput("cluster remove 3", "nothing was changed: --execute does it", true)
}
