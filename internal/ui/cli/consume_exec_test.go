//go:build unix

package cli

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
	"github.com/chronik-go/chronik/internal/ui/session"
	"github.com/chronik-go/chronik/internal/ui/worker"
)

const workOnJobs = "consume jobs --share w "

// startQueue starts a node with jobs for the group w in the first of six partitions.
func startQueue(t *testing.T, jobs string, edit ...func(*config.Node)) {
	single(t, func(c *config.Node) {
		c.Kafka["offsets.topic.num.partitions"] = "1"
		c.Kafka["group.share.heartbeat.interval.ms"] = "200"
		c.Kafka["group.share.record.lock.duration.ms"] = "600000"
		for _, e := range edit {
			e(c)
		}
	})
	printsWords(t, 0, "", "", "topic create jobs -p 6")
	printsWords(t, 0, "", "", "config alter group:w --set share.auto.offset.reset=earliest")
	printsWords(t, 0, "", jobs, "produce jobs -p 0")
}

func TestABurstRunsOnAllMembersAtOnce(t *testing.T) {
	t.Setenv("SCRATCH", t.TempDir())
	startQueue(t, strings.Repeat("job\n", 8))
	meet := `cd "$SCRATCH"; touch $JOB_OFFSET; until [ $(ls | wc -l) -ge 6 ]; do sleep 0.1; done`
	printsWords(t, 0, "", "", workOnJobs+"--concurrency 6 -n 7 --job-timeout 1m --exec", meet)
	printsWords(t, 0, "0 members, lag 1 ", "", "group describe w")
}

func TestAWorkerRunsTheCommittedBacklogOfANewGroup(t *testing.T) {
	beside(t)
	startQueue(t, "")
	printsWords(t, 0, "", "", "topic create t -p 1")
	for _, job := range []string{"aborted", "committed"} {
		noErrors(t, begin(t, "writer", job).EndTransaction(t.Context(), job == "committed"))
	}
	if out := must(t, "", "consume", "t", "--share", "new", "--until-empty", "--exec", "cat"); out != "committed\n" {
		t.Errorf("the worker has run %q", out)
	}

	printsWords(t, 0, "", "", "config alter group:all --set share.isolation.level=read_uncommitted")
	printsWords(t, 0, "aborted", "", "consume t --share all -n 1 --ack accept")

	printsWords(t, 0, "", "", "config alter group:late --set share.auto.offset.reset=latest")
	printsWords(t, 1, "share.auto.offset.reset=earliest", "", "consume t --share late --until-empty --exec cat")
}

func TestAFailingJobStaysInAGroupWithoutDeadLetters(t *testing.T) {
	beside(t)
	startQueue(t, "bad\ngood\n")
	printsWords(t, 1, "1 jobs have failed every attempt, and stay in the queue", "",
		workOnJobs+"--until-empty --backoff 0s --exec", "grep good")
	printsWords(t, 0, "lag 1 ", "", "group describe w")
}

func TestAWorkerSaysThatItsDeadLettersCannotBeWritten(t *testing.T) {
	beside(t)
	startQueue(t, "one\ntwo\n")
	printsWords(t, 0, "", "", "config alter group:w --set "+config.DeadLetterTopic+"=dlq.none")
	reject := func(blocked bool) {
		t.Helper()
		_, _, errs := chronik(t, "", strings.Fields(workOnJobs+"-n 1 --reject-code 1 --exec false")...)
		if !strings.Contains(errs, "is queued for dlq.none") || strings.Contains(errs, `can't be written: topic "dlq.none" must exist`) != blocked {
			t.Errorf("blocked is %v, and the worker says: %s", blocked, errs)
		}
	}
	reject(true)
	printsWords(t, 0, "", "", "topic create dlq.none -p 1 --config "+config.DeadLetterEnable+"=true")
	reject(false)
}

func TestIdleMembersDoNotShortenTheBackoff(t *testing.T) {
	long.Test(t)
	startQueue(t, "job\n")
	began := time.Now()
	printsWords(t, 0, "done", "", workOnJobs+"--concurrency 5 --until-empty --backoff 200ms --exec", `[ $JOB_ATTEMPT = 5 ] && echo done`)
	if took := time.Since(began); took < 3*time.Second {
		t.Errorf("five attempts took only %v", took)
	}
}

// With two attempts, a job's only retry must wait for all 15 seconds.
func TestBadJobsWaitForTheirRetriesWhileOthersRun(t *testing.T) {
	long.Test(t)
	startQueue(t, strings.Repeat("bad\n", 12)+"good\n")
	printsWords(t, 0, "", "", "config alter group:w --set share.delivery.count.limit=2")

	began := time.Now()
	want := strings.Repeat("bad1 ", 12) + "good1 bad2"
	printsWords(t, 1, want, "", workOnJobs+"-n 14 --exec", `read -r job; echo $job$JOB_ATTEMPT; [ $job = good ]`)
	if took := time.Since(began); took < 15*time.Second {
		t.Errorf("the attempts were used up after %v", took)
	}
}

func TestDroppedJobsAreReported(t *testing.T) {
	beside(t)
	startQueue(t, "65\n1\n")
	printsWords(t, 0, "", "", "config alter group:w --set share.delivery.count.limit=5")
	printsWords(t, 1, "jobs-0@0 is rejected, and is dropped", "", workOnJobs+"-n 1 --reject-code 64,65 --exec", "exit $(cat)")
	printsWords(t, 1, "attempt 5: exit status 1 jobs-0@1 has no attempts left, and is dropped", "", workOnJobs+"-n 5 --backoff 0s --exec", "exit $(cat)")
	printsWords(t, 0, `note: share group "w" has dropped`, "", workOnJobs+"--until-empty --exec cat")
	printsWords(t, 0, `status: share group "w" has dropped 2 of the jobs in jobs-0`, "", "group describe w")
	printsWords(t, 0, `note: share group "w" has dropped 2`, "", "cluster status")
}

func TestATimeoutFailsAJobWhateverItsExitCode(t *testing.T) {
	beside(t)
	startQueue(t, "job\n")
	for _, code := range []string{"0", "65", "127"} {
		printsWords(t, 1, "exceeded the --job-timeout", "", workOnJobs+"-n 1 --job-timeout 100ms --backoff 0s --reject-code 65 --exec",
			"trap 'exit "+code+"' TERM; while :; do :; done")
	}
	printsWords(t, 0, "lag 1 ", "", "group describe w")
}

func TestAJobWithinItsLockNeedsNoRenewals(t *testing.T) {
	beside(t)
	startQueue(t, "job\n")
	printsWords(t, 0, "", "", "config alter group:w --set share.renew.acknowledge.enable=false")
	printsWords(t, 0, "done", "", workOnJobs+"-n 1 --exec", "sleep 0.5; echo done")
}

func TestARejectedRenewalStopsTheCommandAtOnce(t *testing.T) {
	long.Test(t)
	t.Setenv("SCRATCH", t.TempDir())
	startQueue(t, "job\n")
	var running sync.WaitGroup
	defer running.Wait()
	running.Go(func() {
		args := append(strings.Fields(workOnJobs+"-n 1 --exec"), `touch "$SCRATCH/began"; exec sleep 100`)
		if _, _, errs := chronik(t, "", args...); !strings.Contains(errs, "the command was stopped: its lock can't be renewed") {
			t.Errorf("the worker says: %s", errs)
		}
	})
	poll.NoError(t, bound, func() error {
		_, err := os.Stat(filepath.Join(os.Getenv("SCRATCH"), "began"))
		return err
	})
	cl, err := kgo.NewClient(kgo.SeedBrokers(os.Getenv(session.BrokersVariable)))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	described, err := (&kmsg.ShareGroupDescribeRequest{GroupIDs: []string{"w"}}).RequestWith(t.Context(), cl)
	if err != nil {
		t.Fatal(err)
	}
	endSession := kmsg.ShareAcknowledgeRequest{GroupID: new("w"), MemberID: &described.Groups[0].Members[0].MemberID, ShareSessionEpoch: -1}
	if _, err := endSession.RequestWith(t.Context(), cl.SeedBrokers()[0]); err != nil {
		t.Fatal(err)
	}
}

func TestKeysInSeveralPartitionsAreReported(t *testing.T) {
	startQueue(t, "keyless\n")
	printsWords(t, 0, "", "", "config alter group:w --set share.order=key")
	printsWords(t, 0, "", "", "group seek w --share --topic jobs --to start --execute")
	const jobs = "ann:1\nbob:1\ncy:1\nann:2\n"
	printsWords(t, 0, "", jobs, "produce jobs -K :")
	printsWords(t, 0, "", jobs, "produce jobs -K : --partitioner murmur2_random")
	printsWords(t, 0, "lag 9 TOPIC", "", "group describe w")
	printsWords(t, 0, "", jobs, "produce jobs -K : --partitioner consistent_random")
	printsWords(t, 0, "(crc32", "", "group describe w")
}

func TestWrongWorkerAndPartitionerFlags(t *testing.T) {
	for line, want := range map[string]string{
		workOnJobs + "--until-empty":                "needs --share and --exec",
		workOnJobs + "--exec cat --concurrency 0":   "between 1 and 200",
		workOnJobs + "--exec cat --reject-code 0":   "between 1 and 255",
		workOnJobs + "--exec cat --reject-code 127": "except for 126 and 127",
		"produce jobs --partitioner md5":            `not "md5"`,
		"produce jobs --partitioner crc32 -p 1":     "can't be used with --partition",
	} {
		printsWords(t, 1, want, "", line)
	}
}

// A deployment can make a program unavailable for a moment.
func TestACommandThatCannotRunCostsOneAttemptAndABackoff(t *testing.T) {
	long.Test(t)
	startQueue(t, "job\n")
	printsWords(t, 1, "jobs-0@0 is released after a backoff of 1s", "", workOnJobs+"--concurrency 8 --exec", "[ $JOB_ATTEMPT = 1 ] && sleep 1; exit 127")
	printsWords(t, 0, "attempt 2", "", workOnJobs+"--until-empty --exec", "echo attempt $JOB_ATTEMPT")
}

func TestACommandThatCannotRunReportsTheJobThatItDrops(t *testing.T) {
	beside(t)
	startQueue(t, "job\n")
	printsWords(t, 0, "", "", "config alter group:w --set share.delivery.count.limit=5")
	printsWords(t, 1, "", "", workOnJobs+"-n 4 --backoff 0s --exec false")

	// Without --backoff, a last attempt waits until its partition has had the same leader for share.RetrySpan.
	backoff := long.Or("--backoff 0s ", "")
	printsWords(t, 1, "jobs-0@0 has no attempts left, and is dropped", "", workOnJobs+backoff+"--exec", "exit 126")
}

// holdingJob runs a worker in the background, and returns once it has begun a job. Its commands wait until finish is
// called, and then print their jobs. finish returns the worker's output.
func holdingJob(t *testing.T, flags string) (finish func() string) {
	t.Setenv("SCRATCH", t.TempDir())
	var running sync.WaitGroup
	var out, errs string
	running.Go(func() {
		const hold = `cd "$SCRATCH"; [ -e began ] || touch began held; while [ -e held ]; do sleep 0.1; done; cat`
		_, out, errs = chronik(t, "", append(strings.Fields(workOnJobs+flags), "--exec", hold)...)
	})
	held := filepath.Join(os.Getenv("SCRATCH"), "held")
	poll.NoError(t, bound, func() error {
		_, err := os.Stat(held)
		return err
	})
	return func() string {
		if err := os.Remove(held); err != nil {
			t.Fatal(err)
		}
		running.Wait()
		return out + errs
	}
}

func TestUntilEmptyWaitsForPartitionsThatWereAdded(t *testing.T) {
	long.Test(t)
	startQueue(t, "first\n", func(c *config.Node) { delete(c.Kafka, "group.share.heartbeat.interval.ms") })
	finish := holdingJob(t, "--until-empty")
	// Any request for the group makes it notice added partitions, so nothing can be polled here. The worker's first
	// renewal describes the group, and must be over before the topic grows.
	time.Sleep(10 * worker.FirstRenewal)
	printsWords(t, 0, "", "", "topic grow jobs -p 7 --execute")
	printsWords(t, 0, "", "second\n", "produce jobs -p 6")
	if out := finish(); !strings.Contains(out, "second") {
		t.Errorf("the worker has left a job: %s", out)
	}
}

func TestAQueueNeverLooksEmptyWhileJobsPileUpBehindAKey(t *testing.T) {
	long.Test(t)
	startQueue(t, "")
	printsWords(t, 0, "", "", "config alter group:w --set share.order=key")
	cl := clientOf(t, os.Getenv(session.BrokersVariable), kgo.ProducerLinger(0))
	send := func() {
		if err := cl.ProduceSync(t.Context(), &kgo.Record{Topic: "jobs", Key: []byte("ann")}).FirstErr(); err != nil {
			t.Error(err)
		}
	}
	send()
	defer holdingJob(t, "--concurrency 2 -n 2")()
	ctx, stop := context.WithCancel(t.Context())
	var watchers sync.WaitGroup
	for range 8 {
		cluster := &client.Cluster{Client: clientOf(t, os.Getenv(session.BrokersVariable))}
		watchers.Go(func() {
			for ctx.Err() == nil {
				queue, _ := cluster.Queue(ctx, "w")
				if slices.ContainsFunc(queue, func(p client.PartitionLag) bool { return p.Lag > 0 && p.Blocked >= p.Lag }) {
					t.Errorf("the queue looks empty: %+v", queue)
					return
				}
			}
		})
	}
	for range 3000 {
		send()
	}
	stop()
	watchers.Wait()
}

func TestABusyWorkerDoesNotSayThatItWaitsForRecords(t *testing.T) {
	long.Test(t)
	startQueue(t, "job\n")
	_, _, errs := chronik(t, "", append(strings.Fields(workOnJobs+"-n 1 --exec"), "echo began >&2; sleep 3")...)
	if _, after, began := strings.Cut(errs, "began"); !began || strings.Contains(after, "waiting for records") {
		t.Errorf("the worker says: %s", errs)
	}
}

func TestAStoppedCommandAndItsChildrenShareOneGracePeriod(t *testing.T) {
	long.Test(t)
	t.Setenv("SCRATCH", t.TempDir())
	startQueue(t, "job\n")
	printsWords(t, 1, "was stopped", "", workOnJobs+"-n 1 --job-timeout 500ms --backoff 0s --exec", `trap '' TERM; (sleep 9; touch "$SCRATCH/alive") & wait`)
	if _, err := os.Stat(filepath.Join(os.Getenv("SCRATCH"), "alive")); err == nil {
		t.Errorf("a child has outlived SIGTERM by far more than %v", worker.StopTime)
	}
}

// interrupter cancels a context when a text is written to it.
type interrupter struct {
	at     string
	cancel context.CancelFunc
}

func (i interrupter) Write(b []byte) (int, error) {
	if strings.Contains(string(b), i.at) {
		i.cancel()
	}
	return len(b), nil
}

func TestTheIdleMembersOfAStoppingWorkerUseUpNoAttempts(t *testing.T) {
	long.Test(t)
	startQueue(t, "job\n")
	ctx, cancel := context.WithTimeout(t.Context(), bound)
	defer cancel()
	root := rootCommand()
	root.SetArgs(append(strings.Fields(workOnJobs+"--concurrency 30 --backoff 1s --exec"), "sleep 2; false"))
	root.SetErr(interrupter{"after a backoff", cancel})
	if err := root.ExecuteContext(ctx); err != nil {
		t.Fatal(err)
	}
	printsWords(t, 0, "attempt 2", "", workOnJobs+"--until-empty --exec", "echo attempt $JOB_ATTEMPT")
}

func TestTheNoteOfDroppedJobsSurvivesARestart(t *testing.T) {
	long.TestOrRace(t)
	dir := t.TempDir()
	n := openLeft(t, dir)
	printsWords(t, 0, "", "job\n", "produce jobs")
	printsWords(t, 1, "is dropped", "", workOnJobs+"-n 1 --reject-code 1 --exec false")
	noted := func() bool {
		_, out, errs := chronik(t, "", "group", "describe", "w")
		return strings.Contains(out+errs, "has dropped 1 of the jobs")
	}
	poll.Until(t, bound, "the job is dropped", noted)

	closeLeft(t, n)
	defer closeLeft(t, openLeft(t, dir))
	poll.Until(t, bound, "the note is back", noted)
}
