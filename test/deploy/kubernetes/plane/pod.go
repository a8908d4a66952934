//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net/http"
	"os/exec"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// backOff is the time before a container that failed is tried again.
const backOff = 5 * time.Second

// runningPod runs a pod's init containers, and then its first container.
type runningPod struct {
	pod
	kubelet *kubelet
	number  int
	ip      string

	// alive ends when the pod is deleted, and grace when its grace period is over.
	alive, grace       context.Context
	endAlive, endGrace context.CancelFunc
	current            atomic.Pointer[sandbox] // nil while no container runs

	// These belong to the goroutine of run.
	network  int // a process in the pod's network namespace
	phase    string
	restarts int
}

func startPod(k *kubelet, spec pod, number int) *runningPod {
	p := &runningPod{pod: spec, kubelet: k, number: number, phase: "Pending"}
	p.ip = fmt.Sprintf("10.244.%d.%d", 1+number/250, 1+number%250)
	p.alive, p.endAlive = context.WithCancel(context.Background())
	p.grace, p.endGrace = context.WithCancel(context.Background())
	go func() {
		p.note(p.run())
		<-p.alive.Done()
		options := object{"gracePeriodSeconds": 0, "preconditions": object{"uid": p.Metadata.UID}}
		p.note(k.api.call(http.MethodDelete, p.path("pods", p.Metadata.Name), options, nil))
	}()
	return p
}

// stop may be called again, and the earliest end of a grace period counts.
func (p *runningPod) stop(grace time.Duration) {
	p.endAlive()
	time.AfterFunc(grace, p.endGrace)
}

// path returns the API's path for an object in the pod's namespace.
func (p *runningPod) path(kind, name string) string {
	return "/api/v1/namespaces/" + p.Metadata.Namespace + "/" + kind + "/" + name
}

func (p *runningPod) logFile(container string) string {
	return filepath.Join(p.kubelet.dir, "logs", fmt.Sprintf("%s.%s.%d.%s", p.Metadata.Namespace, p.Metadata.Name, p.number, container))
}

func (p *runningPod) note(err error) {
	if err != nil && !errors.Is(err, errNotFound) {
		log.Printf("pod %s/%s: %v", p.Metadata.Namespace, p.Metadata.Name, err)
	}
}

func (p *runningPod) run() error {
	if err := p.admit(); err != nil {
		return err
	}

	holder := exec.Command("sleep", "infinity")
	holder.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
	if err := holder.Start(); err != nil {
		return err
	}
	defer holder.Wait()
	defer holder.Process.Kill()
	p.network = holder.Process.Pid
	if err := errors.Join(
		configureNetwork(syscall.Getpid(), fmt.Sprintf("link add v%d type veth peer name eth0 netns %d", p.number, p.network),
			fmt.Sprintf("link set v%d master br0 up", p.number)),
		configureNetwork(p.network, "link set lo up", "addr add "+p.ip+"/16 dev eth0", "link set eth0 up"),
	); err != nil {
		return err
	}
	code := 0
	for _, c := range p.Spec.InitContainers {
		if code == 0 {
			code = p.keepRunning(c, false)
		}
	}
	if code == 0 {
		code = p.keepRunning(p.Spec.Containers[0], true)
	}
	p.phase = "Succeeded"
	if code != 0 {
		p.phase = "Failed"
	}
	p.report("terminated", object{"exitCode": code}, false)
	return nil
}

// keepRunning runs a container as often as the restart policy asks, and returns its last exit code.
func (p *runningPod) keepRunning(c container, main bool) int {
	for ; p.alive.Err() == nil; sleep(p.alive, backOff) {
		if p.kubelet.images[c.Image] == "" {
			p.report("waiting", object{"reason": "ImagePullBackOff"}, false)
			continue
		}
		code, err := p.runContainer(c, main)
		if err != nil {
			p.report("waiting", object{"reason": "CreateContainerError", "message": err.Error()}, false)
			continue
		}
		endless := main && p.Spec.RestartPolicy == "Always"
		if p.alive.Err() != nil || p.Spec.RestartPolicy == "Never" || code == 0 && !endless {
			return code
		}
		p.restarts++
		p.report("waiting", object{"reason": "CrashLoopBackOff"}, false)
	}
	return 1
}

// runContainer runs a container once. The error says why it could not start.
func (p *runningPod) runContainer(c container, main bool) (code int, err error) {
	s, err := newSandbox(p, c)
	if err != nil {
		return 0, err
	}
	defer s.close()
	cmd := s.command(p.grace, s.commandLine())
	if err := startLogged(cmd, p.logFile(c.Name)); err != nil {
		return 0, err
	}
	p.current.Store(s)
	defer p.current.Store(nil)
	running, ended := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		defer ended()
		_ = cmd.Wait() // the exit code tells the result
	})
	wg.Go(func() {
		for sleep(running, 30*time.Second) {
			_, err := p.fillVolumes()
			p.note(err)
		}
	})
	wanted, cancel := context.WithCancel(running)
	defer cancel()
	defer context.AfterFunc(p.alive, cancel)()
	if main {
		p.phase = "Running"
		s.watch(wanted, func(ready bool) { p.report("running", object{}, ready) })
	} else {
		p.report("waiting", object{"reason": "PodInitializing"}, false)
		<-wanted.Done()
	}
	if hook := c.Lifecycle.PreStop; hook != nil && running.Err() == nil {
		_ = s.try(running, hook) // its output is in the log, and the container stops in any case
	}
	_ = cmd.Process.Signal(syscall.SIGTERM) // it may have ended
	wg.Wait()
	return cmd.ProcessState.ExitCode(), nil
}

// report tells the API server the state of the pod's first container.
func (p *runningPod) report(state string, details object, ready bool) {
	condition := object{"type": "Ready", "status": "False", "lastTransitionTime": time.Now().Format(time.RFC3339)}
	if ready {
		condition["status"] = "True"
	}
	c := p.Spec.Containers[0]
	p.note(p.kubelet.api.call(http.MethodPatch, p.path("pods", p.Metadata.Name)+"/status", object{
		"metadata": object{"uid": p.Metadata.UID},
		"status": object{
			"phase":      p.phase,
			"podIP":      p.ip,
			"conditions": []object{condition},
			"containerStatuses": []object{{"name": c.Name, "image": c.Image, "ready": ready,
				"restartCount": p.restarts, "state": object{state: details}}},
		},
	}, nil))
}
