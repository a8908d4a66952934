package cli

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/node/nodetest"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

func quickGroups(c *config.Node) {
	c.Kafka = map[string]string{
		"group.initial.rebalance.delay.ms": "0", "group.streams.initial.rebalance.delay.ms": "0", "offsets.topic.num.partitions": "3",
	}
}

func TestStatusNamesLeftoverGroupsAndTheirDeletionFreesTheBudget(t *testing.T) {
	single(t, quickGroups, func(c *config.Node) { c.Limits.GroupMemory = 7000 })
	must(t, "", "topic", "create", "t", "-p", "1")
	must(t, "", "group", "seek", "billing", "--to", "start", "-t", "t", "--execute")
	for i := range 4 {
		must(t, "", "group", "seek", fmt.Sprint("job-", i), "--to", "start", "-t", "t", "--execute")
	}
	answers(t, "cluster status", 0, `the largest holder is "job-*" (4 groups)`)

	answers(t, "group delete --match job-* --empty-for 1h --execute", 0, "0 of 4 groups")
	answers(t, "group delete --match job-* --empty-for 0s", 1, "nothing was changed")
	answers(t, "group delete job-1 --empty-for 0s", 1, "nothing was changed")
	answers(t, "group delete --match job-* --empty-for 0s --execute", 0, "4 groups deleted")

	answers(t, "group list", 0, "billing")
	if out := must(t, "", "cluster", "status"); strings.Contains(out, "memory for groups") {
		t.Errorf("after the deletion:\n%s", out)
	}
}

func TestRebalancesAndIdleTimesOfAllGroupTypesPassASingleEndpoint(t *testing.T) {
	long.Test(t)
	addr := nodetest.Start(t, 3, nil, quickGroups, func(c *config.Node) { c.ProxyMode = true })[0].KafkaAddr()
	reach(t, addr)
	must(t, "", "topic", "create", "t", "-p", "1")

	for _, kind := range nodetest.GroupTypes {
		leave := nodetest.JoinGroup(t, addr, kind, kind, "t", kgo.ClientID("the-app"))
		answers(t, "group delete --empty-for 0s --execute "+kind, 0, "0 of 1 groups")
		leave()

		if out := must(t, "", "group", "describe", kind); strings.Contains(out, "REBALANCED") {
			t.Errorf("a script gets a table that it has not asked for:\n%s", out)
		}
		out := must(t, "", "group", "describe", kind, "--rebalances")
		if strings.Count(out, " the-app ") != 2 || !strings.Contains(out, " joined") || !strings.Contains(out, " left") {
			t.Errorf("the rebalances are missing:\n%s", out)
		}
		answers(t, "group delete --empty-for 0s --execute "+kind, 0, "1 groups deleted")
	}
}

func TestStatusNamesOnlyTransactionalIDsThatTheUserMayDescribe(t *testing.T) {
	addr := unused(t)
	single(t, func(c *config.Node) {
		c.KafkaAddr = "sasl_plaintext://" + addr
		c.BootstrapUserFile = savedSecret(t, "admin:sesame")
		c.Kafka[config.AuthorizerMode] = config.AuthorizerEnforce
		c.Kafka["transaction.state.log.num.partitions"] = "1"
		c.Limits.TransactionalIDMemory = 250
	})
	logInAs(t, "admin", "sesame")
	must(t, "secret", "user", "create", "ann", "--from", "-")
	must(t, "", "acl", "allow", "ann", "describe", "--cluster")
	must(t, "", "topic", "create", "t", "-p", "1")

	producer, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.TransactionalID("payroll"), kgo.TransactionTimeout(10*time.Minute),
		kgo.SASL(scram.Auth{User: "admin", Pass: "sesame"}.AsSha256Mechanism()))
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Close()
	if err := producer.BeginTransaction(); err != nil {
		t.Fatal(err)
	}
	if err := producer.ProduceSync(t.Context(), &kgo.Record{Topic: "t"}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	answers(t, "cluster status", 0, `the largest holder is "payroll"`)

	logInAs(t, "ann", "secret")
	_, out, errs := chronik(t, "", "cluster", "status")
	if all := out + errs; strings.Contains(all, "payroll") || !strings.Contains(all, "memory for transactional ids") {
		t.Errorf("without the permission:\n%s", all)
	}
}
