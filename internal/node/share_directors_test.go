package node

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	uiclient "github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/admin/diagnose"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/partition/share"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

// In these tests all clients are anonymous. The operator's changes go to the controller.

// right returns an ACL for the anonymous clients on this machine.
func right(op auth.Operation, kind auth.ResourceType, name string) auth.ACL {
	resource := auth.Resource{Type: kind, Name: name, Pattern: auth.Literal}
	return auth.ACL{Resource: resource, Principal: auth.Anonymous, Host: "127.0.0.1", Operation: op, Permission: auth.Allow}
}

var (
	readJobs     = right(auth.Read, auth.Topic, "jobs")
	writeLetters = right(auth.Write, auth.Topic, "dlq.jobs")
)

// decided waits until all nodes know a change.
func (j *jobs) decided(err error) {
	j.t.Helper()
	for _, n := range j.nodes {
		_, late := n.core.Load().controller.Read(testContext(j.t))
		err = cmp.Or(err, late)
	}
	j.want("a change of the operator", err, nil)
}

func (j *jobs) grant(acls ...auth.ACL) {
	j.t.Helper()
	j.decided(j.nodes[0].core.Load().controller.CreateACLs(testContext(j.t), acls)[0].Err)
}

func (j *jobs) revoke(a auth.ACL) {
	j.t.Helper()
	filter := auth.Everything
	filter.Name = &a.Resource.Name
	filter.Operation = a.Operation
	filter.Principal = new(string(a.Principal))
	j.decided(j.nodes[0].core.Load().controller.DeleteACLs(testContext(j.t), []auth.Filter{filter})[0].Err)
}

// enforceACLs lets the clients use the group, and look at the jobs' topic and at the cluster.
func (j *jobs) enforceACLs(allowWithoutACL bool) {
	j.t.Helper()
	j.grant(right(auth.All, auth.Group, "g"), right(auth.Describe, auth.Topic, "jobs"),
		right(auth.Describe, auth.Cluster, auth.ClusterName), right(auth.DescribeConfigs, auth.Cluster, auth.ClusterName))
	change := controller.ConfigChange{Resource: controller.Resource{Type: controller.ResourceBroker}, Ops: []config.Op{
		{Kind: config.OpSet, Name: config.SuperUsers, Value: new("User:root")},
		{Kind: config.OpSet, Name: config.AllowWithoutACL, Value: new(strconv.FormatBool(allowWithoutACL))},
		{Kind: config.OpSet, Name: config.AuthorizerMode, Value: new(config.AuthorizerEnforce)},
	}}
	j.decided(j.nodes[0].core.Load().controller.AlterConfigs(testContext(j.t), []controller.ConfigChange{change}, false)[0].Err)
}

// setAsClient has a client set a config of the group at a node. With replace it uses AlterConfigs.
func (j *jobs) setAsClient(n *testNode, replace bool, name, value string) error {
	const group = kmsg.ConfigResourceTypeGroupConfig
	w := j.worker(n, "")
	if replace {
		var resp kmsg.AlterConfigsResponse
		w.write(&kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{{
			ResourceType: group, ResourceName: "g", Configs: []kmsg.AlterConfigsRequestResourceConfig{{Name: name, Value: &value}}}}})
		w.read(&resp)
		return kerr.ErrorForCode(resp.Resources[0].ErrorCode)
	}
	var resp kmsg.IncrementalAlterConfigsResponse
	w.write(&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: group, ResourceName: "g", Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: name, Value: &value}}}}})
	w.read(&resp)
	return kerr.ErrorForCode(resp.Resources[0].ErrorCode)
}

func (j *jobs) operator() *uiclient.Cluster {
	return &uiclient.Cluster{Client: j.c, Admin: kadm.NewClient(j.c)}
}

// awaitWaitingLetters waits until `cluster status` and `group describe` give a reason.
func (j *jobs) awaitWaitingLetters(reason string) {
	j.t.Helper()
	awaitFault(j.t, j.nodes, reason)
	groups, err := j.operator().DescribeGroups(testContext(j.t), []string{"g"})
	j.want("describing the group", err, nil)
	if got := fmt.Sprint(groups[0].Statuses); !strings.Contains(got, reason) {
		j.t.Fatalf("the group's statuses are %s, want %q", got, reason)
	}
}

// startUndirectedJobs has a job, and a topic for dead letters that the clients may only describe.
func startUndirectedJobs(t *testing.T, nodes int) *jobs {
	j := startJobs(t, newTestCluster(t, nodes, quickShares, steady), 1)
	createTopics(t, j.c, 1, 1, "dlq.jobs")
	alter(t, j.nodes, "dlq.jobs", set(config.DeadLetterEnable, "true"))
	j.grant(right(auth.Describe, auth.Topic, "dlq.jobs"))
	j.send(1)
	return j
}

func (j *jobs) rejectFirst() {
	j.t.Helper()
	w := j.worker(j.nodes[0], "w")
	j.want("rejecting", []any{w.fetch(1), w.ack(0, 0, share.Reject)}, "[[0-0#1] 0]")
}

func TestDirectingDeadLettersNeedsWriteOnThemAndReadOnTheJobs(t *testing.T) {
	long.TestOrRace(t)
	for _, allowWithoutACL := range []bool{false, true} {
		t.Run(fmt.Sprint("allow everyone ", allowWithoutACL), func(t *testing.T) {
			j := startUndirectedJobs(t, 2)
			j.subscribe()
			j.enforceACLs(allowWithoutACL)
			direct := func(what string, want error) {
				t.Helper()
				for _, n := range j.nodes { // One of them has to ask the group's coordinator.
					j.want(what, j.setAsClient(n, true, config.DeadLetterTopic, "dlq.jobs"), want)
					j.want(what, j.setAsClient(n, false, config.DeadLetterTopic, " dlq.jobs "), want)
				}
			}
			j.grant(readJobs)
			direct("without Write", kerr.TopicAuthorizationFailed)
			j.revoke(readJobs)
			j.grant(writeLetters)
			direct("without Read", kerr.TopicAuthorizationFailed)
			j.grant(readJobs)
			direct("with both", nil)

			j.revoke(readJobs)
			n := j.nodes[0]
			j.want("turning copies on", j.setAsClient(n, false, config.DeadLetterCopy, "TRUE"), kerr.TopicAuthorizationFailed)
			j.want("turning copies off", j.setAsClient(n, false, config.DeadLetterCopy, "false"), nil)
			j.want("another config", j.setAsClient(n, false, config.ShareDeliveryLimit, "3"), nil)
			j.want("turning letters off", j.setAsClient(n, false, config.DeadLetterTopic, ""), nil)
		})
	}
}

func TestDeadLettersWaitWhileTheirDirectorLacksARight(t *testing.T) {
	t.Parallel()
	j := startUndirectedJobs(t, 1)
	n := j.nodes[0]
	j.enforceACLs(true)
	j.grant(writeLetters)
	j.want("before the group has jobs", j.setAsClient(n, false, config.DeadLetterTopic, "dlq.jobs"), nil)
	j.want("copies", j.setAsClient(n, false, config.DeadLetterCopy, "true"), nil)
	j.subscribe()
	j.revoke(writeLetters)
	j.grant(readJobs)
	j.rejectFirst()
	j.awaitWaitingLetters(`User:ANONYMOUS configured the dead-letter queue of group "g", and lacks the permission Write on topic "dlq.jobs"`)
	j.revoke(readJobs)
	j.grant(writeLetters)
	j.awaitWaitingLetters(`lacks the permission Read on topic "jobs"`)
	j.want("meanwhile", j.progress(), "[0+0]")
	j.grant(readJobs, right(auth.Read, auth.Topic, "dlq.jobs"))
	j.want("the letter", consume(t, j.nodes, "dlq.jobs", 0, 1)[0], "job 0")
	awaitFault(t, j.nodes, "")
}

func TestDeadLettersCreateNoTopicThatShowsProtectedJobsToEveryone(t *testing.T) {
	long.Test(t)
	j := startJobs(t, newTestCluster(t, 1, quickShares), 1)
	alter(t, j.nodes, "", set(config.DeadLetterAutoCreate, "true"))
	j.send(1)
	j.want("the topic", j.setAsClient(j.nodes[0], false, config.DeadLetterTopic, "dlq.jobs"), nil)
	j.want("copies", j.setAsClient(j.nodes[0], false, config.DeadLetterCopy, "true"), nil)
	j.subscribe()
	j.enforceACLs(true)
	j.grant(readJobs)
	j.rejectFirst()
	j.awaitWaitingLetters(`topic "dlq.jobs" needs an ACL`)
	j.grant(writeLetters, right(auth.Read, auth.Topic, "dlq.jobs"))
	j.await("progress", "[1+0]", j.progress)
	j.want("the letter", consume(t, j.nodes, "dlq.jobs", 0, 1)[0], "job 0")
}

func TestDeadLettersOfAnEarlierReleaseFlowAndTheAuditNamesThem(t *testing.T) {
	t.Parallel()
	j := startUndirectedJobs(t, 1)
	j.configure(config.DeadLetterTopic, "dlq.jobs") // without a director, as release 0.4.0 asks
	j.subscribe()
	j.enforceACLs(false)
	j.grant(readJobs)
	j.rejectFirst()
	j.await("progress", "[1+0]", j.progress)
	named := func() bool {
		audit, err := diagnose.RunAudit(testContext(t), j.operator())
		j.want("the audit", err, nil)
		return strings.Contains(fmt.Sprint(audit.Findings), `the dead letters that group "g" sends to "dlq.jobs"`)
	}
	j.want("named", named(), true)
	j.grant(writeLetters)
	j.want("setting the same topic", j.setAsClient(j.nodes[0], false, config.DeadLetterTopic, "dlq.jobs"), nil)
	j.want("named after that", named(), false)
}
