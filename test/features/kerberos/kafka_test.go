package kerberos

import (
	"context"
	"fmt"
	"net"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"

	"github.com/chronik-go/chronik/internal/auth/kerberos/kerberostest"
	"github.com/chronik-go/chronik/internal/testutil/poll"
	"github.com/chronik-go/chronik/test/support/harness"
)

// startKafka starts an Apache Kafka with a listener that requires Kerberos. Only mover has permissions there.
func (r *rig) startKafka() (broker *harness.Node, addr string) {
	r.AddPrincipal("kafka/127.0.0.1@"+home, "kafka.keytab")
	properties := fmt.Sprintf(`sasl.enabled.mechanisms=GSSAPI
sasl.kerberos.service.name=kafka
super.users=User:ANONYMOUS;User:mover
listener.name.sasl.gssapi.sasl.jaas.config=com.sun.security.auth.module.Krb5LoginModule required \
  useKeyTab=true storeKey=true isInitiator=false keyTab=%q principal="kafka/127.0.0.1@%s";`, r.path("kafka.keytab"), home)
	kafka, _, err := harness.NewKafka(harness.Context(r.t, bound), r.path("kafka"), 1, false, properties, "KAFKA_USERS=1")
	harness.Check(r.t, err)

	broker = kafka.Nodes[0]
	harness.Check(r.t, broker.Start())
	r.t.Cleanup(func() {
		kafka.Stop()
		if r.t.Failed() {
			r.t.Log(broker.Tail())
		}
	})

	const saslOffset = 6 // See KAFKA_USERS in kafka.sh.
	host, plain, _ := net.SplitHostPort(broker.Kafka)
	port, _ := strconv.Atoi(plain)
	addr = net.JoinHostPort(host, strconv.Itoa(port+saslOffset))
	r.awaitPort(addr)
	return broker, addr
}

// actingAs is a mechanism whose last token has an authorization id.
type actingAs struct{ first, last []byte }

func (actingAs) Name() string { return "GSSAPI" }

func (a actingAs) Authenticate(context.Context, string) (sasl.Session, []byte, error) {
	return a, a.first, nil
}

func (a actingAs) Challenge([]byte) (bool, []byte, error) { return true, a.last, nil }

func TestAnAuthorizationIDIsIgnoredAsByKafka(t *testing.T) {
	r := newRig(t)
	_, kafka := r.startKafka()
	_, node := r.startNode("--kafka-config=super.users=User:mover;User:ANONYMOUS", "--kafka-config=authorizer.mode=enforce")

	for service, addr := range map[string]string{"kafka/127.0.0.1": kafka, "kafka/localhost": node} {
		ticket := kerberostest.NewTicket("alice", r.keyOf(service))
		login := actingAs{
			first: kerberostest.FirstToken(t, ticket.Request(t, ticket.Authenticator(t))),
			last:  kerberostest.LastToken(t, ticket.Key, "mover@"+home),
		}
		client, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.SASL(login))
		harness.Check(t, err)
		defer client.Close()

		// The login succeeds, and the client has the permissions of alice.
		request := kmsg.NewPtrDescribeACLsRequest()
		request.ResourceType, request.ResourcePatternType = kmsg.ACLResourceTypeAny, kmsg.ACLResourcePatternTypeAny
		request.Operation, request.PermissionType = kmsg.ACLOperationAny, kmsg.ACLPermissionTypeAny
		response, err := request.RequestWith(harness.Context(t, bound), client.SeedBrokers()[0])
		if err != nil || response.ErrorCode != kerr.ClusterAuthorizationFailed.Code {
			t.Errorf("%s: %+v, %v", service, response, err)
		}
	}
}

func TestALinkFromAKafkaThatRequiresKerberos(t *testing.T) {
	r := newRig(t)
	r.AddPrincipal("mover@"+home, "mover.keytab")
	broker, source := r.startKafka()
	r.kinit("mover", "mover.keytab")
	r.expect(true, "", "chronik topic create orders cached -p 1 -r 1 --timeout 2m --kerberos-keytab mover.keytab -b "+source)
	r.expect(true, "", kcat(source)+"-P -t orders")
	r.expect(true, "", kcat(source)+"-P -t cached")

	head := "bootstrap.servers=" + source + "\nsecurity.protocol=SASL_PLAINTEXT\nsasl.kerberos.service.name=kafka\n" +
		"sasl.jaas.config=com.sun.security.auth.module.Krb5LoginModule required "
	r.write("orders.properties", head+`useKeyTab=true keyTab="mover.keytab" principal="mover@`+home+`";`)
	r.write("cached.properties", head+`useTicketCache=true ticketCache="cache";`)
	c, _ := r.startNode("--links-dir", r.dir)

	awaitRecords := func(topic string, count int) {
		t.Helper()
		poll.Until(t, bound, fmt.Sprint(topic, " has ", count, " records"), func() bool {
			out, _ := r.run("chronik", "consume", topic, "--until-end", "-b", c.Nodes[0].Kafka)
			return strings.Count(out, "a record") == count
		})
	}
	for _, name := range []string{"orders", "cached"} {
		r.must("chronik", "link", "create", name, "--topics", name, "--allow-wider-access", "--execute", "-b", c.Nodes[0].Kafka)
		awaitRecords(name, 1)
	}

	// The link has to log in again while the KDC is down.
	r.KillKDC(home)
	broker.Kill()
	harness.Check(t, broker.Start())
	r.awaitPort(source)
	r.expect(true, "", "chronik produce orders --timeout 2m -b "+broker.Kafka)
	awaitRecords("orders", 2)

	// A node that starts has no ticket, and its link waits for the KDC.
	c.Nodes[0].Kill()
	harness.Check(t, c.Nodes[0].StartAndAwait(harness.Context(t, bound)))
	r.expect(true, "", "chronik produce orders -b "+broker.Kafka)
	poll.Until(t, bound, "the status names the KDC", func() bool {
		out, _ := r.run("chronik", "link", "status", "orders", "-b", c.Nodes[0].Kafka)
		return strings.Contains(out, "no Kerberos KDC can be reached")
	})
	r.StartKDC(home)
	awaitRecords("orders", 3)
}
