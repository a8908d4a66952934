#!/usr/bin/env bash
# Lints the packed chart, and renders it with the values that change most.
set -euo pipefail
cd "$(dirname "$0")/../../../deploy"
chart=$1
helm=${HELM:-$(go env GOPATH)/bin/helm}
temp=$(mktemp -d)
trap 'rm -rf "$temp"' EXIT

"$helm" lint --strict "$chart"
render() { # render NAME ARGUMENTS...: the manifests are in $temp/NAME
  local name=$1
  shift
  "$helm" template "$name" "$chart" "$@" >"$temp/$name"
  go run ./manifests <"$temp/$name"
}
expect() { grep -qF -- "$2" "$temp/$1" || { echo "$1 does not have: $2" >&2; exit 1; }; }
refuse() { if grep -qF -- "$2" "$temp/$1"; then echo "$1 has: $2" >&2; exit 1; fi; }

render plain
expect plain 'peers: "1@plain-chronik-1.plain-chronik-nodes.default.svc.cluster.local:5001,2@plain-chronik-2.'
expect plain 'podManagementPolicy: Parallel'
expect plain "$("$helm" show chart "$chart" | sed -n 's/^appVersion: /image: "chronik:/p')\""

expect plain 'partition: 0' # or a pod that can't start is never repaired

refuse plain CHRONIK_REMOTE_REPLICATION_URL
render remote --set bucket.replicationUrl=s3://replication
expect remote 'name: CHRONIK_REMOTE_REPLICATION_URL'

render numbers --set podMonitor.enabled=true,prometheusRule.enabled=true,prometheusRule.alertLabels.tier=1 \
  --set prometheusRule.disabled=ChronikBucketFails,grafanaDashboard.enabled=true,grafanaDashboard.labels.folder=2
expect numbers 'tier: "1"'
expect numbers 'folder: "2"'
refuse numbers 'alert: ChronikBucketFails'
if "$helm" template quoted "$chart" --set-string openShift=false >/dev/null 2>&1; then
  echo 'the string "false" is taken for true' >&2
  exit 1
fi

render closed --set tls.secretName=certs,antiAffinity=hard,podMonitor.enabled=true,nodes=4
expect closed 'requiredDuringSchedulingIgnoredDuringExecution'
expect closed 'kind: PodMonitor'
expect closed 'name: CHRONIK_BOOTSTRAP_USER_CERT'
expect closed 'scheme: https'
expect closed 'subPathExpr: node-$(CHRONIK_NODE_ID).key' # each pod sees its own key only
expect plain 'kind: NetworkPolicy'

render kerberos --set keytabSecretName=keys,tls.secretName=certs
expect kerberos 'value: /etc/chronik-kerberos/keytab'
expect kerberos 'secretName: keys'
refuse plain kerberos

# Prometheus gets a token for the metrics, and nothing from the secret with the super user's key.
monitored=tls.secretName=certs,podMonitor.enabled=true
render monitor --set $monitored --show-only templates/monitor.yaml
expect monitor 'credentials: {name: monitor-chronik-metrics, key: token}'
refuse monitor certs
expect closed 'kind: Secret'
expect closed 'secretName: closed-chronik-metrics'
expect closed 'name: CHRONIK_METRICS_TOKEN_FILE'
refuse closed CHRONIK_METRICS_ACCESS
render token --set $monitored,podMonitor.tokenSecretName=mine
expect token 'credentials: {name: mine, key: token}'
expect token 'secretName: mine'
refuse token 'kind: Secret'

render policy --show-only templates/network.yaml \
  --set 'kafkaConfig.super\.users=User:ANONYMOUS' \
  --set settings.peer-tls=off --set 'settings.kafka-addr={plaintext://0.0.0.0:9092,sasl_plaintext://[::]:9094?advertised=h1:443}' \
  --set-json 'networkPolicy={"clients":[{"podSelector":{}}],"extraIngress":[{"ports":[{"port":15008}]}]}'
expect policy 'port: 9094'
expect policy 'port: 15008'
refuse policy 'port: 443'

passwords=admin.secretName=admin,listeners.default.protocol=sasl_plaintext
render passwords --set $passwords,settings.peer-tls=off,podMonitor.enabled=true
refuse passwords 'value: everyone' # or the metrics would show names

render alone --set nodes=1,settings.num-partitions=6,kafkaConfig.'log\.retention\.ms'=604800000
expect alone 'num-partitions = "6"'
expect alone '"log.retention.ms" = "604800000"'

render own --set settings.admin-addr=0.0.0.0:9700,settings.metrics-access=users # the image has variables for both
expect own 'value: 0.0.0.0:9700'
expect own 'name: CHRONIK_METRICS_ACCESS'
expect own 'containerPort: 9700' # or the probes fail, and the pod is restarted again and again

refuse plain schemas
render registry --set settings.schema-registry-addr=0.0.0.0:8085
expect registry 'containerPort: 8085'
expect registry 'targetPort: schemas'
expect registry '- port: schemas'
render ports --set 'settings.kafka-addr={[::1]:9093?name=a,0.0.0.0:9094}',settings.rack=a
expect ports 'containerPort: 9093'
expect ports 'svc.cluster.local:9093'
if grep -q CHRONIK_RACK "$temp/ports"; then echo "the zone overrides settings.rack" >&2; exit 1; fi

refuse plain oidc
refuse plain chronik-console
sso=tls.secretName=certs,admin.secretName=admin,listeners.default.protocol=sasl_ssl,oidc.issuer=https://login.example.com,oidc.clientId=chronik
render public --set $sso
expect public 'oidc-client-id = "chronik"'
refuse public chronik-oidc
refuse public oidc-allow-without-acls
render sso --set $sso,oidc.clientSecretName=client,oidc.caSecretName=ca,oidc.groupsClaim=groups \
  --set 'oidc.consoleUrl=https://chronik.example.com,oidc.scopes={profile,groups}'
expect sso 'oidc-client-secret-file = "/etc/chronik-oidc/client-secret"'
expect sso 'oidc-ca-file = "/etc/chronik-oidc/ca.crt"'
expect sso 'oidc-groups-claim = "groups"'
expect sso 'oidc-scopes = "profile,groups"'
expect sso 'mountPath: /etc/chronik-oidc'
expect sso 'name: sso-chronik-console'
refuse sso chronik-issuers
render issuers --set $sso --set-json 'oidc.serviceIssuers={"k8s": {"issuer": "https://k", "audience": "a", "kubernetes": true},
  "okta": {"issuer": "https://o", "audience": ["a", "api://b"], "caSecretName": "okta"}}'
expect issuers 'keys=https%3A%2F%2Fkubernetes.default.svc%2Fopenid'
expect issuers 'audience=api%3A%2F%2Fb'
expect issuers 'path: k8s-token'
expect issuers 'path: okta-ca.crt'
rejected() { # rejected VALUES MESSAGE
  if "$helm" template rejected "$chart" --set "$1" >"$temp/rejected" 2>&1; then echo "the chart accepts $1" >&2; exit 1; fi
  expect rejected "$2"
}
rejected $sso,oidc.serviceIssuers.k8s.issuer=https://k 'needs issuer and audience'
rejected $passwords 'settings.peer-tls=off'
rejected admin.secretName=admin 'would admit every client'
rejected oidc.groupsClaim=groups 'needs oidc.issuer'
rejected $sso,listeners.default.protocol=ssl 'needs a listener'
rejected $sso,oidc.cliClientId=123456789012345678 'numeric client id'
rejected $sso,settings.oidc-issuer=https://other.example.com 'remove it from settings'

refuse plain write-all
tables='tables.topics={shop.*,*.eu},tables.namespace=shop,tables.catalogSecretName=lake'
render lake --set "$tables" --set-json 'networkPolicy.clients=[{"podSelector":{}}]' --show-only templates/network.yaml
expect lake 'app.kubernetes.io/name: chronik-tables'
render writer --show-only templates/tables.yaml \
  --set "$tables,$sso,podMonitor.enabled=true,tables.userSecretName=user,tables.certificateSecretName=own,tables.extraArgs={--every=1m}"
expect writer '- "shop.*,*.eu"'
expect writer '- "--every=1m"'
expect writer 'kind: PodMonitor'
expect writer 'secretName: user'
expect writer 'secretName: own'
refuse writer 'secretName: admin'
refuse writer 'secretName: certs'
render admitted --show-only templates/tables.yaml --set "$tables,$sso,tables.extraArgs={--group-prefix=lake-}"
expect admitted '- "--group-prefix=lake-shop."'
sed -n '/^      containers:/,/^      volumes:/p' "$temp/admitted" >"$temp/container"
expect container 'value: admitted-chronik-tables'
refuse container 'chronik-admin'
refuse container 'chronik-certs/client'
"$helm" template issued "$chart" --set "$tables,tls.certManager.enabled=true,tls.certManager.issuerRef.name=ca" >"$temp/issued"
expect issued 'commonName: issued-chronik-tables'
expect issued '- CN=issued-chronik-tables'
rejected "$tables,$sso,apply.file=topics,apply.pruneAll=true" 'would remove the table writer'
rejected "$tables,tls.secretName=certs" 'tables.certificateSecretName'
rejected settings.peer-tls=off,listeners.default.protocol=plaintext,listeners.public.port=9094,listeners.public.protocol=sasl_plaintext \
  'anonymous probes'
rejected "$tables,tables.catalogSecretName=" 'catalog.properties'
rejected "$tables,tables.userSecretName=user" 'needs SASL'

# The StatefulSet, the table writer, and the Jobs for apply, upgrades and rollbacks.
every_pod="$tables,apply.file=topics"
count() { # count NAME TEXT TIMES
  test "$(grep -cF -- "$2" "$temp/$1")" = "$3" || { echo "$1 does not have this $3 times: $2" >&2; exit 1; }
}
render ids --set "$every_pod"
count ids 'runAsUser: 65532' 5
render openshift --set "$every_pod,openShift=true"
refuse openshift 65532
count openshift 'runAsNonRoot: true' 5
render chosen --set "$every_pod,podSecurityContext.runAsUser=1000680000,podSecurityContext.fsGroup=null"
count chosen 'runAsUser: 1000680000' 5
count chosen 'type: RuntimeDefault' 5
refuse chosen fsGroup:

cat >"$temp/scheduling.yaml" <<'YAML'
nodeSelector: {pool: streaming}
schedulerName: other
runtimeClassName: sandbox
affinity:
  nodeAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      nodeSelectorTerms: [{matchExpressions: [{key: fast-disks, operator: Exists}]}]
  podAntiAffinity:
    requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: chassis, labelSelector: {matchLabels: {app: database}}}]
topologySpreadConstraints: [{topologyKey: row, maxSkew: 2, whenUnsatisfiable: ScheduleAnyway}]
jobs: {nodeSelector: {}}
tables: {affinity: {}, tolerations: [{key: spot, operator: Exists}]}
YAML
render placed --set "$every_pod,antiAffinity=hard,zones.spread=hard,zones.mustSurviveLoss=true" -f "$temp/scheduling.yaml"
count placed 'schedulerName: other' 5
count placed 'runtimeClassName: sandbox' 5
count placed 'key: fast-disks' 4
count placed 'pool: streaming' 2
for once in 'key: spot' 'topologyKey: chassis' 'topologyKey: kubernetes.io/hostname' 'topologyKey: row' 'minDomains: 3' \
  'nodeTaintsPolicy: Honor' 'whenUnsatisfiable: DoNotSchedule' '"rack.fault.tolerance.required" = "true"'; do
  count placed "$once" 1
done
own_spread='topologySpreadConstraints[0].topologyKey=topology.kubernetes.io/zone,topologySpreadConstraints[0].whenUnsatisfiable'
render replaced --set "$own_spread=ScheduleAnyway"
count replaced 'topologyKey: topology.kubernetes.io/zone' 1
rejected "$own_spread=DoNotSchedule,zones.spread=hard" 'remove one of them'
rejected zones.spread=required 'soft or hard'
rejected zones.spread=hard,nodes=2 'at least 3 nodes'
rejected image.tag=v0.8.0 '0.9.0 or later'

render observed --set podMonitor.enabled=true,prometheusRule.enabled=true,grafanaDashboard.enabled=true
expect observed 'grafana_dashboard: "1"'
refuse observed ChronikTableFails
rejected prometheusRule.enabled=true 'needs podMonitor'
rejected 'podMonitor.enabled=true,prometheusRule.enabled=true,prometheusRule.disabled={NodeDown}' 'no alert NodeDown'

for dir in /data/own /var/lib/chronik; do # the volume is at /data all the same
  render stays --set settings.data-dir=$dir
  if grep -q CHRONIK_DATA_DIR "$temp/stays"; then echo "nodes lose their data" >&2; exit 1; fi
done
render encrypted --set tls.secretName=certs,settings.kafka-addr=0.0.0.0:9092
expect encrypted 'value: ssl://0.0.0.0:9092'
render unset --set settings=null # "settings:" with only comments below it
render empty --set settings.admin-addr=,settings.kafka-addr=,tls.secretName=certs
expect empty 'containerPort: 9644'
expect empty 'value: ssl://0.0.0.0:9092'

render open --set networkPolicy.enabled=false,tls.secretName=certs \
  --set 'settings.kafka-addr={0.0.0.0:9092,plaintext://0.0.0.0:9093}'
expect open 'value: ssl://0.0.0.0:9092,plaintext://0.0.0.0:9093?advertised=$(POD_NAME).open-chronik-nodes.default.svc.cluster.local:9093'
if grep -q NetworkPolicy "$temp/open"; then echo "the policy can't be turned off" >&2; exit 1; fi

render grown --set nodes=3
expect grown ',3@grown-chronik-3.' # or pod 1 founds a second cluster when its volume is lost
