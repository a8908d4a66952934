#!/usr/bin/env bash
# engine.sh COMMAND... starts podman with its state in $WORK, loads the images, and runs the command. It needs neither systemd
# nor writable cgroups, so it also works within a container.
set -euo pipefail
[ $$ = 1 ] || { echo "engine.sh changes mounts, so only run.sh may start it, in new namespaces" >&2; exit 2; }
export CONTAINERS_CONF=$WORK/containers.conf CONTAINERS_STORAGE_CONF=$WORK/storage.conf DOCKER_HOST=unix://$WORK/podman.sock
export TESTCONTAINERS_RYUK_DISABLED=true TESTCONTAINERS_CONNECTION_MODE=docker_host TESTCONTAINERS_HOST_OVERRIDE=127.0.0.1

mkdir "$WORK/networks"
cat >"$CONTAINERS_STORAGE_CONF" <<CONF
[storage]
driver = "vfs"
graphroot = "$WORK/store"
runroot = "/run/store"
CONF
cat >"$CONTAINERS_CONF" <<CONF
[containers]
cgroups = "disabled"
log_driver = "k8s-file"
http_proxy = false
default_ulimits = ["nofile=4096:4096", "nproc=4096:4096"]
[network]
network_backend = "netavark"
network_config_dir = "$WORK/networks"
[engine]
runtime = "crun"
cgroup_manager = "cgroupfs"
events_logger = "file"
CONF

ip link set lo up
echo 'nameserver 127.0.0.1' >"$WORK/resolv.conf"
mount --bind "$WORK/resolv.conf" /etc/resolv.conf
mount -t tmpfs tmpfs /run
mount -t tmpfs tmpfs /dev/shm
if mountpoint -q /sys/fs/cgroup/unified; then umount /sys/fs/cgroup/unified; fi # crun 1.8 can't use both versions at once.
for cgroup in $(findmnt -rno TARGET -t cgroup) /sys/fs/cgroup; do mount -o remount,bind,ro "$cgroup"; done

podman load -q -i bin/chronik-image.tar
podman load -q -i bin/chronik-kafka-image.tar
podman system service -t 0 "$DOCKER_HOST" 2> >(grep -vE "systemd connection|syslog" >&2) &
timeout 60 sh -c 'until [ -S "$WORK/podman.sock" ]; do sleep 0.1; done'
"$@"
