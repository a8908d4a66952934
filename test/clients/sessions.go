package main

import (
	"context"
	"fmt"
	"net/http"
	"time"
)

// gatherTime is how long the first client of a trial waits for the others.
const gatherTime = time.Minute

// serveSession answers a client once its connections have lived through a trial.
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

// holdTrials holds trials for clients that ask for one, until ctx ends. One trial serves as many
// clients as possible: it begins when all that run have asked. running has the changes of their
// number.
func (c *cluster) holdTrials(ctx context.Context, running <-chan int) {
	for clients := 0; ; {
		var waiting []chan<- error
		var late <-chan time.Time
		for gathering := true; gathering && (len(waiting) == 0 || len(waiting) < clients); {
			select {
			case done := <-c.sessions:
				if waiting = append(waiting, done); late == nil {
					late = time.After(gatherTime)
				}
			case n := <-running:
				clients += n
			case <-late:
				gathering = false
			case <-ctx.Done():
				return
			}
		}
		err := c.trial(ctx)
		for _, done := range waiting {
			done <- err
		}
	}
}

// trial puts clients' connections through the events that they must survive: every node gets a new
// certificate and is killed once, and then the time passes after which a client has to log in
// again.
func (c *cluster) trial(ctx context.Context) error {
	if err := c.replaceCertificates(ctx); err != nil {
		return err
	}
	for _, n := range c.nodes.Nodes {
		if _, err := c.kill(ctx, func(context.Context) (int32, error) { return int32(n.ID), nil }); err != nil {
			return err
		}
	}
	select { // the last one is back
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
