#!/usr/bin/env bash
# install-and-run.sh CLIENT [install]: makes the client's virtual environment at its installation and runs its program afterwards.
set -euo pipefail
cd "$(dirname "$0")/$1"
if [ "${2:-}" = install ]; then exec bash ../../../../support/venv.sh "$CACHE/venv" requirements.txt; fi
PYTHONDONTWRITEBYTECODE=1 PYTHONPATH=.. exec "$CACHE/venv/bin/python" main.py
