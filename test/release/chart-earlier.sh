#!/usr/bin/env bash
# Checks that the previous release's values render the same bytes with its chart and with this one. Otherwise an upgrade
# of the chart would change running clusters.
set -euo pipefail
chart=$(realpath "$1")
cd "$(dirname "$0")/../.."
helm=${HELM:-$(go env GOPATH)/bin/helm}
temp=$(mktemp -d)
trap 'rm -rf "$temp"' EXIT

# The chart has links to the files in deploy/monitoring.
git archive "$(sed -n 's/^PREVIOUS_RELEASE = //p' Makefile)" deploy/helm/chronik deploy/monitoring | tar -x -C "$temp"
earlier=$temp/deploy/helm/chronik
tar -xzf "$chart" -C "$temp"
cp "$earlier/Chart.yaml" "$temp/chronik/" # The versions are part of the labels.

# helm upgrade --reuse-values takes the defaults from the earlier chart too.
cp -r "$temp/chronik" "$temp/reused"
cp "$earlier/values.yaml" "$temp/reused/"

same() {
  "$helm" template orders "$earlier" "$@" >"$temp/expected"
  for current in chronik reused; do
    "$helm" template orders "$temp/$current" "$@" | diff -u "$temp/expected" - || { echo "these values differ: $*" >&2; exit 1; }
  done
}

every_pod='apply.file=topics,tables.topics={shop.*},tables.namespace=shop,tables.catalogSecretName=lake'
secured=admin.secretName=admin,listeners.default.protocol=sasl_ssl,podMonitor.enabled=true,podMonitor.tokenSecretName=token
same
same --api-versions security.openshift.io/v1 --set "$every_pod"
same --set nodes=1,zones=null,jobs=null,tables=null,settings.rack=a,image.tag=v0.4.0
same --set nodes=5,antiAffinity=hard,zones.fromNodes=true,zones.followerFetching=true,settings.num-partitions=6
same --set "$every_pod,priorityClassName=high,nodeSelector.pool=a,tolerations[0].key=b,imagePullSecrets[0].name=c,podLabels.d=e"
same --set "$every_pod,$secured,tls.secretName=certs,oidc.issuer=https://login.example.com,oidc.clientId=chronik"
same --set "$every_pod,$secured,tls.certManager.enabled=true,tls.certManager.issuerRef.name=ca,http.enabled=true,bucket.url=s3://b" \
  --set listeners.public.port=9094,listeners.public.protocol=sasl_ssl,listeners.public.external.host=kafka.example.com
same --set "$every_pod,openShift=true,antiAffinity=hard,zones.spread=hard,zones.mustSurviveLoss=true" \
  --set keytabSecretName=keys,tls.secretName=certs,bucket.replicationUrl=s3://replication
