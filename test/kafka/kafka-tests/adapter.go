package main

import (
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/chronik-go/chronik/test/support/harness"
)

// An adapter is the compiled Java program that lists and runs the tests.
type adapter struct {
	dir     string   // the directory of the run
	java    []string // the JVM's path and options
	classes []class
}

// prepareAdapter fetches the jars, and builds the adapter and the server into dir.
func prepareAdapter(ctx context.Context, source, dir string, classes []class, opts options) (*adapter, error) {
	for _, program := range []string{"java", "javac", "mvn", "setsid"} {
		if _, err := exec.LookPath(program); err != nil {
			return nil, fmt.Errorf("%w (the tests need JDK 25, Maven 3.10 and util-linux)", err)
		}
	}

	jars, err := fetchJars(ctx, filepath.Join(source, "pom.xml"))
	if err != nil {
		return nil, err
	}
	agent := slices.IndexFunc(jars, func(jar string) bool { return strings.Contains(jar, "byte-buddy-agent") })
	if agent < 0 {
		return nil, fmt.Errorf("the jars of %s lack Byte Buddy's agent", source)
	}

	compiled := filepath.Join(dir, "classes")
	classPath := strings.Join(append([]string{compiled}, jars...), string(os.PathListSeparator))
	if err := compile(ctx, filepath.Join(source, "adapter"), classPath, compiled); err != nil {
		return nil, err
	}

	server, err := serverPath(ctx, opts.server, dir)
	if err != nil {
		return nil, err
	}

	// Most code runs only briefly, so the optimizing compiler and a parallel collector would cost more than they save.
	java := []string{
		"java", "-Xmx4g", "-Xmn512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:ReservedCodeCacheSize=200m",
		"-javaagent:" + jars[agent], "-Xshare:off",
		"-classpath", classPath,
		"-Djava.io.tmpdir=" + filepath.Join(dir, "tmp"),
		"-Djava.net.preferIPv4Stack=true",
		"-Dlog4j2.configurationFile=" + filepath.Join(source, "log4j2.properties"),
		"-Dadapter.server=" + server,
		fmt.Sprintf("-Dadapter.kafka=%t", opts.server == "kafka"),
		fmt.Sprintf("-Dadapter.soft=%t", opts.soft),
	}
	return &adapter{dir: dir, java: java, classes: classes}, nil
}

// fetchJars returns the paths of a POM's dependencies. They are fetched once for each version of that file.
func fetchJars(ctx context.Context, pom string) ([]string, error) {
	text, err := os.ReadFile(pom)
	if err != nil {
		return nil, err
	}
	cache, err := os.UserCacheDir()
	if err != nil {
		return nil, err
	}
	sum := sha256.Sum256(text)
	dir := filepath.Join(cache, "chronik", fmt.Sprintf("kafka-tests-%x", sum[:6]))

	if _, err := os.Stat(dir); err != nil {
		fmt.Println("Fetching Kafka's jars into", dir)
		partial := dir + ".part"
		err := execute(ctx, "mvn", "-q", "-B", "-f", pom, "validate", "dependency:copy-dependencies", "-DoutputDirectory="+partial)
		if err != nil {
			return nil, err
		}
		if err := os.Rename(partial, dir); err != nil {
			return nil, err
		}
	}
	return filepath.Glob(filepath.Join(dir, "*.jar"))
}

func compile(ctx context.Context, source, classPath, classes string) error {
	files, err := filepath.Glob(filepath.Join(source, "*.java"))
	if err != nil {
		return err
	}
	args := []string{"-J-XX:TieredStopAtLevel=1", "-proc:none", "-classpath", classPath, "-d", classes}
	return execute(ctx, "javac", append(args, files...)...)
}

// serverPath returns the absolute path of the server that the flag names, and builds that of this checkout into dir.
func serverPath(ctx context.Context, server, dir string) (string, error) {
	switch server {
	case "kafka":
		return "", nil
	case "chronik":
		return harness.Build(ctx, dir)
	}

	path, err := exec.LookPath(server)
	if err != nil {
		return "", err
	}
	return filepath.Abs(path)
}

func execute(ctx context.Context, program string, args ...string) error {
	if out, err := exec.CommandContext(ctx, program, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", program, err, out)
	}
	return nil
}

// list returns the test methods that the jars have for the classes.
func (a *adapter) list(ctx context.Context) ([]method, error) {
	var names []string
	for _, c := range a.classes {
		names = append(names, c.name)
	}

	file := filepath.Join(a.dir, "tests.tsv")
	if err := os.RemoveAll(file); err != nil {
		return nil, err
	}
	if err := a.call(ctx, resultDir(a.dir), 1, "list", names); err != nil {
		return nil, err
	}
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, fmt.Errorf("the adapter has listed no tests: %s", resultDir(a.dir).adapterErrors())
	}

	var methods []method
	for line := range strings.Lines(string(text)) {
		class, name, _ := strings.Cut(strings.TrimSpace(line), "\t")
		methods = append(methods, method{class, name})
	}
	return methods, nil
}

// complete runs those of the methods that have no result in dir yet, and returns the results of all.
func (a *adapter) complete(ctx context.Context, dir resultDir, methods []method, lanes int) (results, error) {
	earlier, err := dir.read(methods)
	if err != nil {
		return nil, err
	}
	fmt.Printf("%d methods are selected, and %d of them have a result from an earlier run.\n", len(methods), len(earlier))
	if len(earlier) == len(methods) {
		return earlier, nil
	}

	ended := make(chan error, 1)
	go func() { ended <- a.call(ctx, dir, lanes, "run", plan(a.classes, methods, earlier)) }()
	for {
		select {
		case err := <-ended:
			if err != nil {
				return nil, err
			}
			return dir.read(methods)

		case now := <-time.After(time.Minute):
			if done, err := dir.read(methods); err == nil {
				fmt.Printf("%s  %d of %d methods have ended\n", now.Format(time.TimeOnly), len(done), len(methods))
			}
		}
	}
}

// plan returns a line for each class with methods that have no result yet, as Job.java reads it.
func plan(classes []class, methods []method, done results) []string {
	var lines []string
	for _, c := range classes {
		var names []string
		for _, m := range methods {
			if m.class == c.name && done[m] == nil {
				names = append(names, m.name)
			}
		}
		if len(names) > 0 {
			lines = append(lines, c.name+"\t"+c.lock+"\t"+strings.Join(names, "\t"))
		}
	}
	return lines
}

// call runs a command of Main.java in namespaces of its own. It gets the lines of its input in a file.
func (a *adapter) call(ctx context.Context, output resultDir, lanes int, command string, input []string) error {
	tmp := filepath.Join(a.dir, "tmp")
	for _, dir := range []string{tmp, string(output)} {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return err
		}
	}
	file := filepath.Join(string(output), command+".input")
	if err := os.WriteFile(file, []byte(strings.Join(input, "\n")), 0o644); err != nil {
		return err
	}

	properties := []string{"-Dadapter.output=" + string(output), fmt.Sprintf("-Dadapter.lanes=%d", max(lanes, 1))}
	return isolate(ctx, tmp, slices.Concat(a.java, properties, []string{"adapter.Main", command, file}))
}
