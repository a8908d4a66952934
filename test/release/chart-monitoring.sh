#!/usr/bin/env bash
# Loads the rules of two releases into one promtool, and checks that each fault raises one alert. It also checks their dashboards.
set -euo pipefail
chart=$(realpath "$1")
shipped=$(realpath "$(dirname "$0")/../../deploy/monitoring")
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
test "$(grep -c -- '- alert:' orders.yml)" = $(($(grep -c -- '- alert:' "$shipped/alerts.yml") - 1)) || fail "alerts are missing"
if grep -E '\bchronik_\w+([^a-z0-9_{]|$)' orders.yml | grep -v connections_per_address_peak; then fail "these select all releases"; fi

cat >test.yml <<'YAML'
rule_files: [orders.yml, payments.yml]
tests:
  - interval: 1m
    input_series:
      - {series: 'up{job="shop/orders-chronik", instance="o1"}', values: '0x15'}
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
YAML
promtool test rules test.yml
grep -qF 'summary: Node {{ $labels.instance }} is down' orders.yml || fail "Helm has expanded the templates of Prometheus"

diff <(jq -S .panels "$shipped/dashboard.json") <(jq -S .panels orders.json)
test "$(jq -r '.uid, .title' orders.json payments.json | sort -u | wc -l)" = 4 || fail "the dashboards replace each other"
