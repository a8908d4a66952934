package kubernetes

import "testing"

const status = "kubectl exec orders-chronik-1 -c chronik -- chronik cluster status --timeout 2m"

// inPool restricts a release to the machines that addZones has given it.
const inPool = "--set nodeSelector.$NS=pool "

// addZones adds the machines of some zones, separated by commas, to the release's pool.
func (r *release) addZones(zones string) {
	r.Helper()
	r.must("kubectl label nodes --selector 'topology.kubernetes.io/zone in (" + zones + ")' $NS=pool")
}

func TestTheProductionValuesWaitForAThirdZone(t *testing.T) {
	r := newRelease(t)
	r.file("production.yaml", r.manual("Production values", 0))
	r.addZones("zone-a,zone-b")

	// The plane lacks the Prometheus operator's types.
	r.must(install + inPool + "-f production.yaml --set podMonitor.enabled=false,prometheusRule.enabled=false")
	r.eventually("kubectl get events | grep 'match pod topology spread constraints'")
	r.eventually("test $(kubectl get pvc | grep -c Bound) = 2")
	r.must("kubectl get configmap --selector grafana_dashboard=1", "orders-chronik-dashboard")

	r.addZones("zone-c")
	r.ready()
	r.must(status, "zone-a", "zone-b", "zone-c")
}

func TestAClusterInTwoZonesIsReportedAndSpread(t *testing.T) {
	r := newRelease(t)
	r.addZones("zone-a,zone-b")
	r.must(install + inPool + "--set zones.fromNodes=true,zones.mustSurviveLoss=true")
	r.ready()
	r.works()
	r.must(status, "would stop the metadata quorum")

	// The first pod of the crowded zone to restart can't return to its volume.
	r.addZones("zone-c")
	r.must(upgrade + "--set zones.spread=hard")
	r.eventually(`kubectl get events --field-selector reason=FailedScheduling | grep 'topology spread' | grep -o 'orders-chronik-[0-9]' >pending`)
	r.must("pod=$(head -n 1 pending); kubectl delete pvc/data-$pod pod/$pod")
	r.ready()
	r.works()
	r.eventually(status + " >status; grep zone-c status; test $(grep -c 'would stop' status) = 0")
}
