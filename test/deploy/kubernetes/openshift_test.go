package kubernetes

import (
	"testing"

	"github.com/chronik-go/chronik/internal/table/iceberg/icebergtest"
)

// The nodes, their init containers, probes and hooks, all Jobs and the table writer run under an id of the namespace.
func TestEveryPodRunsUnderOpenShiftsIds(t *testing.T) {
	r := newRelease(t)
	r.must("kubectl annotate namespace $NS openshift.io/sa.scc.uid-range=1000680000/10000")
	lake := icebergtest.New(t)
	r.offerCatalog(lake)

	r.must(r.manual("With chronik cert", 0))
	r.must(r.manual("SASL authentication", 0) + r.manual("Iceberg tables", 0))
	r.file("passwords.yaml", r.manual("SASL authentication", 1))
	r.file("tables.yaml", r.manual("Iceberg tables", 1))
	r.file("topics.yaml", "apply: {file: {topics: [{name: shop.orders}]}}")
	r.file("openshift.yaml", r.manual("OpenShift", 0))
	r.must(install + "-f openshift.yaml -f passwords.yaml -f tables.yaml -f topics.yaml --wait --timeout 9m " +
		"--set tls.secretName=orders-certs,zones.fromNodes=true")
	r.works()

	r.must("echo one | " + inPod + "produce shop.orders --timeout 2m")
	r.eventually("kubectl logs deployment/orders-chronik-tables | grep 'committed 1 row'")

	r.must(inPod + "topic create identity --timeout 2m; " + inPod + "produce identity --whole -f /proc/self/status")
	r.must(inPod+"consume identity --until-end", "Uid:\t1000680000", "Gid:\t0", "Groups:\t1000680000")

	r.refused(upgrade+"--set nodes=2", "node 3 would be stopped")

	// The pods can't start with a missing secret, so the next upgrade needs the Job that replaces them.
	r.must(upgrade + "--set apply.file=null,linksSecretName=missing")
	r.must("kubectl delete pod orders-chronik-{1,2,3} --grace-period 5")
	r.must(upgrade + "--set linksSecretName=,repair=now")
	r.eventually("kubectl get jobs | grep replace | grep Complete")
	r.ready()
	r.works()

	r.must(upgrade + "--set settings.num-partitions=2")
	r.ready()
	r.must("helm rollback orders")
	r.ready()
	r.works()
}
