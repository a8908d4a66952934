#!/usr/bin/env bash
# venv.sh VENV REQUIREMENTS [PIP_ARGUMENT...] installs a file of requirements into the virtual environment VENV.
# The version of Python is that in the .python-version beside the file, or else that in the repository's root.
# An environment of another version is replaced. Exit code 77 means that the version is missing.
set -euo pipefail
venv=$1 requirements=$2
shift 2

folder=$(dirname "$requirements")
[ -e "$folder/.python-version" ] || folder=$(dirname "$0")/../..
version=$(cat "$folder/.python-version")

if [[ $("$venv/bin/pip" --version 2>/dev/null) != *"(python $version)" ]]; then
  if ! "python$version" -m venv --clear "$venv"; then
    echo "$requirements needs python$version with its module venv" >&2
    exit 77
  fi
fi

"$venv/bin/pip" install --quiet --disable-pip-version-check -r "$requirements" "$@"
