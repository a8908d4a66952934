#!/bin/sh
# Runs a command with a Chromium on the PATH, which is installed from Debian's package if it is missing, and with axe-core from npm, if CHRONIK_CONSOLE is set.
found() { command -v "${CHRONIK_CHROMIUM:-chromium}" || command -v chromium-browser || command -v google-chrome; } >/dev/null
if ! found && [ "$(id -u)" = 0 ] && command -v apt-get >/dev/null; then
  apt-get install -y -q --no-install-recommends chromium >/dev/null 2>&1 || { apt-get update -q && apt-get install -y -q --no-install-recommends chromium; } >/dev/null 2>&1 || true
fi
found || { echo "Chromium is missing (Debian: apt-get install chromium); CHRONIK_CHROMIUM names another one" >&2; exit 1; }
if [ -n "${CHRONIK_CONSOLE:-}" ]; then
  axe=$(dirname "$0")/axe
  if ! cmp -s "$axe/package-lock.json" "$axe/node_modules/installed"; then
    (cd "$axe" && npm ci --ignore-scripts --no-audit --no-fund --loglevel=error >/dev/null && cp package-lock.json node_modules/installed) ||
      { echo "axe-core can't be installed: that needs npm, and its registry" >&2; exit 1; }
  fi
fi
exec "$@"
