package node

import (
	"strconv"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

// In these tests alice directs the dead-letter records of group "g". The anonymous clients are another team.

const alice = auth.Principal("User:alice")

func rightOfAlice(op auth.Operation, topic string) auth.ACL {
	a := right(op, auth.Topic, topic)
	a.Principal = alice
	return a
}

// directAsAlice stores what a node stores when alice sets the group's configs.
func (j *jobs) directAsAlice(configs map[string]string) {
	j.t.Helper()
	change := controller.ConfigChange{
		Resource: controller.Resource{Type: controller.ResourceGroup, Name: "g"},
		Director: metadata.Director{Principal: alice, Host: "127.0.0.1"},
	}
	for name, value := range configs {
		change.Ops = append(change.Ops, config.Op{Kind: config.OpSet, Name: name, Value: &value})
	}
	j.decided(j.nodes[0].core.Load().controller.AlterConfigs(testContext(j.t), []controller.ConfigChange{change}, false)[0].Err)
}

// enforceOnly is enforceACLs without its grants.
func (j *jobs) enforceOnly(allowWithoutACL bool) {
	j.t.Helper()
	change := controller.ConfigChange{Resource: controller.Resource{Type: controller.ResourceBroker}, Ops: []config.Op{
		{Kind: config.OpSet, Name: config.SuperUsers, Value: new("User:root")},
		{Kind: config.OpSet, Name: config.AllowWithoutACL, Value: new(strconv.FormatBool(allowWithoutACL))},
		{Kind: config.OpSet, Name: config.AuthorizerMode, Value: new(config.AuthorizerEnforce)},
	}}
	j.decided(j.nodes[0].core.Load().controller.AlterConfigs(testContext(j.t), []controller.ConfigChange{change}, false)[0].Err)
}

// lettersWritten waits until the dead-letter record of the only job is written or refused, and says which.
func (j *jobs) lettersWritten() bool {
	j.t.Helper()
	written := false
	j.await("the letter is written or refused", true, func() any {
		groups, err := j.operator().DescribeGroups(testContext(j.t), []string{"g"})
		written = j.progress().([]string)[0] == "1+0"
		return written || err == nil && len(groups[0].Statuses) > 0
	})
	return written
}

// Alice's team has protected its two topics. The other team has no ACL at all, and owns "jobs".
func TestJoiningAGroupWithAnOwnTopicWritesNothingIntoItsProtectedLetters(t *testing.T) {
	long.Test(t)
	j := startJobs(t, newTestCluster(t, 1, quickShares, steady), 1)
	createTopics(t, j.c, 1, 1, "mails", "dlq.mails")
	alter(t, j.nodes, "dlq.mails", set(config.DeadLetterEnable, "true"))
	j.grant(rightOfAlice(auth.All, "mails"), rightOfAlice(auth.All, "dlq.mails"))
	j.enforceOnly(true)
	j.directAsAlice(map[string]string{config.DeadLetterTopic: "dlq.mails", config.DeadLetterCopy: "true"})

	j.send(1)
	j.subscribe()
	j.rejectFirst()
	if j.lettersWritten() {
		j.grant(right(auth.Read, auth.Topic, "dlq.mails"))
		t.Fatalf("a user without Write on dlq.mails has put %q there", consume(t, j.nodes, "dlq.mails", 0, 1))
	}
	j.awaitWaitingLetters(`group "g" needs an ACL`)
}

func TestLettersThatWaitForAnACLDoNotGoToWhoeverCreatesTheirTopic(t *testing.T) {
	long.Test(t)
	j := startJobs(t, newTestCluster(t, 1, quickShares, steady), 1)
	alter(t, j.nodes, "", set(config.DeadLetterAutoCreate, "true"))
	j.send(1)
	j.subscribe()
	j.grant(rightOfAlice(auth.All, "jobs"), readJobs, right(auth.Describe, auth.Topic, "jobs"))
	j.enforceOnly(true)
	j.directAsAlice(map[string]string{config.DeadLetterTopic: "dlq.jobs", config.DeadLetterCopy: "true"})
	j.rejectFirst()
	j.revoke(readJobs) // So far the clients stood for alice's workers.
	j.awaitWaitingLetters(`topic "dlq.jobs" needs an ACL`)

	configs := map[string]*string{config.DeadLetterEnable: new("true")}
	_, err := kadm.NewClient(j.c).CreateTopic(testContext(t), 1, 1, configs, "dlq.jobs")
	j.want("creating the topic", err, nil)
	if j.lettersWritten() {
		t.Fatalf("a user without Read on jobs has read %q", consume(t, j.nodes, "dlq.jobs", 0, 1))
	}
}

// The other team may configure the group and read the dead-letter records, but may not read the jobs.
func TestTurningCopiesOnBeforeThereIsATopicNeedsReadOnTheJobsToo(t *testing.T) {
	long.Test(t)
	j := startUndirectedJobs(t, 1)
	j.subscribe()
	j.enforceACLs(false)
	j.grant(rightOfAlice(auth.Read, "jobs"), rightOfAlice(auth.Write, "dlq.jobs"), right(auth.Read, auth.Topic, "dlq.jobs"))
	j.want("turning copies on", j.setAsClient(j.nodes[0], false, config.DeadLetterCopy, "true"), kerr.TopicAuthorizationFailed)
	j.grant(readJobs)
	j.want("the same with Read", j.setAsClient(j.nodes[0], false, config.DeadLetterCopy, "true"), nil)
}

// The operator does what the status asks for. The other team had rejected its job before that.
func TestAnACLOnTheGroupReleasesNoLettersOfThoseWhoHadJoinedIt(t *testing.T) {
	long.Test(t)
	j := startJobs(t, newTestCluster(t, 1, quickShares, steady), 1)
	createTopics(t, j.c, 1, 1, "mails", "dlq.mails")
	alter(t, j.nodes, "dlq.mails", set(config.DeadLetterEnable, "true"))
	j.grant(rightOfAlice(auth.All, "mails"), rightOfAlice(auth.All, "dlq.mails"))
	j.enforceOnly(true)
	j.directAsAlice(map[string]string{config.DeadLetterTopic: "dlq.mails", config.DeadLetterCopy: "true"})
	j.send(1)
	j.subscribe()
	j.rejectFirst()
	j.awaitWaitingLetters(`group "g" needs an ACL`)

	ownGroup := right(auth.All, auth.Group, "g")
	ownGroup.Principal = alice
	j.grant(ownGroup, right(auth.Describe, auth.Group, "g"))
	j.awaitWaitingLetters(`topic "jobs" needs an ACL`)
	j.want("progress", j.progress(), "[0+0]")
}

// The other team may not read the jobs, and turns the copies on while the group has none.
func TestTurningCopiesOnBeforeThereAreJobsShowsNoJobsEither(t *testing.T) {
	long.Test(t)
	j := startUndirectedJobs(t, 1)
	j.enforceACLs(false)
	j.grant(rightOfAlice(auth.Read, "jobs"), rightOfAlice(auth.Write, "dlq.jobs"), right(auth.Read, auth.Topic, "dlq.jobs"))
	j.want("turning copies on", j.setAsClient(j.nodes[0], false, config.DeadLetterCopy, "true"), nil)
	j.grant(readJobs) // For a moment the clients stand for alice's workers.
	j.subscribe()
	j.directAsAlice(map[string]string{config.DeadLetterTopic: "dlq.absent"}) // So the dead-letter record has to wait.
	j.grant(rightOfAlice(auth.Write, "dlq.absent"))
	j.rejectFirst()
	j.revoke(readJobs)

	j.directAsAlice(map[string]string{config.DeadLetterTopic: "dlq.jobs"})
	j.awaitWaitingLetters("User:ANONYMOUS enabled record copying")
	j.directAsAlice(map[string]string{config.DeadLetterCopy: "true"})
	j.want("the letter, once alice asks for copies herself", consume(t, j.nodes, "dlq.jobs", 0, 1)[0], "job 0")
}
