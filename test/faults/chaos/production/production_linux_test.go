package production

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/testutil/testenv"
	"github.com/chronik-go/chronik/test/features/kerberos/kdc"
	"github.com/chronik-go/chronik/test/support/harness"
	"github.com/chronik-go/chronik/test/support/volume"
)

const (
	// envFrom names the commit of the release that bootstraps the cluster.
	envFrom = "CHRONIK_PRODUCTION_FROM"
	// envDir names a new directory that keeps the logs and Prometheus's data after the test.
	envDir = "CHRONIK_PRODUCTION_DIR"
)

// tieredConfigs have a topic keep only its latest records on the nodes.
const tieredConfigs = "-c remote.storage.enable=true -c local.retention.ms=30s -c segment.bytes=1MiB"

func TestMain(m *testing.M) {
	volume.ServeIfChild()
	os.Exit(m.Run())
}

// profile is one run.
type profile struct {
	*cluster
	server  string        // this checkout's
	length  time.Duration // at least
	began   time.Time
	ledger  *ledger
	monitor *monitor

	clients  *clientGroup
	quiet    *quietApplication
	operator *goApplication // the super user's
	// nightlyJob is a lock that a job holds until the nodes have had time to delete the scratch topic's files. Unlike a
	// mutex, a channel does not let the next job overtake a waiting measurement.
	nightlyJob chan struct{}

	realms       *kdc.Realms
	bucket       *replicationBucket
	serviceFlags []string // with which nodes use the KDC and the bucket

	audited  []auditedChange
	balancer balancerState // at the end of the last step

	// table has a row of waits for each step. It covers the records that were sent before measuredUpTo.
	table        []string
	measuredUpTo time.Time
}

// full says whether the run is long enough for the alerts' delays, and for caches to fill.
func (p *profile) full() bool { return p.length >= time.Hour }

func TestProduction(t *testing.T) {
	p := newProfile(t)
	p.configure()
	p.monitor = startMonitor(p.cluster)
	p.operator = newGoApplication(p, admin)
	p.startQuietPartitions()
	p.storeCustomers()
	p.startApplications()
	p.startWorkloads()
	p.startTableWriter()
	p.setPolicy()
	p.startKerberosClient()
	p.startRemoteReplication()

	p.began = time.Now()
	p.awaitServed(p.began)
	p.awaitBalanced()

	nightlyJobs := newClientGroup(t)
	nightlyJobs.start("the nightly job", newGoApplication(p, nightly).runNightlyJobs)
	p.measuredUpTo = time.Now()
	defer p.printWaits()

	p.step("steady load on the previous release", func() { p.hold(p.length / 30) })
	p.step("upgrade node by node", p.upgrade)
	p.step("rotate passwords", p.rotatePasswords)
	p.step("erase a key", p.eraseCustomer)
	p.step("restart rack by rack", p.restartRacks)
	p.step("rotate the certificates and the CA", p.rotateCertificates)
	p.step("a certificate expires", p.expireCertificate)
	p.step("steady load", func() { p.hold(p.length / 6) })
	early := p.measureUsage()

	p.step("replay a tiered topic", p.replay)
	p.step("lose the bucket for remote replication", p.loseReplicationBucket)
	p.step("lose a rack", p.loseRack)
	p.step("the rack returns", p.returnRack)
	p.step("replace a disk", p.replaceDisk)
	p.step("add three nodes", p.addNodes)
	p.step("drain and remove three nodes", p.drainNodes)

	var backup scheduledBackup
	p.step("steady load at the end", func() {
		p.checkUsageLevelsOff(early)
		backup = p.awaitScheduledBackup()
	})
	nightlyJobs.stop()
	p.checkStatus()
	p.checkLogs()
	p.checkAuditLog()
	p.monitor.checkAlerts(p.began)

	p.quiet.instance.stop()
	p.clients.stop()
	p.checkRecords(p.cluster, time.Now())
	p.checkTable()
	p.restore(backup)
}

// newProfile builds both releases, and starts the cluster on the previous one.
func newProfile(t *testing.T) *profile {
	if os.Getenv(envFrom) == "" {
		t.Skip("make suite NAME=production runs this")
	}
	harness.Check(t, volume.Check())

	previous, err := harness.BuildCommit(os.Getenv(envFrom))
	harness.Check(t, err)
	server := harness.BuildForTest(t, "chronik")
	cli := harness.CLIBeside(server)

	dir := os.Getenv(envDir)
	if dir == "" {
		dir = t.TempDir()
	}
	harness.Check(t, os.MkdirAll(filepath.Join(dir, "bucket"), 0o755))
	harness.Check(t, harness.Run(cli, "cert", "ca", "--ca-dir", filepath.Join(dir, "ca")))
	for name, secret := range map[string]string{
		"admins":        admin + ":" + password,
		"password":      password,
		"metrics.token": strings.Repeat("0123456789abcdef", 4),
	} {
		harness.Check(t, os.WriteFile(filepath.Join(dir, name), []byte(secret), 0o600))
	}

	// The cleanups run in reverse order, so the clients stop first, and the services last.
	p := &profile{server: server, length: testenv.Duration(time.Hour), ledger: newLedger(applications...)}
	p.startServices(t, filepath.Join(dir, "kerberos"))
	p.cluster = startCluster(t, dir, "node", cli, previous.Server, 3, p.serviceFlags...)
	p.clients = newClientGroup(t)
	p.nightlyJob = make(chan struct{}, 1)
	return p
}

// configure creates the topics, users and ACLs, and schedules the backups.
func (p *profile) configure() {
	p.awaitHealthy()
	p.must("acl mode enforce")
	p.createOperators()

	// The Java client never reloads its trust store, so it gets the next CA from the start.
	p.must("cert ca --replace")

	p.must("config alter brokers --set backup.interval.ms=%d --set backup.keep=20 --set remote.upload.interval.ms=30s --execute",
		min(max(p.length/15, time.Minute), bound-time.Minute).Milliseconds())
	p.must("topic create %s -p 18 -r 3 -c retention.ms=30d", ordersTopic)
	for _, topic := range []string{jobsTopic, debitsTopic, creditsTopic, carelessTopic} {
		p.must("topic create %s -p 6 -r 3 -c retention.ms=30d", topic)
	}
	p.must("topic create %s -p 6 -r 3 %s", eventsTopic, tieredConfigs)

	for _, user := range applications {
		p.must("user create %s --from password", user)
		for _, topic := range []string{ordersTopic, jobsTopic, debitsTopic, creditsTopic, eventsTopic} {
			p.must("acl allow %s read,write --topic %s", user, topic)
		}
		p.must("acl allow %s read --group %[1]s-*", user)
		p.must("acl allow %s write --transactional-id %[1]s", user)
		p.must("config alter group:%s-workers --set share.auto.offset.reset=earliest", user)
	}

	p.must("user create %s --from password", careless)
	p.must("acl allow %s read,write --topic %s", careless, carelessTopic)
	p.must("acl allow %s read --group %[1]s-*", careless)
}

// step runs one step, waits until the applications have caught up with it, and notes their longest waits. The balancer
// must rest meanwhile. A step that calls for moves ends with awaitBalanced.
func (p *profile) step(name string, do func()) {
	from := time.Now()
	p.t.Logf("%s %s", from.Format(time.TimeOnly), name)
	do()

	to := time.Now()
	p.awaitServed(to)
	p.checkBalancerRested(name)

	row := fmt.Sprintf("| %s | %v |", name, to.Sub(from).Round(time.Second))
	for _, application := range applications {
		w := p.ledger.longestWaits(application, p.measuredUpTo, to)
		row += fmt.Sprintf(" %.1f / %.1f / %.1f / %.1f |",
			w[acked].Seconds(), w[consumed].Seconds(), w[committed].Seconds(), w[worked].Seconds())
	}
	p.t.Log(row)
	p.table = append(p.table, row)
	p.measuredUpTo = to
}

func (p *profile) awaitServed(at time.Time) {
	p.t.Helper()
	p.await(func() error { return p.ledger.servedUpTo(at) })
}

// hold lets the load run. It is part of the scenario, and waits for no result.
func (p *profile) hold(d time.Duration) { pause(p.t.Context(), d) }

func (p *profile) printWaits() {
	p.t.Logf("The longest waits in seconds, to produce / consume / commit a transaction / get a job:\n| step | took | %s |\n%s",
		strings.Join(applications, " | "), strings.Join(p.table, "\n"))
}
