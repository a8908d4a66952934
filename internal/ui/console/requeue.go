package console

import (
	"fmt"
	"maps"
	"slices"

	"github.com/chronik-go/chronik/internal/admin/client"
)

// planRequeue shows how many jobs of a share group's dead letters would be queued again.
func planRequeue(r *request) (view, error) {
	name := r.FormValue("name")
	counts, err := r.Requeue(r.ctx, name, nil)
	if err != nil {
		return view{}, failure{400, err}
	}
	p := plan{
		What:   fmt.Sprintf("The dead-lettered jobs of group %s in %s will be requeued.", visible(name), counts.Letters),
		Notes:  []string{"Every group that consumes their topics receives them. Records that were already requeued are skipped."},
		Head:   []string{"Topic", "Jobs#"},
		Fields: [][2]string{{"name", name}}, Button: "Requeue the jobs",
		Command: "chronik group requeue " + quote(name) + " --execute", Back: string(path("/group", "name", name)),
	}
	for _, topic := range slices.Sorted(maps.Keys(counts.Jobs)) {
		p.Rows = append(p.Rows, []string{topic, count(counts.Jobs[topic])})
	}
	if counts.Gone > 0 {
		p.Notes = append(p.Notes, times(int(counts.Gone), "letter is", "letters are")+" left out, because the job or its topic is gone.")
	}
	if len(p.Rows) == 0 {
		p.Blocked = "There are no jobs to requeue."
	}
	return confirmView("Requeue dead letters", "Groups", p), nil
}

// requeue requeues as many dead-lettered jobs as the request timeout allows. Runs are serialized, so that a double
// click does not requeue a job twice.
func requeue(r *request) (string, error) {
	select {
	case r.console.requeues <- struct{}{}:
		defer func() { <-r.console.requeues }()
	case <-r.ctx.Done():
		return "", r.ctx.Err()
	}
	producer, err := r.console.pool.client(r.as(), client.RequeueOptions()...)
	if err != nil {
		return "", err
	}
	defer producer.Close()
	name := r.PostFormValue("name")
	counts, err := r.Requeue(r.ctx, name, producer)
	if err != nil && len(counts.Jobs) > 0 {
		return "", fmt.Errorf("only some jobs were requeued; go back and requeue the rest: %v", err)
	}
	return string(path("/group", "name", name)), err
}
