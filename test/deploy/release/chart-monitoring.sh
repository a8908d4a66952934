#!/usr/bin/env bash
# Loads the rules of two releases into one promtool, and checks that each fault raises one alert. It also checks their dashboards.
set -euo pipefail
chart=$(realpath "$1")
shipped=$(realpath "$(dirname "$0")/../../../deploy/monitoring")
helm=${HELM:-$(go env GOPATH)/bin/helm}
temp=$(mktemp -d)
trap 'rm -rf "$temp"' EXIT
cd "$temp"
fail() { echo "$*" >&2; exit 1; }

render() { # render RELEASE TEMPLATE
  "$helm" template "$1" "$chart" --namespace shop --show-only "templates/$2" \
    --set 'tables.topics={a},tables.namespace=lake,tables.catalogSecretName=lake,podMonitor.enabled=true,grafanaDashboard.enabled=true' \
    --set "prometheusRule.enabled=true,prometheusRule.alertLabels.team=$1,prometheusRule.disabled={ChronikNodeCutOff}"
}
for release in orders payments; do
  render $release rules.yaml | sed '1,/^spec:/d; s/^  //' >$release.yml
  render $release dashboard.yaml | sed -n 's/^  shop-.*\.json: //p' | jq -r . >$release.json
  render $release tables.yaml >writer.yml
  grep -qF "targetLabel: source_job, replacement: \"shop/$release-chronik\"" writer.yml || fail "the writer's series lack their release"
done

promtool check rules orders.yml payments.yml
shipped_rules=$(grep -c -- '- alert:' "$shipped/alerts.yml")
disabled_rules=1
pod_rules=2
test "$(grep -c -- '- alert:' orders.yml)" = $((shipped_rules - disabled_rules + pod_rules)) || fail "alerts are missing"
if grep -E '\bchronik_\w+([^a-z0-9_{]|$)' orders.yml | grep -v connections_per_address_peak; then fail "these select all releases"; fi

cat >test.yml <<'YAML'
rule_files: [orders.yml, payments.yml]
tests:
  - interval: 1m
    input_series:
      - {series: 'up{job="shop/orders-chronik", instance="o1"}', values: '0x15'}
      - {series: 'up{job="shop/orders-chronik", instance="o2"}', values: '1x15'}
      - {series: 'up{job="shop/orders-chronik", instance="o3"}', values: '1x15'}
      - {series: 'up{job="shop/payments-chronik", instance="p1"}', values: '1x15'}
      - {series: 'up{job="shop/payments-chronik", instance="p2"}', values: '1x15'}
      - {series: 'up{job="shop/payments-chronik", instance="p3"}', values: '1x15'}
      - {series: 'up{job="iceberg-tables", source_job="shop/orders-chronik"}', values: '1x15'}
      - {series: 'up{job="elsewhere/orders-chronik", instance="e1"}', values: '0x15'}
      - {series: 'chronik_node_cut_off{job="shop/orders-chronik", instance="o2"}', values: '1x15'}
      - {series: 'chronik_partitions_leaderless{job="shop/payments-chronik", instance="p1"}', values: '3x15'}
      - {series: 'chronik_table_failing{job="iceberg-tables", source_job="shop/orders-chronik"}', values: '1x15'}
      - {series: 'up{job="iceberg-tables", source_job="shop/payments-chronik"}', values: '0x15'}
    promql_expr_test:
      - expr: count by (alertname, namespace, team) (ALERTS{alertstate="firing"})
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="ChronikNodeDown", namespace="shop", team="orders"}', value: 1}
          - {labels: '{alertname="ChronikTableFails", namespace="shop", team="orders"}', value: 1}
          - {labels: '{alertname="ChronikPartitionsLeaderless", namespace="shop", team="payments"}', value: 1}
          - {labels: '{alertname="ChronikTableWriterDown", namespace="shop", team="payments"}', value: 1}

  # A pod that is Pending or evicted is no target, so its series ends. The release payments never gets a pod.
  - interval: 1m
    input_series:
      - {series: 'up{job="shop/orders-chronik", instance="o1"}', values: '1x60'}
      - {series: 'up{job="shop/orders-chronik", instance="o2"}', values: '1x2 stale _x2 1x54'} # restarts
      - {series: 'up{job="shop/orders-chronik", instance="o3"}', values: '1x19 stale'} # is evicted
      - {series: 'up{job="shop/orders-chronik", instance="o4"}', values: '_x40 1x20'} # replaces it
      - {series: 'up{job="elsewhere/orders-chronik", instance="e1"}', values: '1x60'}
      - {series: 'up{job="iceberg-tables", source_job="shop/orders-chronik"}', values: '1x60'}
    promql_expr_test:
      - expr: max_over_time(ALERTS{alertstate="firing", team="orders"}[19m])
        eval_time: 19m
        exp_samples: []
      - expr: count by (alertname, namespace, team, severity, job) (ALERTS{alertstate="firing"})
        eval_time: 31m
        exp_samples:
          - {labels: '{alertname="ChronikPodMissing", namespace="shop", team="orders", severity="critical", job="shop/orders-chronik"}', value: 1}
          - {labels: '{alertname="ChronikPodMissing", namespace="shop", team="payments", severity="critical", job="shop/payments-chronik"}', value: 1}
          - {labels: '{alertname="ChronikPodMissing", namespace="shop", team="payments", severity="warning", job="iceberg-tables"}', value: 1}
      - expr: ALERTS{team="orders"}
        eval_time: 41m
        exp_samples: []
YAML
promtool test rules test.yml

# The rules for missing pods follow the values.
plain=(template orders "$chart" --show-only templates/rules.yaml --set podMonitor.enabled=true,prometheusRule.enabled=true)
"$helm" "${plain[@]}" --set nodes=5 >five.yml
grep -qF 'expr: 5 - ' five.yml || fail "the alert expects another number of nodes"
if grep iceberg-tables five.yml; then fail "a release without tables expects a table writer"; fi
"$helm" "${plain[@]}" --set 'prometheusRule.disabled={ChronikPodMissing}' >disabled.yml
if grep ChronikPodMissing disabled.yml; then fail "the alert can't be disabled"; fi

grep -qF 'summary: Node {{ $labels.instance }} is down' orders.yml || fail "Helm has expanded the templates of Prometheus"

diff <(jq -S .panels "$shipped/dashboard.json") <(jq -S .panels orders.json)
test "$(jq -r '.uid, .title' orders.json payments.json | sort -u | wc -l)" = 4 || fail "the dashboards replace each other"
