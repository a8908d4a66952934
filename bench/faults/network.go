//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"

	"github.com/chronik-go/chronik/test/support/harness"
)

// network begins the address of each host. RFC 5737 reserves it for examples.
const network = "192.0.2"

func address(host int) string { return fmt.Sprintf("%s.%d", network, host) }

// on returns the words that run a command on a host.
func on(host int) []string { return []string{"ip", "netns", "exec", fmt.Sprint("host", host)} }

// script runs the lines of a formatted text as commands. Spaces separate their words.
func script(ctx context.Context, format string, args ...any) error {
	for line := range strings.Lines(fmt.Sprintf(format, args...)) {
		words := strings.Fields(line)
		if err := harness.RunContext(ctx, words[0], words[1:]...); err != nil {
			return err
		}
	}
	return nil
}

// makeNetwork makes the bridge that connects all hosts. The clients run at the bridge itself.
func makeNetwork(ctx context.Context) error {
	if os.Getpid() != 1 {
		return errors.New("leave out -trial-dir: a trial runs only in namespaces of its own")
	}
	if err := os.MkdirAll("/run/netns", 0o755); err != nil {
		return err
	}
	for dir, kind := range map[string]string{"/run/netns": "tmpfs", "/proc": "proc"} {
		if err := syscall.Mount(kind, dir, kind, 0, ""); err != nil {
			return fmt.Errorf("mounting %s: %w", dir, err)
		}
	}
	return script(ctx, `ip link set lo up
		ip link add lan address 02:00:00:00:00:64 type bridge
		ip addr add %s/24 dev lan
		ip link set lan up`, address(100))
}

// addHosts makes hosts whose packets reach the bridge without delay.
func addHosts(ctx context.Context, hosts []int) error {
	for _, host := range hosts {
		if err := script(ctx, "ip link add port%d type veth peer name card%[1]d", host); err != nil {
			return err
		}
		if err := plugIn(ctx, host); err != nil {
			return err
		}
	}
	return nil
}

// plugIn makes host N from two connected devices: cardN goes into it, and portN into the bridge.
//
// The clients know the host's hardware address permanently. Otherwise a failed ARP request would tell
// them that a host has vanished, which nothing does across routers.
func plugIn(ctx context.Context, host int) error {
	return script(ctx, `ip netns add host%[1]d
		ip link set card%[1]d address 02:00:00:00:00:0%[1]d netns host%[1]d
		ip link set port%[1]d master lan up
		ip neigh add %[2]s lladdr 02:00:00:00:00:0%[1]d dev lan
		ip -n host%[1]d link set lo up
		ip -n host%[1]d addr add %[2]s/24 dev card%[1]d
		ip -n host%[1]d link set card%[1]d up
		ip netns exec host%[1]d nft add table ip faults
		ip netns exec host%[1]d nft add chain ip faults in { type filter hook input priority 0; }`, host, address(host))
}

// drop makes a host lose the arriving packets that match an expression of nftables.
func drop(ctx context.Context, host int, match string) error {
	return script(ctx, "ip netns exec host%d nft add rule ip faults in %s drop", host, match)
}

// dropBetween loses the matching packets between a host and some peers, in both directions.
func dropBetween(ctx context.Context, host int, peers []int, match string) error {
	for _, peer := range peers {
		if err := drop(ctx, host, "ip saddr "+address(peer)+" "+match); err != nil {
			return err
		}
		if err := drop(ctx, peer, "ip saddr "+address(host)+" "+match); err != nil {
			return err
		}
	}
	return nil
}
