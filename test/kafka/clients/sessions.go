package main

import (
	"context"
	"fmt"
	"net/http"
	"time"
)

// The case "session" checks that a client keeps working through a disruption of the whole cluster (see disrupt). A
// disruption takes long and hits every connected client, so clients that run side by side share one:
//
//  1. A client starts to produce and consume, and then posts to /session, which blocks.
//  2. runDisruptions waits until all running clients have posted, or gatherTime has passed.
//  3. It disrupts the cluster once, and answers all of them. Each client then checks its records.

// gatherTime is how long the first client that asks for a disruption waits for the others.
const gatherTime = time.Minute

// serveSession answers a client once its connections have lived through a disruption.
func (c *cluster) serveSession(w http.ResponseWriter, r *http.Request) {
	done := make(chan error, 1)
	select {
	case c.sessions <- done:
	case <-r.Context().Done():
		return
	case <-c.ctx.Done():
		http.Error(w, c.broken().Error(), http.StatusServiceUnavailable)
		return
	}
	select {
	case err := <-done:
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		}
	case <-r.Context().Done():
	}
}

// runDisruptions serves the clients that ask for a disruption, until ctx ends. runningDelta delivers the changes of
// the number of running clients: positive when a program starts, and negative when it ends.
func (c *cluster) runDisruptions(ctx context.Context, runningDelta <-chan int) {
	var (
		running  int
		waiting  []chan<- error
		deadline <-chan time.Time // nil while no client waits
	)
	for {
		timedOut := false
		select {
		case done := <-c.sessions:
			waiting = append(waiting, done)
			if deadline == nil {
				deadline = time.After(gatherTime)
			}
		case delta := <-runningDelta:
			running += delta
		case <-deadline:
			timedOut = true
		case <-ctx.Done():
			return
		}

		allWaiting := len(waiting) > 0 && len(waiting) >= running
		if !allWaiting && !timedOut {
			continue
		}

		err := c.disrupt(ctx)
		for _, done := range waiting {
			done <- err
		}
		waiting = nil
		deadline = nil
	}
}

// disrupt puts clients' connections through the events that they must survive: every node gets a new
// certificate and is killed once, and then the time passes after which a client has to log in
// again.
func (c *cluster) disrupt(ctx context.Context) error {
	if err := c.replaceCertificates(ctx); err != nil {
		return err
	}
	for _, n := range c.nodes.Nodes {
		if _, err := c.kill(ctx, func(context.Context) (int32, error) { return int32(n.ID), nil }); err != nil {
			return err
		}
	}

	// Wait until the last killed node is ready.
	select {
	case <-c.turn:
		c.turn <- struct{}{}
	case <-ctx.Done():
		return ctx.Err()
	}

	select {
	case <-time.After(sessionTime + 5*time.Second):
	case <-ctx.Done():
		return ctx.Err()
	}
	return c.noteLogins(ctx)
}

// noteLogins notes how clients have dealt with the end of their sessions.
func (c *cluster) noteLogins(ctx context.Context) error {
	again, err := c.count(ctx, `chronik_broker_requests_total{api="SASLAuthenticate"}`) // without the first login of a connection
	if err != nil {
		return err
	}
	cut, err := c.count(ctx, `chronik_server_connections_cut_total{reason="not logged in"}`)
	if err != nil {
		return err
	}
	fmt.Printf("sessions of %v: clients logged in again %d times, %d connections were closed\n", sessionTime, again, cut)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.loggedInAgain += again
	return nil
}

// count returns the sum of a counter on all nodes.
func (c *cluster) count(ctx context.Context, metric string) (sum int, err error) {
	for _, n := range c.nodes.Nodes {
		all, err := n.Metrics(ctx)
		if err != nil {
			return 0, err
		}
		sum += int(all[metric])
	}
	return sum, nil
}
