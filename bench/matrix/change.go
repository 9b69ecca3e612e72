package matrix

import (
	"fmt"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/stela-db/stela/bench/matrix/internal/baseline"
)

// A change is a patch to the source. It reaches the compiler as an overlay, so that the repository
// stays as it is.
type change struct {
	name       string
	insertions []insertion
	packages   []string  // that no program used before
	programs   []program // that did not run before
}

// An insertion adds lines to a file, below the only line that ends in after. Without after, it
// creates the file.
type insertion struct{ file, after, lines string }

// revisionNotice is what a program with the changed payment module prints when it starts.
const revisionNotice = "payment revision 2"

func reviseModule(dir string) change {
	return change{name: "payment", insertions: []insertion{{
		file: dir + "/revision.go", lines: fmt.Sprintf("package %s\n\nfunc init() { println(%q) }", path.Base(dir), revisionNotice),
	}}}
}

// awardPoints makes the baselines' order module report each shipped order, including earlier ones.
func awardPoints() []insertion {
	const file = modules + "orders/orders.go"
	return []insertion{
		{file, "type Modules struct {", "Award baseline.Call[event.OrderPlaced, struct{}]"},
		{file, "view.Shipment = &parcel", `if err == nil {
	_, err = s.Award(ctx, o.Placed)
}`},
		{file, "return p.Read(func(tx *state.Tx) {", `for _, o := range rows.Scan(tx) {
	if o.View.Status == api.Shipped {
		go baseline.Repeat(func() error {
			_, err := s.Award(context.Background(), o.Placed)
			return err
		})
	}
}`},
	}
}

func loyaltyModule() change {
	const file = commands + "monolith/main.go"
	return change{
		name: "loyalty", packages: []string{modules + "loyalty"},
		insertions: append(awardPoints(),
			insertion{file, "import (", `"github.com/stela-db/stela/bench/matrix/internal/baseline/loyalty"`},
			insertion{file, "orders.Modules{", "Award: loyalty.Start(p),"}),
	}
}

func loyaltyService() change {
	const dir = commands + "http-loyalty"
	return change{
		name: "loyalty", packages: []string{modules + "loyalty", dir}, programs: []program{{dir, baseline.Loyalty}},
		insertions: append(awardPoints(), insertion{
			commands + "http-order/main.go", "orders.Modules{",
			`Award: baseline.Remote[event.OrderPlaced, struct{}](p, baseline.Loyalty, "/award"),`,
		}),
	}
}

func loyaltyConsumer() change {
	const dir = commands + "shop-loyalty"
	return change{name: "loyalty", packages: []string{dir}, programs: []program{{dir, baseline.Loyalty}}}
}

// apply returns the new text of each file that the change touches, by its path.
func (c change) apply(source string) (map[string]string, error) {
	files := map[string]string{}
	for _, i := range c.insertions {
		file := filepath.Join(source, i.file)
		if i.after == "" {
			files[file] = i.lines + "\n"
			continue
		}
		if files[file] == "" {
			text, err := os.ReadFile(file)
			if err != nil {
				return nil, err
			}
			files[file] = string(text)
		}
		line := i.after + "\n"
		if n := strings.Count(files[file], line); n != 1 {
			return nil, fmt.Errorf("%s has %d lines that end in %q; adapt bench/matrix/change.go to it", i.file, n, i.after)
		}
		files[file] = strings.Replace(files[file], line, line+i.lines+"\n", 1)
	}
	return files, nil
}

// size returns the lines of code that the change inserts, and those of its new packages.
func (c change) size(source string) (inserted, added int, err error) {
	for _, i := range c.insertions {
		inserted += linesOfCode(i.lines)
	}
	for _, dir := range c.packages {
		entries, err := os.ReadDir(filepath.Join(source, dir))
		if err != nil {
			return 0, 0, err
		}
		for _, entry := range entries {
			text, err := os.ReadFile(filepath.Join(source, dir, entry.Name()))
			if err != nil {
				return 0, 0, err
			}
			added += linesOfCode(string(text))
		}
	}
	return inserted, added, nil
}

func linesOfCode(text string) (count int) {
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); line != "" && !strings.HasPrefix(line, "//") {
			count++
		}
	}
	return count
}
