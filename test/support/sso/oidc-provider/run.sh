#!/bin/sh
# Installs npm's oidc-provider, and runs provider.mjs with the arguments.
set -eu
cd "$(dirname "$0")"
if ! cmp -s package-lock.json node_modules/installed; then
  npm ci --ignore-scripts --no-audit --no-fund --loglevel=error
  cp package-lock.json node_modules/installed
fi
exec node provider.mjs "$@"
