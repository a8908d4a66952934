#!/usr/bin/env bash
# apart.sh SCRIPT FILE runs a script as root on a copy of this machine's files, with a network of its own in which every port is free. All of it lives in
# memory and in namespaces that end with the script, so nothing here removes anything. The real /dev is not in it: a mistake of the script can't reach it.
set -euo pipefail
if [ "${APART:-}" = "" ]; then
  APART=1 exec unshare --mount --propagation private --net --pid --fork --kill-child bash "$0" "$(realpath "$1")" "$(realpath "$2")"
fi
mount -t tmpfs tmpfs /mnt
mkdir /mnt/upper /mnt/work /mnt/root
mount -t overlay overlay -o lowerdir=/,upperdir=/mnt/upper,workdir=/mnt/work /mnt/root
mount -t proc -o ro proc /mnt/root/proc
mount -t tmpfs tmpfs /mnt/root/dev
while read -r name minor; do mknod -m 666 "/mnt/root/dev/$name" c 1 "$minor"; done <<<$'null 3\nzero 5\nfull 7\nrandom 8\nurandom 9'
ln -s /proc/self/fd /mnt/root/dev/fd
ip link set lo up
cp "$1" /mnt/root/script
cp "$2" "/mnt/root/$(basename "$2")"
exec env -u APART HOME=/root chroot /mnt/root bash /script "/$(basename "$2")"
