package link

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"uuid"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

const (
	// maxLinks bounds the links of a cluster.
	maxLinks = 32
	// maxRetries is how often a command is retried after losing a race with another metadata change.
	maxRetries = 5
)

// command is one attempt at an operator's command. It plans a change of the metadata from one image.
type command struct {
	adminapi.LinkCommand
	outcome
	s      *Service
	img    *metadata.Image
	source *source
	// change initially holds the link's next version. The handler of the command's verb fills in the rest.
	change controller.LinkChange
	result adminapi.LinkResult
}

var verbs = map[string]func(*command, context.Context) error{
	"create":  (*command).create,
	"pause":   (*command).pause,
	"resume":  (*command).resume,
	"delete":  (*command).delete,
	"promote": (*command).promote,
	"adopt":   (*command).adopt,
	"verify":  (*command).verify,
}

// Execute implements broker.Links. A promotion continues in the background after Execute has returned.
func (s *Service) Execute(ctx context.Context, given adminapi.LinkCommand) (adminapi.LinkResult, error) {
	var none adminapi.LinkResult
	if err := metadata.CheckLinkName(given.Name); err != nil {
		return none, err
	}
	if verbs[given.Verb] == nil {
		return none, fmt.Errorf("this release does not support the link command %.40q", given.Verb)
	}
	ctx, cancel := clock.WithTimeout(ctx, s.Clock, 3*s.Timeout)
	defer cancel()
	for retries := 0; ; retries++ {
		img, err := s.Controller.Read(ctx)
		if err != nil {
			return none, err
		}
		if img.Links[given.Name] == nil && given.Verb != "create" {
			if given.Verb == "delete" && retries > 0 {
				return none, nil // The competing change has deleted the link.
			}
			return none, fmt.Errorf("there is no link %s: chronik link status lists them", given.Name)
		}
		c := s.newCommand(img, given)
		err = c.run(ctx)
		if retries == maxRetries || !errors.Is(err, controller.ErrInvalidRequest) {
			c.result.Notes = slices.Concat(c.problems, c.notes)
			return c.result, err
		}
	}
}

func (s *Service) newCommand(img *metadata.Image, given adminapi.LinkCommand) *command {
	var next metadata.Link
	if old := img.Links[given.Name]; old != nil {
		next = *old
	}
	next.Version++
	return &command{
		LinkCommand: given,
		s:           s,
		img:         img,
		source:      s.newSource(given.Name, next.Cluster),
		change:      controller.LinkChange{Name: given.Name, Link: &next, Mirrors: map[uuid.UUID]*metadata.Mirror{}},
	}
}

// run plans the change, and applies it unless the command is a dry run.
func (c *command) run(ctx context.Context) error {
	err := verbs[c.Verb](c, ctx)
	c.source.close()
	if err != nil {
		return err
	}
	if !c.Execute {
		return nil
	}
	return controller.ChangeLink(ctx, c.s.Controller, c.change)
}

// addResult names a topic in the result.
func (c *command) addResult(t adminapi.LinkedTopic) {
	c.result.Topics = append(c.result.Topics, t)
}

// mirrors returns the link's topics that are still read-only.
func (c *command) mirrors() []*metadata.Topic {
	return topicsOf(c.img, c.Name, metadata.Copying, metadata.Draining, metadata.Promoting)
}

// topic returns a topic that the link copies, or has copied.
func (c *command) topic(name string) (*metadata.Topic, error) {
	t := c.img.Topics.At(name)
	if !belongsTo(t, c.Name) {
		return nil, fmt.Errorf("%.250q is not a mirror of link %s: chronik link status %[2]s lists them", name, c.Name)
	}
	return t, nil
}

// pause stops replication, and cancels the planned promotions.
func (c *command) pause(context.Context) error {
	c.change.Link.Paused = true
	for _, t := range topicsOf(c.img, c.Name, metadata.Draining) {
		c.change.Mirrors[t.ID] = t.Mirror.Next(metadata.Copying, "its promotion was given up: the link was paused")
	}
	return nil
}

// resume restarts replication. It fails while a mirror is being recovered, because the recovery reads a mirror's
// records from object storage only while the link is paused.
func (c *command) resume(context.Context) error {
	choosing := func(p *metadata.Partition) bool { return p.Recovery.Stage == metadata.Choosing }
	for _, t := range c.mirrors() {
		if c.change.Link.Paused && slices.ContainsFunc(t.Partitions, choosing) {
			return fmt.Errorf("%s is being recovered: try again once chronik cluster status no longer says so", t.Name)
		}
	}
	c.change.Link.Paused = false
	return nil
}

func (c *command) delete(context.Context) error {
	if left := c.mirrors(); len(left) > 0 {
		return fmt.Errorf("link %s still has the mirrors %v: promote them, or pause the link and delete them",
			c.Name, shorten(namesOf(left)))
	}
	c.change.Link = nil
	c.change.Delete = true
	return nil
}

// verify asks a partition's leader to compare a range of the partition with the source.
func (c *command) verify(ctx context.Context) error {
	t, err := c.topic(cmp.Or(c.Topics...))
	if err != nil {
		return err
	}
	if c.Execute || c.Partition < 0 || int(c.Partition) >= len(t.Partitions) {
		return fmt.Errorf("verify takes a partition of %s, and executes nothing", t.Name)
	}
	node, _ := c.s.Leader(t.Partitions[c.Partition].Group)
	resp, err := c.s.call(ctx, node, Request{Verify: &c.LinkCommand})
	c.result.Compared = resp.Compared
	return err
}
