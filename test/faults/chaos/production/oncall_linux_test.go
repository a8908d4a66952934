package production

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/test/support/harness"
)

// This file has the on-call tasks, each as docs/troubleshooting.md describes it.

const (
	nextPassword = "the-next-long-password"

	customersTopic = "customers" // compacted
	customers      = 100
	erasedCustomer = 47
)

// rotatePasswords completes the rotation of the quiet application's password. The three main applications get a
// rotation that never ends, so they go through the remaining steps with their old passwords.
func (p *profile) rotatePasswords() {
	harness.Check(p.t, os.WriteFile(p.path("next.password"), []byte(nextPassword), 0o600))
	for _, user := range slices.Concat(applications, []string{sensors}) {
		p.must("user rotate %s --from next.password", user)
	}
	if p.oldConnections(sensors) == 0 {
		p.t.Error("the rotation lists no connection with the old password")
	}

	p.quiet.restartWith(nextPassword)
	p.await(func() error {
		if open := p.oldConnections(sensors); open > 0 {
			return fmt.Errorf("%d connections still use the old password", open)
		}
		return nil
	})

	p.must("user end-rotation %s --execute", sensors)
	p.expectAudit(admin, audit.CredentialChanged, "user="+sensors)
	p.await(func() error {
		if _, err := p.run(sensors, "whoami"); err == nil {
			return errors.New("the old password is still valid")
		}
		return nil
	})
}

// oldConnections counts a user's open connections that have used the old password.
func (p *profile) oldConnections(user string) (open int) {
	var rotations []client.Rotation
	harness.Check(p.t, json.Unmarshal([]byte(p.must("user rotations %s -o json", user)), &rotations))

	for _, c := range rotations[0].Clients {
		open += c.Connections
	}
	return open
}

// expireCertificate lets the certificate of a node with leaderships expire, and renews it after a while.
func (p *profile) expireCertificate() {
	m := p.inRack(racks[2])[1]
	p.must("cluster elect")
	if p.leaderships(m) == 0 {
		p.t.Fatalf("node %d leads nothing", m.ID)
	}

	p.issueCertificate(m, "--valid", "20s")
	harness.Check(p.t, m.Signal(syscall.SIGHUP))
	p.await(func() error {
		status, _ := p.run(admin, "cluster", "status")
		if !strings.Contains(status, fmt.Sprintf("the certificate of node %d has expired", m.ID)) {
			return fmt.Errorf("the status does not name the node:\n%s", status)
		}
		return nil
	})

	p.await(func() error {
		if led := p.leaderships(m); led > 0 {
			return fmt.Errorf("the node still leads %d partitions", led)
		}
		return nil
	})
	p.hold(p.length / 60)
	p.awaitServed(time.Now())

	p.issueCertificate(m)
	harness.Check(p.t, m.Signal(syscall.SIGHUP))
	p.awaitHealthy()
}

func (p *profile) leaderships(m *machine) (led int) {
	for _, topic := range p.listTopics() {
		for _, partition := range topic.Partitions {
			if int(partition.Leader) == m.ID {
				led++
			}
		}
	}
	return led
}

func customerKey(id int) string  { return fmt.Sprint("customer-", id) }
func personalData(id int) string { return fmt.Sprintf("<the address of customer %d>", id) }

// storeCustomers writes uncompressed records, so that a search of the files finds them.
func (p *profile) storeCustomers() {
	p.must("topic create %s -p 3 -r 3 -c cleanup.policy=compact", customersTopic)
	p.must("acl allow %s read,write,delete --topic %s", eraseOperator, customersTopic)

	ctx := harness.Context(p.t, bound)
	producer, err := p.operator.newClient(ctx, "customers",
		kgo.DefaultProduceTopic(customersTopic), kgo.ProducerBatchCompression(kgo.NoCompression()))
	harness.Check(p.t, err)
	defer producer.Close()

	var records []*kgo.Record
	for id := range customers {
		records = append(records, kgo.KeyStringRecord(customerKey(id), personalData(id)))
	}
	harness.Check(p.t, produceAndWait(ctx, producer, records...))
}

// eraseCustomer erases a key that the previous release has stored.
func (p *profile) eraseCustomer() {
	if files := p.filesWith(personalData(erasedCustomer)); len(files) < 3 {
		p.t.Errorf("before the erasure, the record is only in %v", files)
	}

	p.mustAs(eraseOperator, "topic erase %s --key %s --wait", customersTopic, customerKey(erasedCustomer))
	p.expectAudit(eraseOperator, audit.ErasureBegun, "topic="+customersTopic)

	if files := p.filesWith(personalData(erasedCustomer)); len(files) > 0 {
		p.t.Errorf("the erased record is still in %v", files)
	}
	p.checkCustomers()
}

// filesWith returns the files on the nodes' volumes that contain a text.
func (c *cluster) filesWith(text string) (files []string) {
	search := func(path string, entry fs.DirEntry, err error) error {
		var data []byte
		if err == nil && entry.Type().IsRegular() {
			data, err = os.ReadFile(path)
		}
		if bytes.Contains(data, []byte(text)) {
			files = append(files, path)
		}
		return ignore(err, fs.ErrNotExist)
	}

	for _, m := range c.machines {
		harness.Check(c.t, filepath.WalkDir(m.Dir, search))
	}
	return files
}

// checkCustomers checks that the topic has the data of all customers but the erased one.
func (c *cluster) checkCustomers() {
	want := map[string]bool{}
	for id := range customers {
		want[personalData(id)] = true
	}
	delete(want, personalData(erasedCustomer))

	got := map[string]bool{}
	for value := range strings.Lines(c.must(`consume %s --until-end -f %%v\n`, customersTopic)) {
		if value != "\n" { // the tombstone
			got[strings.TrimSuffix(value, "\n")] = true
		}
	}
	if !maps.Equal(got, want) {
		c.t.Errorf("after the erasure, the topic has %v", slices.Sorted(maps.Keys(got)))
	}
}
