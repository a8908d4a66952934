package cli

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/node"
	"github.com/chronik-go/chronik/internal/node/nodetest"
	"github.com/chronik-go/chronik/internal/testutil/poll"
	"github.com/chronik-go/chronik/internal/ui/console"
)

func TestGroupsChangeAlikeAtAllEntrances(t *testing.T) {
	group := []string{
		"topic create {n} {n}-b -p 1", "produce {n} <<< a\nb\nc\n", "group seek {n} -t {n},{n}-b --to start --execute",
	}
	const offsets = "group offsets {n}"
	sendThroughAllEntrances(t, []entranceCase{
		{name: "seek", setup: group, check: offsets, want: "{n} 0 3",
			command: "group seek {n} --to end --execute", form: "/group/offsets?name={n}&to=end"},
		{name: "seek in one partition", setup: group, check: offsets, want: "{n} 0 2",
			command: "group seek {n} -t {n} -p 0 --to 2 --execute", form: "/group/offsets?name={n}&topic={n}&partition=0&to=2"},
		{name: "seek beyond the end", setup: group, check: offsets, refusal: "lies beyond",
			command: "group seek {n} -t {n} --to 9 --execute", form: "/group/offsets?name={n}&topic={n}&to=9"},
		{name: "seek to nowhere", setup: group, check: offsets, refusal: "moves nothing",
			command: "group seek {n} --to '' --execute", form: "/group/offsets?name={n}&to="},
		{name: "skip", setup: group, check: offsets, want: "{n} 0 1",
			command: "group skip {n} -t {n} -p 0 --offset 0 --execute", form: "/group/skip?name={n}&topic={n}"},
		{name: "skip with copies", setup: group, check: "consume {n}-b -e", want: "a b",
			command: "group skip {n} -t {n} -p 0 --offset 1 --from 0 --dead-letter-topic {n}-b --execute",
			form:    "/group/skip?name={n}&topic={n}&partition=0&offset=1&letters={n}-b"},
		{name: "skip beyond the end", setup: group, check: offsets, refusal: "no record at offset 3",
			command: "group skip {n} -t {n} -p 0 --offset 3 --execute", form: "/group/skip?name={n}&topic={n}&partition=0&offset=3"},
		{name: "skip into the same topic", setup: group, check: offsets, refusal: "must be another topic",
			command: "group skip {n} --dead-letter-topic {n} --execute", form: "/group/skip?name={n}&letters={n}"},
		{name: "skip no offset", setup: group, check: offsets, refusal: "is not an offset",
			command: "group skip {n} -t {n} -p 0 --offset=-1 --execute", form: "/group/skip?name={n}&topic={n}&partition=0&offset=-1"},
		{name: "delete", setup: group, check: "group list {n}",
			command: "group delete {n} --execute", form: "/group/delete?name={n}"},
		{name: "delete an unknown group", check: "group list", refusal: "not",
			command: "group delete {n} --execute", form: "/group/delete?name={n}"},
		{name: "delete offsets", setup: group, check: offsets, want: "METADATA {n}-b 0 0",
			command: "group delete-offsets {n} -t {n} --execute", form: "/group/delete-offsets?name={n}&topic={n}"},
		{name: "delete no offsets", setup: group, check: offsets, refusal: "has no offsets",
			command: "group delete-offsets {n} -t other --execute", form: "/group/delete-offsets?name={n}&topic=other"},
		{name: "requeue for consumers", setup: group, check: offsets, refusal: "not a share group",
			command: "group requeue {n} --execute", form: "/group/requeue?name={n}"},
		{name: "abort nothing", check: "txn list", refusal: "transactional id {n}",
			command: "txn abort {n} --execute", form: "/transaction/abort?id={n}"},
	})
}

func TestALagLeavesOutDeletedRecords(t *testing.T) {
	single(t)
	must(t, "", "topic", "create", "t", "-p", "1")
	must(t, "a\nb\nc\nd\ne\n", "produce", "t")
	must(t, "", "group", "seek", "g", "-t", "t", "--to", "start", "--execute")
	must(t, "", "topic", "trim", "t", "--before", "3", "--execute")

	answers(t, "group lag g", 0, "g Empty 0 t 1 2")
	answers(t, "group describe g", 0, "t 0 0 5 2")
	answers(t, "group seek g --to end", 1, "skips up to 2 records")
}

// openEntrances starts a node with a console and a schema registry.
func openEntrances(t *testing.T) (*entrances, *node.Node) {
	beside(t)
	n := nodetest.Start(t, 1, func(n *node.Node) node.Console { return console.New(n) },
		func(c *config.Node) { c.Registry.Addr = "127.0.0.1:0" })[0]
	reach(t, n.KafkaAddr())

	e := &entrances{t: t, console: "http://" + n.AdminAddr(), client: http.Client{Timeout: bound}}
	t.Cleanup(e.client.CloseIdleConnections)
	return e, n
}

// equivalent returns the command that a preview offers, without "chronik".
func (e *entrances) equivalent(form string) string {
	_, page := e.ask(http.MethodGet, form, "", "application/json")
	var preview struct{ Command string }
	if err := json.Unmarshal([]byte(page), &preview); err != nil || preview.Command == "" {
		e.t.Fatalf("%s offers no command: %s", form, page)
	}
	return strings.TrimPrefix(preview.Command, "chronik ")
}

func TestSchemasChangeAlikeAtAllEntrances(t *testing.T) {
	e, n := openEntrances(t)
	at := "schema --registry " + n.RegistryAddr()
	subject := []string{at + ` register {n} - <<< "int"`, at + ` register {n} - <<< "long"`}
	softDeleted := append(subject[:2:2], at+" delete {n} 2")
	strict := append(subject[:2:2], at+" compatibility {n} --set full")
	imported := []string{
		at + ` register {n} - <<< syntax="proto3"; message Item {}`,
		at + ` register {n}-user - --reference i.proto={n}:1 <<< syntax="proto3"; import "i.proto"; message O { Item i = 1; }`,
	}
	versions, level := at+" list {n} --deleted", at+" compatibility {n}"

	for i, c := range []entranceCase{
		{setup: subject, check: versions, want: "AVRO deleted {n} 2", command: "delete {n} 1", form: "delete?name={n}&version=1"},
		{setup: subject, check: versions, want: "AVRO live {n} 2", command: "delete {n} latest", form: "delete?name={n}&version=latest"},
		{setup: softDeleted, check: at + " show {n} 2",
			command: "delete {n} 2 --permanent --execute", form: "delete?name={n}&version=2&permanent=true"},
		{setup: subject, check: versions, refusal: "must be soft-deleted",
			command: "delete {n} --permanent --execute", form: "delete?name={n}&permanent=true"},
		{setup: imported, check: versions, refusal: "delete that first", command: "delete {n}", form: "delete?name={n}"},
		{setup: subject, check: versions, refusal: "not a number", command: "delete {n} x", form: "delete?name={n}&version=x"},
		{setup: subject, check: level, want: "NONE", command: "compatibility {n} --set none", form: "compatibility?name={n}&level=NONE"},
		{setup: strict, check: level, want: "BACKWARD",
			command: "compatibility {n} --set default", form: "compatibility?name={n}&level=default"},
		{setup: subject, check: level, refusal: "must be one of",
			command: "compatibility {n} --set some", form: "compatibility?name={n}&level=some"},
	} {
		c.name = c.command
		name := "s" + string(rune('a'+i))
		states := []string{
			e.try(c, name+"-command", at+" "+c.command, e.run),
			e.try(c, name+"-console", "/schema/"+c.form, e.submit),
		}
		if c.refusal == "" {
			states = append(states, e.try(c, name+"-equivalent", "/schema/"+c.form, e.runEquivalent))
		}
		for _, state := range states {
			if c.refusal == "" && state != states[0] {
				t.Errorf("%s: the entrances leave %q", c.name, states)
			}
		}
	}
}

func TestAnEquivalentSeekIgnoresTheZoneAndLaterRecords(t *testing.T) {
	e, _ := openEntrances(t)
	must(t, "", "topic", "create", "a", "b", "-p", "1")
	cl, err := kgo.NewClient(kgo.SeedBrokers(brokersOf(t)))
	noErrors(t, err)
	defer cl.Close()

	// The browser is in Tokyo, where 12:00 is 03:00 in UTC.
	day := time.Now().UTC().Truncate(24*time.Hour).AddDate(0, 0, -1)
	for _, topic := range []string{"a", "b"} {
		for _, hour := range []time.Duration{1, 5, 13} {
			noErrors(t, cl.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Timestamp: day.Add(hour * time.Hour)}).FirstErr())
		}
	}
	must(t, "", "group", "seek", "g", "-t", "a,b", "--to", "start", "--execute")

	toNoon := e.equivalent("/group/offsets?name=g&to=" + day.Format(time.DateOnly) + "T12:00")
	toEnd := e.equivalent("/group/offsets?name=g&to=end")
	must(t, "later\n", "produce", "a")
	answers(t, toNoon, 0, "a 0 0 1 b 0 0 1")
	answers(t, toEnd, 0, "a 0 1 3 b 0 1 3")
}

func TestAnEquivalentRequeueLeavesLaterDeadLetters(t *testing.T) {
	e, _ := openEntrances(t)
	must(t, "", "topic", "create", "jobs", "dlq.jobs", "-p", "1")
	must(t, "", "group", "seek", "w", "--share", "-t", "jobs", "--to", "start", "--execute")
	must(t, "", "config", "alter", "group:w", "--set", config.DeadLetterTopic+"=dlq.jobs")
	die := func(offset string) {
		args := []string{"produce", "dlq.jobs"}
		for _, header := range []string{"group=w", "topic=jobs", "partition=0", "offset=" + offset} {
			args = append(args, "--header", "__dlq.errors."+header)
		}
		must(t, "job-"+offset+"\n", args...)
	}

	die("0")
	command := e.equivalent("/group/requeue?name=w")
	die("1")
	answers(t, command, 0, "jobs 1")
	if jobs := must(t, "", "consume", "jobs", "-e"); jobs != "job-0\n" {
		t.Errorf("%s has requeued %q", command, jobs)
	}
	if done, said := e.submit("/group/requeue?name=w"); !done || !strings.Contains(must(t, "", "consume", "jobs", "-e"), "job-1") {
		t.Errorf("the console has not requeued the other job: %s", said)
	}
}

func TestAnEquivalentAbortSparesALaterTransaction(t *testing.T) {
	e, _ := openEntrances(t)
	must(t, "", "topic", "create", "t", "-p", "1")
	const preview = "/transaction/abort?id=payments"

	first := begin(t, "payments", "first")
	outdated := e.equivalent(preview)
	noErrors(t, first.EndTransaction(t.Context(), kgo.TryCommit))
	answers(t, outdated, 1, "no open transaction that started")

	poll.Until(t, bound, "a transaction that starts in another second", func() bool {
		begin(t, "payments", "later")
		return e.equivalent(preview) != outdated
	})
	answers(t, outdated, 1, "no open transaction that started")
	answers(t, "txn list", 0, "Ongoing")

	answers(t, e.equivalent(preview), 0, "")
	if open := must(t, "", "txn", "list", "--state", "Ongoing"); strings.Contains(open, "payments") {
		t.Errorf("the transaction is not aborted: %s", open)
	}
}
