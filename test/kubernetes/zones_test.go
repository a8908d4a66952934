package kubernetes

import "testing"

const (
	// twoZones is an affinity that hides the plane's third zone.
	twoZones = `affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [
  {matchExpressions: [{key: topology.kubernetes.io/zone, operator: NotIn, values: [zone-c]}]}]}}}`
	status = "kubectl exec orders-chronik-1 -c chronik -- chronik cluster status --timeout 2m"
)

func TestTheProductionValuesWaitForAThirdZone(t *testing.T) {
	r := newRelease(t)
	r.file("production.yaml", r.manual("Production values", 0))
	r.file("two-zones.yaml", twoZones)

	// The plane lacks the Prometheus operator's types.
	const adapted = "--set podMonitor.enabled=false,prometheusRule.enabled=false "
	r.must(install + adapted + "-f production.yaml -f two-zones.yaml")
	r.eventually("kubectl get events | grep 'match pod topology spread constraints'")
	r.eventually("test $(kubectl get pvc | grep -c Bound) = 2")
	r.must("kubectl get configmap --selector grafana_dashboard=1", "orders-chronik-dashboard")

	r.must("helm upgrade orders $CHART " + adapted + "-f production.yaml --set repair=now")
	r.ready()
	r.must(status, "zone-a", "zone-b", "zone-c")
}

func TestAClusterInTwoZonesIsReportedAndSpread(t *testing.T) {
	r := newRelease(t)
	r.file("two-zones.yaml", twoZones)
	r.must(install + "-f two-zones.yaml --set zones.fromNodes=true,zones.mustSurviveLoss=true")
	r.ready()
	r.works()
	r.must(status, "would stop the metadata quorum")

	// The first pod of the crowded zone to restart can't return to its volume.
	r.must("helm upgrade orders $CHART --set zones.fromNodes=true,zones.mustSurviveLoss=true,zones.spread=hard")
	r.eventually(`kubectl get events --field-selector reason=FailedScheduling | grep 'topology spread' | grep -o 'orders-chronik-[0-9]' >pending`)
	r.must("pod=$(head -n 1 pending); kubectl delete pvc/data-$pod pod/$pod")
	r.ready()
	r.works()
	r.eventually(status + " >status; grep zone-c status; test $(grep -c 'would stop' status) = 0")
}
