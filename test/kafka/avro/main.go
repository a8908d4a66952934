// Command avro compares package schema with Avro's Java library: both must print random pairs of
// schemas alike, and agree on whether one reads the other. Run it with "make suite NAME=avro".
package main

import (
	"flag"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/schema"
)

func main() {
	jars := flag.String("jars", "", "the directory with the jars of pom.xml")
	pairs := flag.Int("pairs", 10_000, "how many pairs are compared")
	seed := flag.Uint64("seed", 1, "chooses the schemas")
	flag.Parse()
	rnd := rand.New(rand.NewPCG(*seed, 0))
	var input, ours []string
	compatible := 0
	for len(ours) < *pairs {
		shared := rnd.Uint64()
		a, b := (&maker{own: rnd}).schema(shared, 4, ""), (&maker{own: rnd}).schema(shared, 4, "")
		reader, errA := schema.ParseAs(schema.Avro, a)
		writer, errB := schema.ParseAs(schema.Avro, b)
		if problem := fmt.Sprint(errA, errB); strings.Contains(problem, "twice") {
			continue // random names and branches may repeat
		} else if errA != nil || errB != nil {
			log.Fatalf("%s\n%s\n%s", a, b, problem)
		}
		textA, _ := reader.Print()
		textB, _ := writer.Print()
		if textA == textB {
			continue
		}
		reads := reader.Unreadable(writer) == nil
		if reads {
			compatible++
		}
		input, ours = append(input, a+"\n"+b+"\n"), append(ours, fmt.Sprintf("%s\t%s\t%t", textA, textB, reads))
	}
	java := exec.Command("java", "-XX:TieredStopAtLevel=1", "-cp", *jars+"/*", "test/kafka/avro/Judge.java")
	java.Stdin, java.Stderr = strings.NewReader(strings.Join(input, "")), os.Stderr
	out, err := java.Output()
	theirs, different := strings.Split(string(out), "\n"), 0
	if err != nil || len(theirs) <= len(ours) {
		log.Fatalf("java: %v, at\n%s", err, input[min(len(theirs), len(input))-1])
	}
	for i := range ours {
		if ours[i] != theirs[i] {
			if different++; different <= 3 {
				fmt.Printf("%sours: %s\nJava: %s\n\n", input[i], ours[i], theirs[i])
			}
		}
	}
	fmt.Printf("%d pairs, of which %d are compatible: Java differs on %d\n", len(ours), compatible, different)
	if different > 0 {
		os.Exit(1)
	}
}

// maker makes a schema. Two with the same seed are alike, except for a few choices of their own.
type maker struct {
	own     *rand.Rand
	defined []string // full names
}

// picker returns a function that chooses among texts which | separates.
func (m *maker) picker(shared *rand.Rand) func(string) string {
	return func(choices string) string {
		all, n := strings.Split(choices, "|"), shared.Uint32()
		if m.own.IntN(25) == 0 {
			n = m.own.Uint32()
		}
		return all[n%uint32(len(all))]
	}
}

func (m *maker) object(parts ...string) string {
	m.own.Shuffle(len(parts), func(i, j int) { parts[i], parts[j] = parts[j], parts[i] })
	return "{ " + strings.Join(strings.Fields(strings.Join(parts, " ")), ", ") + " }"
}

const (
	primitives = `"null"|"boolean"|"int"|"long"|"float"|"double"|"bytes"|"string"`
	notes      = `||||"doc":"é\u00e9\n\u001f\"\/<😀"|"doc":""|"x":{"b":[1.50,null],"a":1e7}|"y":0.0001 "z":9007199254740993`
)

func (m *maker) schema(seed uint64, depth int, space string) string {
	shared := rand.New(rand.NewPCG(seed, 0))
	pick := m.picker(shared)
	inner := func() string { return strings.ReplaceAll(m.schema(shared.Uint64(), depth-1, space), " ", "") }
	kinds := "plain|plain|wrapped|logical|used|enum|fixed"
	if depth > 0 {
		kinds += "|array|map|union|union" + strings.Repeat("|record", depth*depth)
	}
	kind := pick(kinds)
	parts := []string{`"type":"` + kind + `"`, pick(notes)}
	switch kind {
	case "plain":
		return pick(primitives)
	case "wrapped":
		return m.object(`"type":`+pick(primitives), parts[1])
	case "logical": // No two of these have different units on matching types, which only Java would accept.
		return m.object(pick(`"type":"string" "logicalType":"uuid"|"type":"long" "logicalType":"timestamp-millis"|` +
			`"type":"bytes" "logicalType":"decimal" "scale":2 "precision":` + pick("9|12")))
	case "used":
		// Inside a namespace, Java does not find a type that has none.
		names := slices.DeleteFunc(slices.Clone(m.defined), func(name string) bool { return space != "" && !strings.Contains(name, ".") })
		return `"` + strings.TrimPrefix(pick(strings.Join(append(names, "int"), "|")), pick("-|"+space+".")) + `"`
	case "array":
		return m.object(append(parts, `"items":`+inner())...)
	case "map":
		return m.object(append(parts, `"values":`+inner())...)
	case "union":
		return "[" + pick(`|"null",`) + strings.Trim(inner(), "[]") + "," + strings.Trim(inner(), "[]") + "]"
	}
	base := fmt.Sprint("T", seed%1000)
	name := base + pick("||ö")
	switch other := pick("a|b.c"); pick("inherited|inherited|dotted|own|none") {
	case "dotted":
		space, name = other, other+"."+name
	case "own":
		space, parts = other, append(parts, `"namespace":"`+other+`"`)
	case "none":
		space, parts = "", append(parts, `"namespace":""`)
	}
	m.defined = append(m.defined, strings.TrimPrefix(space+"."+strings.TrimPrefix(name, space+"."), "."))
	parts = append(parts, `"name":"`+name+`"`, pick(`|"aliases":[]|"aliases":["`+base+`ö","a.`+base+`"]`))
	switch kind {
	case "enum":
		return m.object(append(parts, `"symbols":["A"`+pick(`|,"B"|,"C","B"`)+`]`, pick(`|"default":"A"`))...)
	case "fixed":
		return m.object(append(parts, `"size":`+pick("1|16"))...)
	}
	var fields []string
	for i := range len(pick("|.|..|...|...")) {
		fields = append(fields, m.object(fmt.Sprintf(`"name":"%s%d"`, pick("f|größe"), i), `"type":`+inner(), pick(notes),
			pick(`|||"default":null|"default":1|"default":"2.50"|"default":-1.0e-2|"default":{}`), pick(`|||"order":"ascending"|"order":"ignore"`)))
		if strings.Contains(fields[i], ` "name":"f`) && pick("|alias") != "" {
			fields[i] = fmt.Sprintf(`{"aliases":["größe%d"],%s`, i, fields[i][1:])
		}
	}
	return m.object(append(parts, `"fields":[`+strings.ReplaceAll(strings.Join(fields, ","), " ", "")+`]`)...)
}
