package kubernetes

import (
	"strings"
	"testing"
)

func TestTheChartAppliesAFile(t *testing.T) {
	r := newRelease(t)
	values := r.manual("Topics, users and ACLs", 0)
	r.file("values.yaml", values)
	r.file("wider.yaml", strings.Replace(values, "partitions: 6", "partitions: 8", 1))
	r.file("shorter.yaml", "topics:\n  - {name: orders, configs: {retention.ms: 60000}}\n")
	r.must(r.manual("SASL authentication", 0) + "kubectl create secret generic orders-passwords --from-literal SHOP_PASSWORD=the-shops-password")
	r.must(install + "-f values.yaml --timeout 9m --set admin.secretName=orders-admin,listeners.default.protocol=sasl_plaintext,settings.peer-tls=off")
	r.ready()
	r.must(inPod+"export --timeout 2m", "partitions: 6", "replicas: 3")
	r.must("echo the-shops-password >password; chronik topic list -b orders-chronik.$NS:9092 --user shop --password-file password --timeout 2m", "orders")
	r.undisturbed(func() {
		r.refused(upgrade+"-f wider.yaml", "--allow-moving-keys")
		r.refused(upgrade+"--set-file apply.file=shorter.yaml", "--allow-data-loss")
		r.must(upgrade + "-f wider.yaml --set apply.allowMovingKeys=true")
	})
	r.must(inPod+"export --timeout 2m", "partitions: 8")
}
