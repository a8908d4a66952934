#!/usr/bin/env bash
# Prints the home directory of Java 17, for the programs that cannot run on Java 25. It takes JAVA17_HOME, or else
# Debian's package, which it installs if it can. Exit code 77 means that there is none.
set -euo pipefail

find_home() {
  local home
  for home in ${JAVA17_HOME:+"$JAVA17_HOME"} /usr/lib/jvm/java-17-openjdk-*; do
    if [ -x "$home/bin/java" ]; then
      echo "$home"
      return 0
    fi
  done
  return 1
}

find_home && exit
bash "$(dirname "$0")/../kafka/clients/apt-install.sh" openjdk-17-jre-headless || true
find_home && exit

echo "Java 17 is missing: install it and set JAVA17_HOME (Debian and Ubuntu: apt-get install openjdk-17-jre-headless)" >&2
exit 77
