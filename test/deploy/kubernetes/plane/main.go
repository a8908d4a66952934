//go:build linux

// Command plane runs a Kubernetes cluster without a container engine: a real etcd, API server, controller
// manager and scheduler from PATH, and its own stand-ins for the kubelets of six machines in three zones,
// for a volume provisioner and for DNS.
//
//	plane -dir DIR -image chronik:latest=bin/chronik [COMMAND...]
//
// It runs the command with KUBECONFIG set, and ends with it. Without a command it runs until a signal, and
// the script DIR/enter runs commands such as helm and kubectl. It needs root. Everything lives in new
// namespaces for the network, mounts and processes, so nothing reaches another host or outlives the plane.
//
// A container is a process with its pod's address and user, and a root directory that holds only the
// program and the volumes. Init containers, probes, preStop hooks, kubectl logs and kubectl exec work.
// Other images than those of -image can't be pulled. DIR/logs keeps the output of all containers.
// In a namespace with OpenShift's annotation for a range of ids, pods get such an id, and don't start with one of their own.
//
// There are no resource limits, seccomp, NetworkPolicies or kube-proxy. A Service's name resolves to its
// pods, and so does the host in its annotation for external-dns.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
)

// gateway is the address of the API server, the kubelets and DNS in the plane's own network.
const gateway = "10.244.0.1"

// insideVariable is set for the plane's second process, which is in the new namespaces.
const insideVariable = "PLANE_INSIDE"

func main() {
	images := map[string]string{}
	dir := flag.String("dir", "", "a new `directory` for the state and the logs")
	flag.Func("image", "an image and its chronik program, as `NAME:TAG=FILE`; may be repeated", func(text string) error {
		name, file, _ := strings.Cut(text, "=")
		images[name] = file
		_, err := os.Stat(file)
		return err
	})
	flag.Parse()
	if !filepath.IsAbs(*dir) || len(images) == 0 {
		log.Fatal("give -dir with an absolute path, and at least one -image")
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	var err error
	if os.Getenv(insideVariable) == "" {
		err = isolate(ctx, *dir)
	} else {
		err = serve(ctx, *dir, images, flag.Args())
	}
	if err != nil && ctx.Err() == nil {
		log.Fatal(err)
	}
}

// isolate runs this program again in new namespaces. When that process ends, the kernel ends all others there.
func isolate(ctx context.Context, dir string) error {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, "/proc/self/exe", os.Args[1:]...)
	cmd.Env = append(os.Environ(), insideVariable+"=1")
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWPID, Unshareflags: syscall.CLONE_NEWNS}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("new namespaces need root: %w", err)
	}
	enter := fmt.Sprintf("#!/bin/sh\nexec nsenter -t %d -n -m -p env -C \"$PWD\" '%s' \"$@\"\n",
		cmd.Process.Pid, strings.Join(toolVariables(dir), "' '"))
	return errors.Join(os.WriteFile(filepath.Join(dir, "enter"), []byte(enter), 0o755), cmd.Wait())
}

// toolVariables point helm and kubectl to the plane.
func toolVariables(dir string) []string {
	return []string{"PATH=" + os.Getenv("PATH"), "PLANE_DIR=" + dir, "KUBECONFIG=" + dir + "/kubeconfig",
		"KUBECACHEDIR=" + dir + "/cache", "HELM_CACHE_HOME=" + dir + "/cache", "NO_PROXY=*"}
}

// serve runs the cluster. Its goroutines and child processes end with the process.
func serve(ctx context.Context, dir string, images map[string]string, command []string) error {
	syscall.Umask(0o022)
	if err := prepareNamespaces(dir); err != nil {
		return err
	}
	api, err := startControlPlane(ctx, dir)
	if err != nil {
		return err
	}
	k := &kubelet{api: api, dir: dir, images: images, pods: map[string]*runningPod{}}
	if err := k.register(); err != nil {
		return err
	}
	names := &nameServer{api: api}
	go func() { log.Fatal(names.serve()) }()
	go func() { log.Fatal(k.serve()) }()
	go repeat(ctx, names.refresh)
	go repeat(ctx, k.provision)
	go repeat(ctx, k.syncPods)
	log.Printf("ready: try %s/enter kubectl get nodes", dir)
	if len(command) == 0 {
		<-ctx.Done()
		return nil
	}
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Env = append(os.Environ(), toolVariables(dir)...)
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	return cmd.Run()
}

func prepareNamespaces(dir string) error {
	if err := syscall.Mount("proc", "/proc", "proc", 0, ""); err != nil {
		return fmt.Errorf("mounting /proc: %w", err)
	}
	resolver := filepath.Join(dir, "resolv.conf")
	return errors.Join(
		os.Mkdir(filepath.Join(dir, "logs"), 0o755),
		writeFile(resolver, resolvConf("default")),
		bind(resolver, "/etc/resolv.conf"),
		configureNetwork(os.Getpid(), "link set lo up", "link add br0 address 02:00:00:00:00:01 type bridge",
			"addr add "+gateway+"/16 dev br0", "link set br0 up"))
}
