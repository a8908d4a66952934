package node

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/partition/share"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

// sendAt writes a job for each letter, which is its key.
func (j *jobs) sendAt(at time.Time, keys string) {
	var records []*kgo.Record
	for _, key := range []byte(keys) {
		records = append(records, &kgo.Record{Topic: "jobs", Key: []byte{key}, Value: []byte("job"), Timestamp: at})
	}
	j.want("writing", j.c.ProduceSync(testContext(j.t), records...).FirstErr(), nil)
}

func TestAWaitingFetchGetsAJobAtItsTime(t *testing.T) {
	t.Parallel()
	j := startJobs(t, newTestCluster(t, 1, quickShares), 1)
	j.configure(config.ShareDeliveryDelay, "100")
	j.subscribe()
	j.sendAt(time.Now().Add(50*time.Minute), "a")
	at := time.Now().Add(200 * time.Millisecond).Truncate(time.Millisecond)
	j.sendAt(at, "a")
	w := j.worker(j.nodes[0], "w")
	w.wait = longPoll
	j.want("the second job", w.fetch(9), "[1-1#1]")
	j.want("after its time", time.Since(at) >= 100*time.Millisecond, true)
	j.configure(config.ShareDeliveryDelay, "-1")
	j.want("without the delay", w.fetch(9), "[0-0#1]")
}

func TestOnlyItsWorkerGetsAnOrderedJobAfterALostConnection(t *testing.T) {
	long.TestOrRace(t)
	j := startJobs(t, newTestCluster(t, 2, quickShares, steady, inProxyMode), 1)
	j.configure(config.ShareOrder, "key")
	j.subscribe()
	j.sendAt(time.Now(), "aa")
	other := j.worker(j.nodes[0], "other")
	for _, n := range []int{0, 0, 1, 1, 0} {
		w := j.worker(j.nodes[n], "w")
		j.await("the worker's job", "[0-0#1]", func() any { return w.fetch(9) })
		j.want("another worker", other.fetch(9), "[]")
		w.conn.Close()
		j.await("sessions", 1-n, func() any { return j.nodes[n].core.Load().broker.Shares().Sessions() })
	}
}

func TestAGroupKeepsItsUnfinishedJobsFromRetention(t *testing.T) {
	long.Test(t)
	t.Parallel()
	j := startJobs(t, newTestCluster(t, 1, quickShares, func(c *config.Node) { c.Kafka[config.RetentionCheck] = "1000" }), 1)
	j.configure(config.ShareKeep, "jobs:30d")
	j.c = client(t, j.nodes, kgo.RecordDeliveryTimeout(0)) // That time counts from a record's timestamp.
	j.subscribe()
	p, _ := j.nodes[0].core.Load().partitions.Lookup("jobs", 0)
	logStart := func() any { return p.LogStart() }
	for _, days := range []int{40, 25, 10} { // Each gets a segment of its own.
		j.sendAt(time.Now().AddDate(0, 0, -days), "ab")
	}
	j.await("jobs beyond the longest time go", 2, logStart)
	groups, err := j.operator().DescribeGroups(testContext(t), []string{"g"})
	j.want("the warning", []any{err, groups[0].Partitions[0].Risk}, "[<nil> age]")

	w := j.worker(j.nodes[0], "w")
	j.want("working", []any{w.fetch(3), w.ack(2, 4, share.Accept)}, "[[2-4#1] 0]")
	j.await("finished jobs go", 5, logStart)

	answerOf(j, shareJoin(-1))
	_, err = kadm.NewClient(j.c).DeleteGroup(testContext(t), "g")
	j.want("deleting the group", err, nil)
	j.await("the rest goes with the group", 6, logStart)
}

func TestRetentionSparesDelayedJobs(t *testing.T) {
	long.Test(t)
	t.Parallel()
	j := startJobs(t, newTestCluster(t, 1, quickShares, func(c *config.Node) { c.Kafka[config.RetentionCheck] = "1000" }), 1)
	j.configure(config.ShareDeliveryDelay, fmt.Sprint((14 * 24 * time.Hour).Milliseconds()))
	j.c = client(t, j.nodes, kgo.RecordDeliveryTimeout(0)) // That time counts from a record's timestamp.
	j.subscribe()
	for _, days := range []int{40, 15} { // Each gets a segment of its own.
		j.sendAt(time.Now().AddDate(0, 0, -days), "ab")
	}

	p, _ := j.nodes[0].core.Load().partitions.Lookup("jobs", 0)
	j.await("jobs that have been due for a week go", 2, func() any { return p.LogStart() })
	j.want("the jobs that are due since yesterday", j.worker(j.nodes[0], "w").fetch(9), "[2-3#1]")
}

func TestKeepingJobsNeedsTheRightToAlterTheirTopic(t *testing.T) {
	t.Parallel()
	j := startJobs(t, newTestCluster(t, 1, quickShares), 1)
	j.enforceACLs(false)
	j.grant(right(auth.AlterConfigs, auth.Topic, "jobs"))
	for _, replace := range []bool{false, true} {
		j.want("another topic", j.setAsClient(j.nodes[0], replace, config.ShareKeep, "jobs:1d,other:1d"), kerr.TopicAuthorizationFailed)
		j.want("its own", j.setAsClient(j.nodes[0], replace, config.ShareKeep, "jobs:1d"), nil)
	}
}

func TestALongDelayNeedsTheRightToAlterTheCluster(t *testing.T) {
	t.Parallel()
	j := startJobs(t, newTestCluster(t, 1, quickShares), 1)
	j.enforceACLs(false)
	delay := func(replace bool, days int64) error {
		return j.setAsClient(j.nodes[0], replace, config.ShareDeliveryDelay, fmt.Sprint(days*24*time.Hour.Milliseconds()))
	}
	for _, replace := range []bool{false, true} {
		j.want("a day", delay(replace, 1), nil)
		j.want("two days", delay(replace, 2), kerr.ClusterAuthorizationFailed)
	}

	administer := right(auth.AlterConfigs, auth.Cluster, auth.ClusterName)
	j.grant(administer)
	j.want("as an administrator", delay(false, 14), nil)

	j.revoke(administer)
	j.want("the delay that is set", delay(true, 14), nil)
	j.want("a shorter one", delay(false, 10), nil)
	j.want("a longer one", delay(false, 11), kerr.ClusterAuthorizationFailed)
}

func TestAGroupWithoutMembersKeepsTheJobsOfNewPartitions(t *testing.T) {
	long.TestOrRace(t)
	often := func(c *config.Node) { c.Kafka["offsets.retention.check.interval.ms"] = "100" }
	j := startJobs(t, newTestCluster(t, 1, quickShares, often), 1)
	j.configure(config.ShareKeep, "jobs:30d")
	j.configure(config.ShareOffsetReset, "latest")
	j.subscribe()
	answerOf(j, shareJoin(-1))
	_, err := kadm.NewClient(j.c).CreatePartitions(testContext(t), 1, "jobs")
	j.decided(err)
	produce(t, client(t, j.nodes), "jobs", 1, "job")
	j.await("the starts that hold retention back", "[0+0 0+1]", j.progress)
}

func TestAcksOfAnOrderedGroupReachTheLeaderFromAnyNode(t *testing.T) {
	long.TestOrRace(t)
	j := startJobs(t, newTestCluster(t, 2, quickShares, steady), 1)
	j.configure(config.ShareOrder, "key")
	j.subscribe()
	j.sendAt(time.Now(), "aaaa")
	leader := leaderOf(t, j.nodes, "jobs", 0)
	w, stray := j.worker(leader, "w"), j.worker(j.nodes[leader.cfg.ID()%2], "w")
	w.wait = longPoll
	gets := func(want string) { j.await("the next job", want, func() any { return w.fetch(9) }) }
	gets("[0-0#1]")
	stray.epoch = 5
	j.want("an ack after the session's end", stray.ack(0, 0, share.Accept), kerr.ShareSessionNotFound.Code)
	gets("[1-1#1]")
	stray.epoch = 0
	j.want("an ack at a follower", []any{stray.fetch(1), stray.ack(1, 1, share.Accept)}, "[6 6]")
	gets("[2-2#1]")
	for _, kind := range []int8{share.Renew, share.Accept} {
		stray.epoch = adminapi.NoShareSession
		j.want("an ack without a session", stray.ack(2, 2, kind), 0)
	}
	gets("[3-3#1]")
}
