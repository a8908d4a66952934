//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
)

// watch runs a container's probes, and reports each change of its readiness. It returns when ctx ends,
// or when the container must be restarted.
func (s *sandbox) watch(ctx context.Context, report func(ready bool)) {
	report(false)
	if !s.awaitResult(ctx, s.StartupProbe, true) {
		return
	}
	ctx, dead := context.WithCancel(ctx)
	go func() {
		defer dead()
		s.awaitResult(ctx, s.LivenessProbe, false)
	}()
	for ready := true; ctx.Err() == nil; {
		if s.awaitResult(ctx, s.ReadinessProbe, ready) {
			report(ready)
			ready = !ready
		}
	}
}

// awaitResult waits until a probe succeeds, or with success unset until it reaches its failure threshold.
// It returns false if ctx ends, or if the threshold comes before the success. A nil probe always succeeds.
func (s *sandbox) awaitResult(ctx context.Context, p *probe, success bool) bool {
	if p == nil {
		if !success {
			<-ctx.Done()
		}
		return success
	}
	for failures := 0; ctx.Err() == nil; sleep(ctx, seconds(p.PeriodSeconds)) {
		attempt, cancel := context.WithTimeout(ctx, seconds(p.TimeoutSeconds))
		err := s.try(attempt, p)
		cancel()
		if err == nil && success {
			return true
		}
		if err == nil {
			failures = 0
		} else if failures++; failures >= p.FailureThreshold {
			return !success
		}
	}
	return false
}

var prober = &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}

// try runs a probe or a hook once.
func (s *sandbox) try(ctx context.Context, p *probe) error {
	if p.Exec != nil {
		cmd := s.command(ctx, p.Exec.Command)
		if err := startLogged(cmd, s.pod.logFile("probes")); err != nil {
			return err
		}
		return cmd.Wait()
	}
	port := p.HTTPGet.Port
	for _, named := range s.Ports {
		if named.Name == port {
			port = named.ContainerPort
		}
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, fmt.Sprintf("http://%s:%v%v", s.pod.ip, port, p.HTTPGet.Path), nil)
	if err != nil {
		return err
	}
	res, err := prober.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if res.StatusCode >= http.StatusBadRequest {
		return errors.New(res.Status)
	}
	return nil
}
