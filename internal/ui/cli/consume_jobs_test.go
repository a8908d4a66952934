//go:build unix

package cli

import (
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

// printsWords runs a command line with further arguments, and checks its exit code and some words.
func printsWords(t *testing.T, code int, words, input, line string, args ...string) {
	t.Helper()
	got, out, errs := chronik(t, input, append(strings.Fields(line), args...)...)
	if got != code || !strings.Contains(strings.Join(strings.Fields(out+errs), " "), words) {
		t.Fatalf("chronik %s %q: code %d, want %d and %q:\n%s%s", line, args, got, code, words, out, errs)
	}
}

func TestAWorkerRunsACommandForEachJobInOrder(t *testing.T) {
	beside(t)
	single(t)
	must(t, "", "topic", "create", "jobs", "-p", "1")
	printsWords(t, 0, "", "", "config alter group:w --set share.auto.offset.reset=earliest --set share.order=key --set share.delivery.delay.ms=0")
	printsWords(t, 1, "message.timestamp.after.max.ms=2d", "x\n", "produce jobs --time +2h")
	printsWords(t, 0, "", "later\n", "produce jobs --time +50m")
	printsWords(t, 0, "", "$(echo one)\ntwo\nthree\n", "produce jobs -k ann")
	printsWords(t, 1, "is not found", "", "consume jobs --share w --exec no-such-program")
	printsWords(t, 1, "can't run its command", "", "consume jobs --share w --exec", `echo "a`)
	printsWords(t, 0, "there is no topic tpyo", "", "config alter group:w --set share.keep.unfinished=tpyo:1d")
	printsWords(t, 0, "once the group reads it", "", "config alter group:w --set share.keep.unfinished=jobs:1d --execute")
	printsWords(t, 1, "no further job is taken", "", "consume jobs --share w --backoff 0s --exec", "cat | no-such-program")
	printsWords(t, 1, "$(echo one) two two jobs-0@2, attempt 1: exit status 1", "", "consume jobs --share w -n 3 --exec", `cat; [ $JOB_ATTEMPT = 2 ]`)
	printsWords(t, 0, "lag 2 waiting: 1 for their time", "", "group describe w")
	printsWords(t, 0, "can overtake", "", "topic grow jobs -p 2 --dry-run")
	printsWords(t, 1, "--exec is empty", "", "consume jobs --share w --exec", "")
}

func TestAWorkerRenewsItsLockOrStopsItsCommand(t *testing.T) {
	long.Test(t)
	single(t, func(c *config.Node) { c.Kafka = map[string]string{"group.share.min.record.lock.duration.ms": "1000"} })
	must(t, "", "topic", "create", "jobs", "-p", "1")
	printsWords(t, 0, "", "", "config alter group:w --set share.auto.offset.reset=earliest --set share.record.lock.duration.ms=3s")
	must(t, "one\ntwo\n", "produce", "jobs")
	printsWords(t, 0, "one", "", "consume jobs --share w -n 1 --exec", "sleep 5; cat")
	printsWords(t, 0, "lag 1", "", "group describe w")
	printsWords(t, 0, "", "", "config alter group:w --set share.renew.acknowledge.enable=false")
	if _, _, errs := chronik(t, "", "consume", "jobs", "--share", "w", "-n", "1", "--exec", "exec sleep 600"); !strings.Contains(errs, "can't be renewed") {
		t.Errorf("the worker says: %s", errs)
	}
}

func TestDeadLettersAreQueuedAgainOnce(t *testing.T) {
	beside(t)
	single(t)
	must(t, "", "topic", "create", "jobs", "secret", "-p", "2")
	printsWords(t, 0, "", "", "topic create dlq.jobs -p 2 --config errors.deadletterqueue.group.enable=true")
	printsWords(t, 0, "", "", "config alter group:w --set share.auto.offset.reset=earliest --set errors.deadletterqueue.topic.name=dlq.jobs")
	printsWords(t, 0, "", "without a copy\n", "produce jobs -p 0 -k ann")
	printsWords(t, 0, "", "", "consume jobs --share w -n 1 --ack reject")
	printsWords(t, 0, "", "", "consume dlq.jobs -n 1")
	letter := "produce dlq.jobs -p 1 -H own=1 -H __dlq.errors.partition=1 -H __dlq.errors.offset=7 -H __dlq.errors.group="
	printsWords(t, 0, "", "twice\ntwice\n", letter+"w -H __dlq.errors.topic=jobs")
	printsWords(t, 0, "", "another group's\n", letter+"v -H __dlq.errors.topic=jobs")
	printsWords(t, 0, "", "forged\n", letter+"w -H __dlq.errors.topic=secret")

	printsWords(t, 1, "nothing was changed", "", "group requeue w")
	printsWords(t, 1, "TOPIC JOBS jobs 2", "", "group requeue w --execute")
	printsWords(t, 0, "has no job", "", "group requeue w --execute")
	printsWords(t, 0, "1 ann without a copy", "", "consume jobs -p 0 -e -f", `%o %k %v\n`)
	if got := must(t, "", "consume", "jobs", "secret", "-p", "1", "-e", "-f", `%t %v %h\n`); got != "jobs twice own=1\n" {
		t.Errorf("the second partitions have %q", got)
	}

	printsWords(t, 0, "", "", "consume jobs --share w -n 1 --ack reject")
	printsWords(t, 0, "", "", "consume dlq.jobs -n 6")
	printsWords(t, 0, "", "", "topic trim jobs --before end --execute")
	printsWords(t, 1, "1 of the dead letters can't be requeued", "", "group requeue w --execute")
}
