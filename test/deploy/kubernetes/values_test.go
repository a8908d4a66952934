package kubernetes

import (
	"strings"
	"testing"
)

// issue stands in for cert-manager. It fills the secrets of four nodes, with the names that the chart's
// Certificates ask for.
const issue = `
store() {
  kubectl create secret generic orders-chronik-$1-tls --type kubernetes.io/tls --from-file ca/ca.crt \
    --from-file tls.crt=$2.crt --from-file tls.key=$2.key --dry-run=client -o yaml | kubectl apply -f -
}
helm template orders $CHART -f tls.yaml -f outside.yaml --set nodes=4 -s templates/certificates.yaml >certificates
for n in 1 2 3 4; do
  chronik cert node $n $(sed -n "/secretName: orders-chronik-$n-tls/,/^---/s/^    - //p" certificates)
  store $n node-$n/node
done
chronik cert client operator
store client operator/client
`

func TestPasswordsAndCertManagersSecretsForClientsOutside(t *testing.T) {
	r := newRelease(t)
	r.file("tls.yaml", r.manual("With cert-manager", 0))
	r.file("passwords.yaml", r.manual("SASL authentication", 1))
	r.file("outside.yaml", r.manual("External access", 0))
	r.must(r.manual("SASL authentication", 0) + "kubectl get secret orders-admin -o jsonpath='{.data.password}' | base64 -d >password; chronik cert ca" + issue)
	r.must(`chronik cert ca --ca-dir public-ca; chronik cert node 1 kafka.$NS.test --ca-dir public-ca --out public
		kubectl create secret tls public --cert public/node.crt --key public/node.key`)
	r.must(install + "-f passwords.yaml -f outside.yaml --set tls.certManager.enabled=true,listeners.shared.certificateSecretName=public")
	r.ready()
	r.works()

	const read = "chronik consume numbers --until-end --timeout 2m --user admin --password-file password "
	r.must(read + "--certs-dir public-ca -b kafka.$NS.test:9094 | sort -n | diff - <(seq 100)")
	r.must(read + "--certs-dir ca -b kafka-1.$NS.test:9095 | sort -n | diff - <(seq 100)")
	r.refused("chronik topic list --certs-dir ca -b kafka-1.$NS.test:9095")
	r.eventually("kubectl logs orders-chronik-1 | grep 'before the client has authenticated'")

	r.undisturbed(func() {
		r.refused(upgrade+"--set nodes=2", "node 3 would be stopped")
		r.must(issue)
		r.must(upgrade + "--set nodes=4")
		r.ready()
		r.must(read+"--certs-dir ca -b kafka-4.$NS.test:9095", "100")
		r.eventually("kubectl logs orders-chronik-1 | grep 'certificates were changed'")
	})
}

func TestABucketOnAFurtherVolume(t *testing.T) {
	r := newRelease(t)
	r.file("values.yaml", `{nodes: 1, bucket: {url: "file:///bucket", secretName: keys},
  extraVolumes: [{name: bucket, emptyDir: {}}], extraVolumeMounts: [{name: bucket, mountPath: /bucket}]}`)
	r.must("kubectl create secret generic keys --from-literal AWS_ACCESS_KEY_ID=the-key; " + install + "-f values.yaml")
	r.ready()
	const chronik = "kubectl exec orders-chronik-1 -- chronik "
	r.must(chronik + "topic create variables; " + chronik + "produce variables --whole -f /proc/self/environ")
	r.must(chronik+"consume variables --until-end", "AWS_ACCESS_KEY_ID=the-key")
	r.must(chronik + "backup create first --timeout 2m")
	r.must(chronik+"backup list", "first")
}

func TestTheGatewayIsOffUntilItIsTurnedOn(t *testing.T) {
	r := newRelease(t)
	if out := r.must("helm template orders $CHART"); strings.Contains(out, "8082") {
		t.Errorf("the gateway is on by default:\n%s", out)
	}
	r.must(install + "--set nodes=1,http.enabled=true")
	r.ready()
	r.must("kubectl get service orders-chronik", "8082")
	r.must("kubectl exec orders-chronik-1 -- chronik topic create greetings --timeout 2m")
	r.must("curl --noproxy '*' -sS --fail-with-body orders-chronik.$NS.svc.cluster.local:8082/topics/greetings", "partitions")
}

func TestValuesAreChecked(t *testing.T) {
	r := newRelease(t)
	const dryRun = install + "--dry-run=server "
	r.must(dryRun+"--set replicaCount=5,tls.enabled=true,persistence.storageClass=fast,listeners.default.tls=true",
		"\n  replicaCount", "\n  tls.enabled", "\n  persistence.storageClass", "\n  listeners.default.tls")
	r.file("bucket.yaml", r.manual("Object storage and extra volumes", 0))
	if out := r.must(dryRun + "-f bucket.yaml --set podLabels.a=b,settings.num-partitions=2"); strings.Contains(out, "WARNING") {
		t.Errorf("known values are taken for unknown ones:\n%s", out)
	}
	for values, suggestion := range map[string]string{
		"settings.kafka-addr=sasl_plaintext://0.0.0.0:9092":    "admin.secretName",
		"listeners.default.protocol=sasl_plaintext":            "admin.secretName",
		"listeners.default.protocol=ssl":                       "tls.secretName",
		"listeners.default.external.host=h":                    "further listener",
		"listeners.a.port=9094":                                "a port and a protocol",
		"listeners.a.port=9092,listeners.a.protocol=plaintext": "port 9092 is taken",
		"listeners[0].port=9094":                               "map by name",
		"tls.certManager.issuerRef.name=a":                     "enabled=true",
	} {
		r.refused(dryRun+"--set '"+values+"'", suggestion)
	}
	r.must(`pod() { helm template orders $CHART -s templates/statefulset.yaml --set tls.secretName=c,nodes=$1 | grep -v replicas:; }
		pod 3 >three; pod 4 | diff three -`)
}
