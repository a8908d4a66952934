#!/usr/bin/env bash
# Runs the image's program as the image says: its files, user, variables and command. apart.sh runs it.
set -euo pipefail
image=$1
temp=$(mktemp -d)
fail() { echo "$*" >&2; cat $temp/chronik.log >&2 || true; exit 1; }

for arch in arm64 amd64; do
  skopeo inspect --override-arch $arch --config "oci-archive:$image" >$temp/config.json
  grep -q "\"architecture\": \"$arch\"" $temp/config.json || fail "no image for $arch"
done
skopeo copy -q --override-arch amd64 "oci-archive:$image" dir:$temp/image
mkdir $temp/rootfs
for layer in $(grep -o 'sha256:[0-9a-f]*' $temp/image/manifest.json | cut -d: -f2 | tail -n +2); do
  tar -xzf "$temp/image/$layer" -C $temp/rootfs
done
value() { sed -n "s/^ *\"$1\": \"\(.*\)\",*$/\1/p" $temp/config.json; }
list() { sed -n "/\"$1\": \[/,/\]/s/^ *\"\(.*\)\",*$/\1/p" $temp/config.json; }
mapfile -t variables < <(list Env)
mapfile -t command < <(list Entrypoint)
inside() { env -i "${variables[@]}" /usr/sbin/chroot --userspec="$user" $temp/rootfs "$@"; }

# The second is as on OpenShift: it is in no /etc/passwd, has no home directory, and belongs to group 0.
for user in "$(value User)" 1000680000:0; do
  env -i "${variables[@]}" /usr/sbin/chroot --userspec="$user" $temp/rootfs "${command[@]}" >$temp/chronik.log 2>&1 &
  server=$!
  for _ in $(seq 600); do
    inside /usr/bin/chronik ready 2>/dev/null && break
    kill -0 $server || fail "the server of user $user has ended"
    sleep 0.1
  done
  inside /usr/bin/chronik ready

  echo 42 | inside /usr/bin/chronik produce numbers 2>/dev/null
  test "$(inside /usr/bin/chronik consume numbers --until-end 2>/dev/null)" = 42 || fail "the record is not there"

  kill $server
  wait $server || fail "the server did not stop in order"
  find $temp/rootfs/data -mindepth 1 -delete
done
