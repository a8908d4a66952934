package kubernetes

import "testing"

func TestAServiceAccountsTokenAuthenticates(t *testing.T) {
	r := newRelease(t)
	r.file("accounts.yaml", r.manual("Service account tokens", 0))
	r.must(r.manual("With chronik cert", 0))
	r.must(r.manual("SASL authentication", 0))

	// The plane has its own issuer, and no proxy that would serve kubernetes.default.svc on port 443.
	r.must(`api=$(kubectl config view -o jsonpath='{.clusters[0].cluster.server}'); ` + install + "-f accounts.yaml --timeout 9m " +
		"--set oidc.serviceIssuers.k8s.issuer=$api,oidc.serviceIssuers.k8s.keysUrl=$api/openid/v1/jwks " +
		"--set admin.secretName=orders-admin,listeners.default.protocol=sasl_ssl,tls.secretName=orders-certs")
	r.ready()
	r.must(inPod + "topic create invoices -p 1 --timeout 2m")
	r.must(inPod + "acl allow User:k8s:system:serviceaccount:$NS:billing read,write --topic invoices --timeout 2m")

	r.must(`umask 077; kubectl create serviceaccount billing
		kubectl create token billing --audience orders >billing
		kubectl create token default --audience orders >other-account
		kubectl create token billing >other-audience`)
	const with = " -b orders-chronik.$NS.svc.cluster.local:9092 --certs-dir ca --timeout 2m --token-file "
	r.must("chronik whoami"+with+"billing", "User:k8s:system:serviceaccount:"+r.namespace+":billing")
	r.must("echo paid | chronik produce invoices" + with + "billing")
	r.must("chronik consume invoices --until-end"+with+"billing", "paid")
	r.refused("chronik topic describe invoices"+with+"other-account", "AUTHORIZATION")
	r.refused("chronik whoami"+with+"other-audience", "token")
}
