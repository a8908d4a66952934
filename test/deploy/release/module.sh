#!/usr/bin/env bash
# Installs the command and builds a program with package chronik, outside of the checkout and from a git server, which is a local clone: git is told to
# take it for the module's address, as users do who have the repository on a server of their own.
set -euo pipefail
cd "$(dirname "$0")/../../.."
commit=$(git rev-parse HEAD)
temp=$(mktemp -d)
trap 'rm -rf "$temp"' EXIT
git clone -q --bare . "$temp/server/chronik.git"
git -C "$temp/server/chronik.git" update-ref refs/heads/main "$commit"
cp test/deploy/release/program.go.txt "$temp/main.go"
cd "$temp"

export GIT_CONFIG_COUNT=1 GIT_CONFIG_KEY_0="url.file://$temp/server/chronik.insteadOf" GIT_CONFIG_VALUE_0=https://github.com/chronik-go/chronik
export GOPRIVATE=github.com/chronik-go/chronik GOFLAGS=-trimpath GOWORK=off
GOBIN=$temp go install github.com/chronik-go/chronik/cmd/chronik@main
./chronik version | tee version
grep -q "^commit: ${commit:0:12}$" version

{
  go mod init example.com/program && go get github.com/chronik-go/chronik@main && go mod tidy
} >log 2>&1 || { cat log; exit 1; }
test "$(go run .)" = "42 is stored"
