#!/usr/bin/env bash
# Tries everything that `make release` has put into dist/, as its users would.
set -euo pipefail
cd "$(dirname "$0")/../../.."
check=test/deploy/release
dist=$PWD/dist
temp=$(mktemp -d)
trap 'rm -rf "$temp"' EXIT
say() { printf -- '--- %s\n' "$*"; }

say "what ships compiles for macOS and Windows without complaints"
for os in darwin windows; do GOOS=$os CGO_ENABLED=0 go vet -trimpath ./cmd/...; done
(cd deploy && go vet ./... && go test ./...)

say "checksums"
(cd "$dist" && sha256sum --quiet -c SHA256SUMS)

say "the sources of Bash and BusyBox are complete"
tar -xf "$dist/chronik-kafka-image-sources.tar" -C "$temp"
(cd "$temp/chronik-kafka-image-sources" && sed -nE 's/^ ([0-9a-f]{64}) [0-9]+ /\1  /p' {bash,busybox,glibc,ncurses}_*.dsc | sha256sum --quiet -c)

say "the same commit gives the same bytes"
(cd deploy && go run ./release -o "$temp/again" -platforms linux/amd64 >/dev/null)
for f in chronik-linux-amd64.tar.gz chronik_amd64.deb chronik_amd64.rpm chronik-chart.tgz; do cmp "$dist/$f" "$temp/again/$f"; done

say "the archive's program is static and knows its commit"
tar -xzf "$dist/chronik-linux-amd64.tar.gz" -C "$temp"
program=$temp/chronik-linux-amd64
"$program/chronik" version | tee "$temp/version"
grep -q "^commit: $(git rev-parse HEAD)$" "$temp/version"
test "$("$program/chronik-server" --version)" = "$(sed -n 's/^chronik //p' "$temp/version")"
version=$("$program/chronik-server" --version)
tags=$(git tag --points-at HEAD 'v[0-9]*')
grep -qxF "$version" <<<"${tags:-$(cat internal/base/version/next.txt)-dev}"
grep -q '^github.com/go-jose/go-jose/v4 .*: LICENSE$' "$program/THIRD-PARTY-LICENSES"
for f in alerts.yml dashboard.json; do cmp deploy/monitoring/$f "$program/monitoring/$f"; done
if ldd "$program/chronik" >"$temp/ldd" 2>&1; then cat "$temp/ldd"; exit 1; fi

say "go install and go get, from a git server"
bash $check/module.sh

say "the chart"
bash $check/chart.sh "$dist/chronik-chart.tgz"
sh test/deploy/monitoring/run.sh bash $check/chart-monitoring.sh "$dist/chronik-chart.tgz"

if [ "$(id -u)" = 0 ]; then
  say "the Debian package"
  bash $check/apart.sh $check/debian.sh "$dist/chronik_amd64.deb"
  say "the RPM package"
  bash $check/apart.sh $check/rpm.sh "$dist/chronik_amd64.rpm"
  say "the image"
  bash $check/apart.sh $check/image.sh "$dist/chronik-image.tar"
  say "the image in place of Kafka's"
  bash $check/apart.sh $check/kafka-image.sh "$dist/chronik-kafka-image.tar"
else
  say "LEFT OUT, because only root can install them: the packages and the image"
fi
say "everything works"
