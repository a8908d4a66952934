package console

import (
	"html/template"

	"github.com/chronik-go/chronik/internal/admin/change"
)

var growForm = form[change.GrowTopics]{
	title: "Add partitions", nav: "Topics", button: "Add the partitions",
	parse: func(r *request) (change.GrowTopics, error) {
		return change.ParseGrowTopics([]string{r.FormValue("name")}, r.FormValue("partitions"))
	},
	back: func(g change.GrowTopics) template.URL { return path("/topic/partitions", "name", g.Topics[0]) },
}
