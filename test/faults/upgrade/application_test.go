package upgrade

// application uses what release 0.5.0 has brought: a cluster file, ordered and delayed jobs, HTTP
// cursors, schema validation and consistent backups. It takes its steps with features. Its fields
// are the cluster's responses so far.
//
// A nil *application stands for an earlier release, and its methods do nothing.
type application struct {
	Exported string           // the output of the previous release's chronik export
	Cursors  []string         // for each step, the HTTP cursor behind its records
	Chains   map[string]int64 // by backup, the length of the chain when the backup was requested
}

// applicationConfigs allow the group configs of the cluster file.
var applicationConfigs = []string{
	"--kafka-config", "group.share.min.record.lock.duration.ms=1000",
	"--kafka-config", "group.share.max.delivery.count.limit=25",
}

// create creates the application's topics and groups.
func (a *application) create(c *cluster) {
	if a == nil {
		return
	}
	c.t.Helper()
	c.chronik("", "apply", "-f", clusterFile, "--execute")
	c.awaitMatch(older, clusterFile)
	a.Exported = c.chronik("", "export")
}

// goOn checks the state that the earlier steps have left, and adds to it.
func (a *application) goOn(c *cluster, step int) {
	if a == nil {
		return
	}
	c.t.Helper()
	c.checkClusterFiles(a.Exported)
	c.checkValidation(step)
	a.Cursors = append(a.Cursors, c.followCursors(a.Cursors))
	c.workDelayedJobs(step)
	c.workOrderedJobs(step)
}

// checkRestored checks a cluster that was restored from the first backup, by taking the second step
// there.
func (a *application) checkRestored(c *cluster) {
	if a == nil {
		return
	}
	c.t.Helper()
	c.checkChain(chainTopic, a.Chains[firstBackup])
	c.checkValidation(2)
	c.workDelayedJobs(2)
	c.workOrderedJobs(2)
}
