package servicecmd

import (
	"flag"
	"time"

	"github.com/stela-db/stela/internal/parse"
)

// parseFlags is flags.Parse with the spellings of durations and paths that the program stela takes.
func (c *commandLine) parseFlags(flags *flag.FlagSet, args []string) error {
	originals := map[*flag.Flag]flag.Value{}
	flags.VisitAll(func(f *flag.Flag) {
		value, ok := f.Value.(flag.Getter)
		if !ok {
			return
		}
		originals[f] = value
		switch word, _ := flag.UnquoteUsage(f); value.Get().(type) {
		case time.Duration:
			f.Value = durationFlag{value}
		case string:
			if parse.NamesPath(word) {
				f.Value = pathFlag{value, c.Getenv}
			}
		}
	})
	err := flags.Parse(args)
	for f, value := range originals { // The help and the service's own checks depend on the types.
		f.Value = value
	}
	return err
}

type durationFlag struct{ flag.Value }

// Set implements flag.Value. A service's own type of flag keeps its spellings.
func (f durationFlag) Set(text string) error {
	if f.Value.Set(text) == nil {
		return nil
	}
	d, err := parse.Duration(text)
	if err != nil {
		return err
	}
	return f.Value.Set(d.String())
}

type pathFlag struct {
	flag.Value
	getenv func(string) string
}

// Set implements flag.Value.
func (f pathFlag) Set(text string) error {
	path, err := parse.Path(text, func(name string) (string, bool) { return f.getenv(name), true })
	if err != nil {
		return err
	}
	return f.Value.Set(path)
}
