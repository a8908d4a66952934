package kubernetes

import (
	"strings"
	"testing"
)

func TestMoreAndFewerNodes(t *testing.T) {
	r := newRelease(t)
	r.must(install)
	r.ready()
	r.works()
	r.undisturbed(func() {
		r.refused(upgrade+"--set nodes=1", "chronik cluster drain 3", "--set repair=")
		r.must(upgrade + "--set nodes=4")
		r.ready()
		r.refused("helm rollback orders 1", "chronik cluster drain 4")
		r.must(r.manual("Rolling updates", 0))

		removal, claim, _ := strings.Cut(r.manual("Scale down", 0), "kubectl delete")
		r.must(removal)
		r.refused(upgrade+"--set nodes=4", "delete pvc data-orders-chronik-4")
		r.must("kubectl delete" + claim)
		r.must(upgrade + "--set nodes=4")
		r.ready()
	})
	r.works()
}

func TestLargerAndLostVolumes(t *testing.T) {
	r := newRelease(t)
	r.must(install)
	r.ready()
	r.works()
	r.undisturbed(func() {
		r.must(upgrade + "--set persistence.size=20480Mi")
		r.refused(upgrade+"--set persistence.size=1Gi", "can't shrink")
		r.follow(r.refused(upgrade+"--set persistence.size=30Gi", "kubectl"))
		r.must(upgrade + "--set persistence.size=30Gi")
		r.must(r.manual("Expand volumes", 0))
		r.ready()
		r.must("kubectl get pvc -o jsonpath='{..requests.storage}'", "50Gi 50Gi 50Gi")
	})

	r.must(r.manual("Replace a lost volume", 0))
	r.eventually("kubectl get pod orders-chronik-3 | grep 1/1")
	r.works()

	r.must(inPod + "cluster restart-ready --wait")
	r.must(strings.Replace(r.manual("Recover from quorum loss", 0), `"/data"]`, `"/data", "--execute"]`, 1))
	r.must(r.manual("Recover from quorum loss", 1))
	r.ready()
	r.works()
}

func TestNodesLearnTheirZones(t *testing.T) {
	r := newRelease(t)
	r.must(install + `--set zones.fromNodes=true,zones.followerFetching=true --set 'kafkaConfig.log\.retention\.hours=7d'`)
	r.ready()
	for _, id := range []string{"1", "2", "3"} {
		machine := r.must("kubectl get pod orders-chronik-" + id + " -o jsonpath={.spec.nodeName}")
		zone := r.must("kubectl get node " + machine + ` -o 'jsonpath={.metadata.labels.topology\.kubernetes\.io/zone}'`)
		r.must("("+inPod+"cluster status --timeout 2m || true) | grep '^"+id+" '", "zone-", zone)
	}
	r.must(inPod+"config describe broker:1", "RackAwareReplicaSelector")
}
