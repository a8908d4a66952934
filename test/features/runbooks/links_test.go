package runbooks

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/test/support/harness"
)

// linking is a cluster with a directory for links.
type linking struct {
	*cluster
	dir string
}

func startLinking(t *testing.T, nodes int) linking {
	dir := t.TempDir()
	return linking{startNodes(t, nodes, "--links-dir", dir), dir}
}

// await repeats commands until their output matches an expression, whatever their exit code.
func (c *cluster) await(commands, want string) {
	c.t.Helper()
	for end := time.Now().Add(bound); ; time.Sleep(200 * time.Millisecond) {
		if out, _ := c.shell(commands); regexp.MustCompile(want).MatchString(out) {
			return
		} else if time.Now().After(end) {
			c.t.Fatalf("%s does not say %q:\n%s", commands, want, out)
		}
	}
}

// succeed repeats commands until all of them succeed.
func (c *cluster) succeed(commands string) {
	c.t.Helper()
	c.await(commands+"\necho succeeded", "succeeded\n$")
}

// link follows the manual up to the copy, after some mistakes. The source enforces ACLs.
func (c linking) link(source *cluster) {
	source.must("chronik topic create jobs -p 1")
	source.succeed(`chronik user list | grep mover || echo a-long-secret | chronik user create mover --from -
		chronik acl allow mover read,describe-configs --topic '*'; chronik acl allow mover describe --group '*'; chronik acl allow mover describe --cluster
		chronik acl deny eve read --topic orders`)
	file, create := section(c.t, "cluster-links.md", "## Configure the source connection")[0], section(c.t, "cluster-links.md", "## Create a cluster link")[0]
	write := func(mistake ...string) {
		c.must(file, append(mistake, "/etc/chronik/links/ca.crt", source.TLS.CA, "/etc/chronik/links",
			c.dir, "kafka1:9093,kafka2:9093", strings.Join(source.TLS.Addrs, ","))...)
	}
	c.await(create, "each node needs that file")
	for refusal, mistake := range map[string][]string{
		"check the user and the password":      {"a-long-secret", "wrong"},
		"unknown authority":                    {"ssl.truststore", "#"},
		"check the port and security.protocol": {"SASL_SSL", "SSL"},
		"and security.protocol":                {"SASL_SSL", "SASL_PLAINTEXT"},
		"is this cluster itself":               {"SASL_SSL", "PLAINTEXT", "kafka1:9093,kafka2:9093", c.Nodes[0].Kafka},
	} {
		write(mistake...)
		c.await(create, refusal)
	}
	write()
	c.await(create, "this cluster enforces none")
	create = strings.ReplaceAll(create, "'.*'", "'.*' --acls --allow-wider-access") // Enforcement needs certificates.
	c.succeed("chronik acl mode trial")
	plan, execute, _ := strings.Cut(create, "\n")
	c.await(plan, "nothing was changed")
	c.succeed(execute)
	c.await("chronik link status", `transfers +copying`)
	c.await("chronik acl list", "eve")
}

// transactWhileKilling writes transactions to the source while a node of each cluster is down.
func (c linking) transactWhileKilling(source *cluster, nodes ...int) {
	for _, i := range nodes {
		for step := range 6 {
			harness.Within(c.t, bound, func(ctx context.Context) error {
				for {
					cl := source.connect(kgo.TransactionalID("bank"), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
					err := cl.BeginTransaction()
					for _, topic := range []string{"transfers", "transfers", "orders", "orders", "prices"} {
						err = cmp.Or(err, cl.ProduceSync(ctx, &kgo.Record{Topic: topic, Key: []byte("k1"), Value: fmt.Append(nil, i, step)}).FirstErr())
					}
					if step == 2 {
						c.Nodes[i].Kill()
						source.Nodes[i].Kill()
					}
					err = cmp.Or(err, cl.EndTransaction(ctx, step%2 == 0))
					if cl.Close(); err == nil || ctx.Err() != nil {
						return err
					}
				}
			})
		}
		harness.Within(c.t, bound, func(context.Context) error { return errors.Join(c.Nodes[i].Start(), source.Nodes[i].Start()) })
		c.ready(c.Nodes[i])
		source.awaitReplicas()
	}
}

// awaitReplicas waits until three brokers serve, and all replicas are in sync.
func (c *cluster) awaitReplicas() {
	harness.Within(c.t, bound, func(ctx context.Context) error {
		for ; ctx.Err() == nil; time.Sleep(300 * time.Millisecond) {
			m, err := kadm.NewClient(c.client).Metadata(ctx)
			whole := err == nil && len(m.Brokers) == 3
			if m.Topics.EachPartition(func(p kadm.PartitionDetail) { whole = whole && len(p.ISR) == len(p.Replicas) }); whole {
				break
			}
		}
		return ctx.Err()
	})
}

// switchOver promotes as the manual says, and compares both clusters.
func (c linking) switchOver(source *cluster) {
	steps := section(c.t, "cluster-links.md", "## Cut over")
	source.must("seq 100 | chronik produce jobs; chronik consume jobs -g work -n 50")
	c.succeed(steps[0])
	c.read().compare(c.t, "after the promotion", source.read())
	c.succeed("chronik link verify old")
	const all = `chronik consume transfers --isolation all -e -f '%p %o %v\n' 2>/dev/null | sort`
	if got, want := c.must(all), source.must(all); got != want || got == "" {
		c.t.Errorf("with aborted records there are %.300q, and at the source %.300q", got, want)
	}
	c.must("[ $(chronik consume jobs -g work -n 1) = 51 ]")
	c.await("chronik topic describe prices", "compact")
	c.must("echo new | chronik produce orders")
	source.must("echo forgotten | chronik produce orders")
	c.await("chronik cluster status", "FAULT: link old: orders: the source has 1 offsets beyond the promotion")
	c.await(steps[1], "deleted|there is no link")
}

func TestAMoveByALink(t *testing.T) {
	long.Test(t)
	t.Parallel()
	source, c := startNodes(t, 3, "--kafka-config", "super.users=User:ANONYMOUS"), startLinking(t, 3)
	source.Stop()
	harness.Check(t, source.Secure(t.TempDir()))
	harness.Within(t, bound, source.Start)
	source.succeed("chronik acl mode trial")
	source.fill()
	source.must("chronik topic create taken")
	c.must("chronik topic create taken")
	c.link(source)
	for command, says := range map[string]string{
		"link status old": "taken is skipped: a topic of that name exists already", "link status new": "there is no link",
		"link create old --topics '*'": `write '\.\*'`, "link create ../old --topics a": "can't be named", "link delete old --execute": "still has the mirrors",
		"link promote old": "or --all", "link promote old taken": "is not a mirror",
		"link promote old --all": "nothing was changed", "link adopt old taken": "is not a promoted mirror",
		"produce orders <<<x": "a mirror is read-only", "topic alter orders --set cleanup.policy=compact --execute": "from its source",
		"topic grow orders --partitions 9 --execute": "add them there", "topic trim orders --before end --execute": "mirror",
	} {
		c.await("chronik "+command, says)
	}
	c.await("chronik link pause old; chronik link status", "orders +paused")
	c.await("echo x | chronik -b "+strings.Join(source.Brokers(), ",")+" produce orders; chronik link verify old orders", "its state is paused")
	c.succeed("chronik link resume old")
	c.awaitPage("/", "link old: 6 copying")
	c.awaitPage("/metrics", `chronik_link_lag_seconds\{link="old"\} \d`)
	c.transactWhileKilling(source, 0)
	c.switchOver(source)
}

func TestAStandbyTakesOverAndGivesBack(t *testing.T) {
	long.Test(t)
	t.Parallel()
	main, standby := startLinking(t, 1), startLinking(t, 1)
	steps := section(t, "cluster-links.md", "## Standby failover and failback")
	main.must(fmt.Sprintf("echo bootstrap.servers=%s >%s/standby.properties; echo bootstrap.servers=%s >%s/main.properties",
		standby.Nodes[0].Kafka, main.dir, main.Nodes[0].Kafka, standby.dir))
	main.must("for t in whole torn; do chronik topic create $t -p 1; seq 10 | chronik produce $t; done; chronik consume whole -g shop -n 10")
	standby.succeed("chronik link create main --topics '.*' --execute")
	standby.await("chronik group describe shop", `whole +0 +10 `)
	standby.await("chronik link verify main torn", `torn +10 `)
	standby.Stop()
	main.must("seq 11 13 | chronik produce torn")
	main.Stop()
	harness.Within(t, bound, standby.Start)
	standby.await("chronik link promote main --all --execute", "--force promotes without it")
	standby.await(steps[0], `(?s)whole +promoted.*torn +0 +10 `)
	standby.await("chronik group describe shop", `whole +0 +100000010 `)
	standby.must(`[ "$(chronik consume whole -e)" = "$(seq 10)" ]; seq 11 20 | chronik produce whole; [ "$(chronik consume whole -g shop -n 5)" = "$(seq 11 15)" ]`)
	standby.succeed("chronik config alter group:queue --set share.auto.offset.reset=earliest")
	standby.must(`chronik consume whole --share queue --ack accept -n 20 | grep -x 11`)

	harness.Within(t, bound, main.Start)
	standby.await("chronik link status", "torn: the source has 3 offsets beyond")
	const save = "chronik consume torn --partition 0 --from 10 --until-end --isolation committed -o json"
	main.await(steps[1], save)
	main.await(save, `(?s)"value": ?"11".*"value": ?"12".*"value": ?"13"`)
	main.must("chronik topic delete torn --execute")
	main.succeed(steps[1])
	main.await("chronik link verify standby", `(?s)torn +10 .*whole +20 `)
	main.succeed("chronik link promote standby --all --execute")
	main.must(`echo 21 | chronik produce whole; [ "$(chronik consume whole -g shop -n 6)" = "$(seq 16 21)" ]`)
	standby.succeed("chronik link adopt main --all --execute")
	standby.await("chronik link verify main", `whole +21 `)
	standby.await("chronik group describe shop", `whole +0 +100000021 `)
	main.succeed("[ $(chronik link status | grep -c FAULT) = 0 ]")
}
