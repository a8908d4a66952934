package kubernetes

import "testing"

// gate adds a volume that keeps a pod from restarting while its secret is missing. The pods that run go on.
const gate = `--set-json 'extraVolumes=[{"name":"gate","secret":{"secretName":"gate"}}]' `

func (r *release) keepFirstPodDown() {
	r.Helper()
	r.must("kubectl delete secret gate; kubectl delete pod orders-chronik-1")
	r.eventually("kubectl get pod orders-chronik-1 | grep CreateContainerError")
}

func TestNoSecondPodStopsWhileOneIsDown(t *testing.T) {
	r := newRelease(t)
	r.must("kubectl create secret generic gate; " + install + gate + "--set repair=earlier")
	r.ready()
	r.works()
	r.keepFirstPodDown()
	r.undisturbed(func() {
		r.refused(upgrade+"--set resources.limits.memory=4Gi", "orders-chronik-1 is not ready", "--set repair=")
		r.must(upgrade + "--set networkPolicy.enabled=false")
		r.follow(r.refused("helm rollback orders 1", "node 1 is down", "--no-hooks"))
	})

	r.must("kubectl rollout restart statefulset/orders-chronik")
	r.eventually("grep 'no majority without node 3' $PLANE_DIR/logs/$NS.orders-chronik-3.*.probes")
	r.works()
	r.must("kubectl get pod orders-chronik-3", "Terminating")

	r.must(upgrade+"--set-json extraVolumes=[] --set repair=now", "repair has turned off")
	r.ready()
	r.works()
	r.refused("grep -e 'no longer' -e unchecked $PLANE_DIR/logs/$NS.*.probes")
	r.must("helm uninstall orders; kubectl wait --for=delete pod -l app.kubernetes.io/name=chronik --timeout 4m")
}

func TestWrongValuesAreCorrected(t *testing.T) {
	r := newRelease(t)
	r.must(install + "--set image.repository=missing")
	r.eventually("[ $(kubectl get pods | grep -c ImagePullBackOff) = 3 ]")
	r.must(upgrade + "--set image.repository=chronik --wait --timeout 9m")
	r.ready()
	r.works()

	r.must(upgrade + "--set settings.no-such-flag=1,repair=unchecked")
	r.eventually("kubectl get pod orders-chronik-3 | grep CrashLoopBackOff")
	r.works()
	r.must("helm rollback orders")
	r.ready()
	r.works()
}

// All pods read one file of settings, so each one that restarted would stay down.
func TestAMisspeltSettingReachesNoPod(t *testing.T) {
	r := newRelease(t)
	r.must(install + "--set nodes=1")
	r.ready()
	r.refused(upgrade+"--set settings.num-partitons=3", "num-partitons", "nothing was changed")
	r.refused("kubectl get configmap orders-chronik -o yaml | grep num-partitons")
	r.must(upgrade + "--set settings.num-partitions=3")
}

// Argo CD renders the chart without the cluster, and runs the hook before each sync, the first one included.
func TestTheCheckWorksWithoutLookups(t *testing.T) {
	r := newRelease(t)
	check := func(values, result, text string) {
		t.Helper()
		r.must("helm template orders $CHART -s templates/check.yaml " + values + " | kubectl create -f -")
		r.must("kubectl wait job/orders-chronik-check-upgrade --timeout 5m --for condition=" + result)
		r.must("kubectl logs job/orders-chronik-check-upgrade; kubectl delete jobs --all --cascade=foreground", text)
	}
	check("", "Complete", "no pod runs")
	r.must("helm template orders $CHART --no-hooks | kubectl apply -f -")
	r.ready()
	check("", "Complete", "keeps its majorities")
	check("--set nodes=1", "Failed", "is not drained")
	check("--set nodes=1,listeners.default.port=9000", "Failed", "does not tell")
}

func TestUpgradeFromTheEarlierChart(t *testing.T) {
	r := newRelease(t)
	r.must(r.manual("With chronik cert", 0))
	r.must("helm install orders $CHRONIK_EARLIER_CHART --set image.tag=earlier,tls.secretName=orders-certs,settings.num-partitions=2")
	r.ready()
	r.works()
	r.must(upgrade + "--set image.tag=latest --set 'settings.kafka-addr={0.0.0.0:9092,0.0.0.0:9094?name=second}'")
	r.ready()
	r.works()
	for _, service := range []string{"orders-chronik", "orders-chronik-nodes"} {
		r.must(inPod+"consume numbers --until-end --timeout 2m -b "+service+":9094", "200")
	}
	r.refused(upgrade+"--set nodes=4", "lacks node-4.crt")
	r.must("helm rollback orders 1")
	r.ready()
	r.works()
}

// unscheduled makes pods unschedulable, so they cost nothing, and a test can write their status.
const unscheduled = "--set nodeSelector.machine=none "

// An earlier value comes back from a file, or by --reuse-values after a repair that has failed.
func TestEachValueOfRepairCountsOnce(t *testing.T) {
	r := newRelease(t)
	r.must(install + unscheduled + "--set repair=first")
	r.must(upgrade+"--set repair=second", "repair has turned off")
	for _, value := range []string{"first", "", "second"} {
		r.must(upgrade + "--set repair=" + value + " >notes")
		r.refused("grep 'repair has turned off' notes")
	}
}

// A pod that restarts while another is down serves, but does not get ready.
func TestAPodThatServesUnreadyIsNotStoppedWhileOneIsDown(t *testing.T) {
	r := newRelease(t)
	r.must(install + unscheduled)
	r.pretendRunning("1", "True")
	r.pretendRunning("3", "False")
	r.refused(upgrade+"--set resources.limits.memory=4Gi", "orders-chronik-2 is not ready", "would stop orders-chronik-3")
}

// pretendRunning writes the status of an unscheduled pod.
func (r *release) pretendRunning(pod, ready string) {
	r.Helper()
	r.eventually("kubectl patch pod orders-chronik-" + pod + ` --subresource status --patch '{"status": {` +
		`"containerStatuses": [{"name": "chronik", "state": {"running": {}}}],` +
		`"conditions": [{"type": "Ready", "status": "` + ready + `"}]}}'`)
}

func TestForgottenValuesDoNotOpenTheCluster(t *testing.T) {
	r := newRelease(t)
	r.must(install + unscheduled + "--set nodes=1,tls.secretName=certs,admin.secretName=admin,listeners.default.protocol=sasl_ssl")
	r.pretendRunning("1", "True")
	const trial = "--dry-run=server --set nodes=1"
	r.must(upgrade + trial)
	r.refused("helm upgrade orders $CHART "+trial, "turn logins off", "--reuse-values")
	r.refused(upgrade+trial+",tls.secretName=,listeners.default.protocol=sasl_plaintext,settings.peer-tls=off", "turn TLS off")
}

func TestForgottenValuesDoNotOpenAClusterThatIsDown(t *testing.T) {
	r := newRelease(t)
	r.must(install + unscheduled + "--set nodes=1,tls.secretName=certs")
	const forgetful = "helm upgrade orders $CHART --dry-run=server --set nodes=1"
	r.refused(forgetful, "turn TLS off")
	r.must(forgetful + ",repair=meant")
}

func TestForgottenValuesDoNotOpenAClusterWhoseVolumesGrow(t *testing.T) {
	r := newRelease(t)
	r.must(install + unscheduled + "--set nodes=1,tls.secretName=certs")
	r.pretendRunning("1", "True")
	r.must("kubectl delete statefulset orders-chronik --cascade=orphan")
	const trial = "--dry-run=server --set nodes=1,persistence.size=500Gi"
	r.refused("helm upgrade orders $CHART "+trial, "turn TLS off")
	r.must(upgrade + trial)
}
