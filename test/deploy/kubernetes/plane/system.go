//go:build linux

package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// sleep returns false if ctx ends first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

// repeat calls step once a second, and logs its errors.
func repeat(ctx context.Context, step func() error) {
	for sleep(ctx, time.Second) {
		if err := step(); err != nil {
			log.Print(err)
		}
	}
}

// configureNetwork runs commands of ip(8) in the network namespace of a process.
func configureNetwork(pid int, commands ...string) error {
	cmd := exec.Command("nsenter", "-n", "-t", strconv.Itoa(pid), "ip", "-batch", "-")
	cmd.Stdin = strings.NewReader(strings.Join(commands, "\n") + "\n")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("ip %q: %w: %s", commands, err, out)
	}
	return nil
}

// writeFile replaces a file by a new one. As in Kubernetes, a mount of the single file keeps the old content.
func writeFile(name string, content []byte) error {
	if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		return err
	}
	if err := os.WriteFile(name+".new", content, 0o644); err != nil {
		return err
	}
	return os.Rename(name+".new", name)
}

// bind mounts a file or a directory at another path, which it creates if needed.
func bind(source, target string) error {
	info, err := os.Stat(source)
	if err != nil {
		return err
	}
	if info.IsDir() {
		err = os.MkdirAll(target, 0o755)
	} else if _, err = os.Stat(target); err != nil {
		err = writeFile(target, nil)
	}
	if err != nil {
		return err
	}
	return os.NewSyscallError("mount "+target, syscall.Mount(source, target, "", syscall.MS_BIND, ""))
}

// startLogged starts a command that appends its output to a file.
func startLogged(cmd *exec.Cmd, file string) error {
	out, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	defer out.Close()
	cmd.Stdout = out
	cmd.Stderr = out
	return cmd.Start()
}
