package change

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/schema/catalog"
	"github.com/chronik-go/chronik/internal/schema/resolver"
)

// DeleteSchema soft-deletes a subject or one of its versions, or deletes permanently what has been soft-deleted.
type DeleteSchema struct {
	Subject string
	// Version is a number or "latest". It is empty for all versions.
	Version   string
	Permanent bool
}

// ParseDeleteSchema parses the name of a subject and its version, which may be empty.
func ParseDeleteSchema(subject, version string, permanent bool) (DeleteSchema, error) {
	if version == "-1" { // as in the registry's API
		version = "latest"
	}
	d := DeleteSchema{subject, version, permanent}
	if subject == "" {
		return d, errors.New("name a subject")
	}
	if version == "" || version == "latest" {
		return d, nil
	}

	number, err := parseCount(version, "a version", 32)
	d.Version = strconv.Itoa(number)
	return d, err
}

func (d DeleteSchema) String() string {
	if d.Version == "" {
		return "all versions of " + d.Subject
	}
	return "version " + d.Version + " of " + d.Subject
}

func (d DeleteSchema) path() string {
	if d.Version == "" {
		return resolver.SubjectPath(d.Subject)
	}
	return resolver.SubjectPath(d.Subject) + "/versions/" + d.Version
}

// Plan implements Change.
func (d DeleteSchema) Plan(_ context.Context, c *client.Cluster) (*Plan, error) {
	p := &Plan{Final: d.Permanent}
	p.execute = func(ctx context.Context) (done Report, _ error) {
		err := c.Schemas.Call(ctx, http.MethodDelete, fmt.Sprint(d.path(), "?permanent=", d.Permanent), nil, &done.Data)
		if err == nil {
			done.row("deleted " + d.String())
		}
		return done, err
	}
	p.measure = func(ctx context.Context) {
		p.checkedInRegistry(d.measure(ctx, c.Schemas, p))
		p.Exact = d
		p.Command = d.command(c.Schemas)
		if d.Permanent {
			p.say("This deletes %s permanently. That can't be undone.", d)
		} else {
			p.say("This soft-deletes %s. Records that use it stay readable.", d)
		}
	}
	return p, nil
}

func (d DeleteSchema) command(api client.SchemaAPI) []string {
	names := []string{d.Subject}
	if d.Version != "" {
		names = append(names, d.Version)
	}
	flags := api.Flags()
	if d.Permanent {
		flags = append(flags, "--permanent")
	}
	return commandOn("schema delete", names, flags...)
}

// measure checks what the registry would, because its API has no dry run. It resolves the version "latest".
func (d *DeleteSchema) measure(ctx context.Context, api client.SchemaAPI, p *Plan) error {
	numbers, last, err := d.versions(ctx, api)
	if err != nil {
		return err
	}
	if d.Version != "" {
		d.Version = fmt.Sprint(numbers[0])
	}

	p.Head = []string{"Version#", "Id#"}
	var ids, referrers []int32
	for _, number := range numbers {
		var v catalog.Version
		var users []int32
		path := fmt.Sprint(resolver.SubjectPath(d.Subject), "/versions/", number)
		if err := api.Get(ctx, path+"?deleted=true", &v); err != nil {
			return err
		}
		if err := api.Get(ctx, fmt.Sprint(path, "/referencedby?deleted=", d.Permanent), &users); err != nil {
			return err
		}
		p.row(number, v.ID)
		ids = append(ids, v.ID)
		referrers = append(referrers, users...)
	}
	p.Basis = p.Rows

	for _, id := range referrers {
		if !slices.Contains(ids, id) {
			return fmt.Errorf("the schema with the id %d has a reference to %s: delete that first", id, d.Subject)
		}
	}
	if err := checkWritable(ctx, api, d.Subject); err != nil {
		return err
	}

	versions := counted(len(numbers), "version")
	if d.Permanent {
		p.Losses = []string{"The records of " + versions + " may become unreadable."}
		return nil
	}
	p.Losses = []string{"The subject loses " + versions + ", which serializers then no longer find."}
	if last {
		p.Losses = append(p.Losses, lostSettings(ctx, api, d.Subject)...)
	}
	return nil
}

// versions returns the numbers of the versions to delete, and whether no live version remains.
func (d DeleteSchema) versions(ctx context.Context, api client.SchemaAPI) (numbers []int32, last bool, _ error) {
	var all, live []int32
	list := resolver.SubjectPath(d.Subject) + "/versions"
	if err := api.Get(ctx, list+"?deleted=true", &all); err != nil {
		return nil, false, err
	}
	if err := api.Get(ctx, list, &live); err != nil && !resolver.IsNotFound(err) {
		return nil, false, err
	}

	numbers = live
	if d.Permanent {
		numbers = all
	}
	if d.Version == "latest" {
		numbers = numbers[max(len(numbers)-1, 0):]
	} else if d.Version != "" {
		named := func(number int32) bool { return fmt.Sprint(number) == d.Version }
		if !slices.ContainsFunc(all, named) {
			const noVersion = 40402 // the registry's code
			message := d.String() + " does not exist"
			return nil, false, &resolver.Error{Status: http.StatusNotFound, Code: noVersion, Message: message}
		}
		numbers = slices.DeleteFunc(slices.Clone(numbers), func(number int32) bool { return !named(number) })
	}

	switch {
	case len(numbers) == 0:
		return nil, false, fmt.Errorf("%s: that is soft-deleted already, and only a permanent deletion removes it", d)
	case d.Permanent && slices.ContainsFunc(numbers, func(number int32) bool { return slices.Contains(live, number) }):
		return nil, false, fmt.Errorf("%s: that must be soft-deleted before it is deleted permanently", d)
	}
	return numbers, len(numbers) == len(live), nil
}

// lostSettings describes what the registry removes together with a subject's last live version.
func lostSettings(ctx context.Context, api client.SchemaAPI, subject string) (losses []string) {
	var own catalog.Settings
	if api.Get(ctx, client.SettingPath("config", subject), &own) == nil {
		inherited, _ := api.Level(ctx, catalog.ContextOf(subject)) // The subject's own was just read.
		losses = append(losses, fmt.Sprintf("The subject's own config is removed, so its compatibility is "+
			"reset from %v to the default, %s.", own[catalog.LevelField], inherited))
	}
	if api.Get(ctx, client.SettingPath("mode", subject), &own) == nil {
		losses = append(losses, "The subject's mode is reset to the default.")
	}
	return losses
}
