package production

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/test/support/harness"
)

// This file has the operator's tasks, each as the manual describes it, and the faults.

func (p *profile) upgrade() {
	for _, m := range p.machines {
		p.must("cluster restart-ready --wait")
		p.stop(m)
		m.Use(p.server)
		p.start(m)
	}
	p.must("cluster restart-ready --wait")
	p.awaitHealthy()
	p.checkPolicyBinds()
}

func (p *profile) restartRacks() {
	for _, rack := range racks {
		p.must("cluster restart-ready --rack %s --wait", rack)
		p.stop(p.inRack(rack)...)
		p.start(p.inRack(rack)...)
	}
	p.awaitHealthy()
}

// rotateCertificates continues the rotation of the CA that configure has begun.
func (p *profile) rotateCertificates() {
	p.distributeCA()
	for _, m := range p.machines {
		p.issueCertificate(m)
		harness.Check(p.t, m.Signal(syscall.SIGHUP))
	}

	p.must("cert ca --forget")
	onlyNewCA := p.clientTLS()
	for _, m := range p.machines {
		p.await(func() error {
			conn, err := tls.DialWithDialer(&net.Dialer{Timeout: bound}, "tcp", m.Kafka, onlyNewCA)
			if err != nil {
				return err
			}
			return conn.Close()
		})
	}

	p.distributeCA()
	p.awaitHealthy()
}

// distributeCA gives all nodes the present list of CAs, and the time to load it.
func (p *profile) distributeCA() {
	trusted, err := os.ReadFile(p.path("ca/ca.crt"))
	harness.Check(p.t, err)

	for _, m := range p.machines {
		harness.Check(p.t, os.WriteFile(filepath.Join(m.certs, "ca.crt"), trusted, 0o644))
		harness.Check(p.t, m.Signal(syscall.SIGHUP))
	}
	p.hold(p.length / 60)
}

// replay reads the tiered topic from its start, of which a part must be only in object storage.
func (p *profile) replay() {
	const downloaded = "sum(chronik_remote_received_bytes_total)"
	before := p.monitor.value(downloaded)

	began := time.Now()
	harness.Check(p.t, p.ledger.checkTopic(eventsTopic, p.read(eventsTopic), began))

	if p.full() {
		p.await(func() error {
			if p.monitor.value(downloaded)-before < 10<<20 {
				return errors.New("the replay has not read from object storage")
			}
			return nil
		})
	}
}

// loseRack freezes the first rack's servers. As with a power failure, nothing closes their connections.
func (p *profile) loseRack() {
	p.must("cluster elect") // After the restarts, this gives the rack its share of the leaders.

	lost := p.inRack(racks[0])
	p.monitor.beginOutage(lost)
	for _, m := range lost {
		harness.Check(p.t, m.Signal(syscall.SIGSTOP))
	}

	p.hold(min(p.length/6, 10*time.Minute)) // After 15 minutes, the balancer would rebuild the replicas.
	if p.full() {
		p.monitor.awaitAlert("ChronikNodeDown", len(lost))
		p.monitor.awaitAlert("ChronikPartitionsUnderReplicated", 1)
	}
}

func (p *profile) returnRack() {
	lost := p.inRack(racks[0])
	for _, m := range lost {
		m.Kill()
	}

	p.start(lost...)
	p.must("cluster restart-ready --wait")
	p.awaitHealthy()
	p.monitor.endOutage()
}

func (p *profile) replaceDisk() {
	m := p.inRack(racks[1])[1]
	p.destroy(m)
	p.mountVolume(m)

	p.start(m)
	p.must("cluster restart-ready --wait")
	p.awaitHealthy()
}

// addNodes adds a node to each rack, and waits until the balancer has given each of them replicas.
func (p *profile) addNodes() {
	var added []*machine
	for _, rack := range racks {
		raftAddr := harness.AddrsForTest(p.t, 1)[0]
		added = append(added, p.addMachine(len(p.machines)+1, rack, raftAddr, p.server, p.serviceFlags...))
	}
	p.start(added...)
	p.monitor.updateTargets()

	p.await(func() error {
		balanced := p.monitor.value("count(chronik_partitions > scalar(avg(chronik_partitions)) * 0.8)")
		if int(balanced) != len(p.machines) {
			return fmt.Errorf("%v of %d nodes have their share of the replicas", balanced, len(p.machines))
		}
		return nil
	})
	p.awaitBalanced()
	p.awaitHealthy()
}

// drainNodes decommissions one of the original nodes in each rack. The first drain is throttled.
func (p *profile) drainNodes() {
	for i, rack := range racks {
		m := p.inRack(rack)[2]
		if i == 0 {
			p.drainThrottled(m)
		} else {
			p.mustAs(drainOperator, "cluster drain %d --wait", m.ID)
		}
		p.expectAudit(drainOperator, audit.ConfigChanged, fmt.Sprint("name=", m.ID), "config="+config.Drain)

		p.machines = slices.DeleteFunc(p.machines, func(other *machine) bool { return other == m })
		p.monitor.updateTargets()
		p.stop(m)

		p.mustAs(removeOperator, "cluster remove %d --execute", m.ID)
		p.expectAudit(removeOperator, audit.NodeRemoved, fmt.Sprint("node=", m.ID))
		p.destroy(m)
	}
	p.awaitBalanced()
	p.awaitHealthy()
}

// drainThrottled drains a node at twice the nightly job's rate.
func (p *profile) drainThrottled(m *machine) {
	const throttled = `sum(chronik_replication_throttled_bytes_total{side="follower"})`
	before := p.monitor.value(throttled)

	p.mustAs(drainOperator, "cluster drain %d --throttle 2MB --wait", m.ID)
	p.await(func() error {
		if p.monitor.value(throttled) == before {
			return errors.New("the drain has not used its throttle")
		}
		return nil
	})
}
