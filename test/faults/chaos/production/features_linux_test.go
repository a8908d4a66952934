package production

import (
	"context"
	"os"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/test/features/kerberos/kdc"
	"github.com/chronik-go/chronik/test/support/harness"
)

// This file has the topic policy and Kerberos.

const (
	team       = "payments" // the user that creates the topics under the policy
	teamPrefix = team + "."

	realm            = "PRODUCTION.TEST"
	billing          = "billing" // the user of the Kerberos client, which has no password
	billingPrincipal = billing + "@" + realm
)

// startServices starts the KDC and the bucket for remote replication, and notes the flags with which nodes use them.
func (p *profile) startServices(t *testing.T, kdcDir string) {
	harness.Check(t, os.Mkdir(kdcDir, 0o755))
	p.realms = kdc.Start(t, kdcDir, realm)
	p.realms.AddPrincipal(billingPrincipal, "billing.keytab")

	// The Java client looks up the name of the address to which it connects.
	p.realms.AddPrincipal("kafka/127.0.0.1@"+realm, "node.keytab")
	p.realms.AddPrincipal("kafka/localhost@"+realm, "node.keytab")

	p.bucket = startReplicationBucket(t)
	p.serviceFlags = []string{"--kerberos-keytab", kdcDir + "/node.keytab", "--remote-replication-url", p.bucket.url}
}

// setPolicy lets a team create its own topics.
func (p *profile) setPolicy() {
	p.mustAs(policyOperator, "policy set %s --owner %s --max-partitions 12 --max retention.ms=30d", teamPrefix, team)
	p.expectAudit(policyOperator, audit.PolicySet, "prefix="+teamPrefix)

	p.mustAs(accessOperator, "user create %s --from password", team)
	p.mustAs(accessOperator, "acl allow %s create,describe,describe-configs --topic %s*", team, teamPrefix)
	p.expectAudit(accessOperator, audit.CredentialChanged, "user="+team)
	p.expectAudit(accessOperator, audit.ACLCreated, "User:"+team)

	p.mustAs(team, "topic create %s -p 6 -r 3 -c retention.ms=30d", cardsTopic)
	p.expectAudit(team, audit.TopicsCreated, "topics="+cardsTopic)
	p.checkPolicyBinds()
}

// checkPolicyBinds has the team ask for more than its policy allows. Its first topic takes half of the partitions.
func (c *cluster) checkPolicyBinds() {
	for rule, flags := range map[string]string{
		"max_partitions": "-p 7 -c retention.ms=30d",
		"bounds":         "-p 1 -c retention.ms=90d",
	} {
		_, err := c.run(team, strings.Fields("topic create "+teamPrefix+"excess -r 3 "+flags)...)
		if err == nil || !strings.Contains(err.Error(), "would violate the rule "+rule) {
			c.t.Errorf("the rule %s does not reject a topic with %s: %v", rule, flags, err)
		}
	}
}

// startKerberosClient starts a Java application that writes and reads the team's topic.
func (p *profile) startKerberosClient() {
	p.mustAs(accessOperator, "acl allow %s read,write --topic %s", billing, cardsTopic)
	p.mustAs(accessOperator, "acl allow %s read --group %[1]s-*", billing)
	p.expectAudit(accessOperator, audit.ACLCreated, "User:"+billing)
	p.must("acl allow %s read --topic %s", franzGo, cardsTopic)

	p.ledger.expectWriter(billing, cardsTopic)
	p.ledger.expectReader(billing, cardsTopic)

	options := append([]string{"-Dkeytab=" + p.path("kerberos/billing.keytab")}, p.realms.JavaOptions...)
	command := p.javaCommand(options...)
	p.clients.start("the Kerberos client", func(ctx context.Context) error { return p.runProgram(ctx, billing, command) })
}
