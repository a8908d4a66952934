#!/bin/sh
# Runs a command with CHRONIK_VERSITYGW set to an S3 server, which is installed by its module name.
set -eu
bin=$(${GO:-go} env GOPATH)/bin
GOBIN=$bin ${GO:-go} install github.com/versity/versitygw/cmd/versitygw@v1.12.0

export CHRONIK_VERSITYGW="$bin/versitygw"
exec "$@"
