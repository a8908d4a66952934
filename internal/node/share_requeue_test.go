package node

import (
	"errors"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	uiclient "github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/partition/share"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

// startWithLetter returns a cluster in which a job with a timestamp has got a dead-letter record without a copy.
func startWithLetter(t *testing.T, at time.Time) *jobs {
	j := startJobs(t, newTestCluster(t, 1, quickShares), 1)
	alter(t, j.nodes, "", set(config.DeadLetterAutoCreate, "true"))
	j.configure(config.DeadLetterTopic, "dlq.jobs")
	j.subscribe()
	j.sendAt(at, "a")
	w := j.worker(j.nodes[0], "w")
	j.want("rejecting", []any{w.fetch(1), w.ack(0, 0, share.Reject)}, "[[0-0#1] 0]")
	j.await("the letter", "[1+0]", j.progress)
	answerOf(j, shareJoin(-1))
	return j
}

// requeue queues the group's dead-letter records again, and returns the number of their jobs.
func (j *jobs) requeue() (int64, error) {
	c := client(j.t, j.nodes) // Like that of a new command, it remembers no earlier refusal.
	operator := &uiclient.Cluster{Client: c, Admin: kadm.NewClient(c), Timeout: bound, Note: func(string) {}}
	counts, err := operator.Requeue(testContext(j.t), "g", nil, client(j.t, j.nodes, uiclient.RequeueOptions()...))
	return counts.Jobs["jobs"], err
}

func TestLettersWaitForAUserWhoSeesTheirTopic(t *testing.T) {
	long.TestOrRace(t)
	j := startWithLetter(t, time.Now())
	j.enforceACLs(true)
	j.grant(right(auth.DescribeConfigs, auth.Topic, "jobs")) // A topic with any ACL allows nothing else.
	j.revoke(right(auth.Describe, auth.Topic, "jobs"))
	if _, err := j.requeue(); !errors.Is(err, kerr.TopicAuthorizationFailed) {
		t.Errorf("without the permission: %v", err)
	}
	j.grant(right(auth.All, auth.Topic, "jobs"))
	queued, err := j.requeue()
	j.want("with the permission", []any{queued, err}, "[1 <nil>]")
}

func TestAJobThatHasDiedBeforeItsTimestampIsQueuedAgain(t *testing.T) {
	long.TestOrRace(t)
	j := startWithLetter(t, time.Now().Add(50*time.Minute))
	queued, err := j.requeue()
	j.want("jobs", []any{queued, err}, "[1 <nil>]")
}
