#!/usr/bin/env bash
# Installs what the checks of a release need, and no more: Debian's packages and Helm 4. Compiling Helm takes
# minutes, so it comes from conda-forge if micromamba is there.
set -euo pipefail
helm=v4.3.3

missing=()
for tool in skopeo:skopeo jq:jq unshare:util-linux ip:iproute2 adduser:adduser systemd-analyze:systemd rpm:rpm; do
  command -v "${tool%%:*}" >/dev/null || missing+=("${tool##*:}")
done
if [ "${#missing[@]}" != 0 ]; then
  apt-get update -q
  apt-get install -y -q --no-install-recommends "${missing[@]}"
fi
bin=$(go env GOPATH)/bin/helm
if [[ $("$bin" version --short 2>/dev/null) == v4.* ]]; then exit 0; fi
built=${XDG_CACHE_HOME:-$HOME/.cache}/chronik/helm
if command -v micromamba >/dev/null && micromamba create -q -y -p "$built" -c conda-forge kubernetes-helm=4; then
  install -D "$built/bin/helm" "$bin"
else
  CGO_ENABLED=0 go install "helm.sh/helm/v4/cmd/helm@$helm"
fi
