package command

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v3"

	"github.com/stela-db/stela/internal/charset"
	"github.com/stela-db/stela/internal/parse"
)

// maxConfigBytes bounds the size of the configuration file.
const maxConfigBytes = 1 << 20

// ApplySettings sets every flag that is not on the command line from the environment or else from the configuration
// file, which the root command's flag --config names. An unknown key in the file is an error, but it may have flags of
// other commands. With the prefix STELA_, the variable of --data is STELA_DATA.
func ApplySettings(cmd *cobra.Command, prefix string, getenv func(string) (string, bool)) error {
	path := cmd.Flag("config").Value.String()
	if named, ok := getenv(prefix + "CONFIG"); ok && !cmd.Flag("config").Changed {
		path = named
	}
	path, err := parse.Path(path, getenv)
	if err != nil {
		return Usagef("--config: %w", err)
	}
	file, err := readConfig(path, cmd.Root().Name(), flagNames(cmd.Root()))
	if err != nil {
		return err
	}
	var failed error
	cmd.Flags().VisitAll(func(flag *pflag.Flag) {
		if failed != nil || flag.Changed || isCommandLineOnly(flag) {
			return
		}
		name := variableOf(flag, prefix)
		value, inEnvironment := getenv(name)
		key, inFile := file[flag.Name]
		switch confirms := flag.Annotations[confirmation] != nil; {
		case confirms && (value != "" || inFile):
			if value == "" {
				name = "the key " + flag.Name + " in " + path
			}
			fmt.Fprintf(cmd.ErrOrStderr(), "warning: %s is ignored, because --%s counts only on the command line\n", name, flag.Name)
		case confirms:
		case inEnvironment:
			markSource(flag, fromEnvironment)
			failed = setFlag(cmd.Flags(), flag, "environment variable "+name, splitValue(flag, value))
		case inFile && key.tilde && IsPath(flag):
			failed = fmt.Errorf("config file %s line %d: key %s: ~ alone means no value in YAML; write ~/ or a full path", path, key.line, flag.Name)
		case inFile:
			markSource(flag, fromFile)
			failed = setFlag(cmd.Flags(), flag, fmt.Sprintf("config file %s line %d: key %s", path, key.line, flag.Name), key.values)
		}
	})
	return failed
}

// The annotations of the flags that only the command line sets.
const (
	commandLineOnly = "command-line-only"
	confirmation    = "confirmation"
)

// MarkConfirmations declares flags that confirm a loss or a deletion, or that say what is lost. They must be
// visible in the command, so ApplySettings warns about such a variable or key instead of applying it.
func MarkConfirmations(cmd *cobra.Command, names ...string) {
	for _, name := range names {
		if err := cmd.Flags().SetAnnotation(name, confirmation, []string{"true"}); err != nil {
			panic("BUG: " + err.Error())
		}
	}
}

// KeepOnCommandLine keeps the environment and the configuration file from setting a flag, because its
// name means something else to another command. Each flag is given as "stream append --data".
func KeepOnCommandLine(root *cobra.Command, flags ...string) {
	for _, text := range flags {
		path, name, _ := strings.Cut(text, " --")
		cmd, _, err := root.Find(strings.Fields(path))
		if err == nil {
			err = cmd.Flags().SetAnnotation(name, commandLineOnly, []string{"true"})
		}
		if err != nil {
			panic("BUG: " + err.Error())
		}
	}
}

// isCommandLineOnly includes --version, since deployments often define a variable such as STELA_VERSION.
func isCommandLineOnly(flag *pflag.Flag) bool {
	return flag.Name == "config" || flag.Name == "help" || flag.Name == "version" || flag.Annotations[commandLineOnly] != nil
}

// splitValue splits the value of a repeatable flag at white space.
func splitValue(flag *pflag.Flag, text string) []string {
	if isRepeatable(flag) {
		return strings.Fields(text)
	}
	return []string{text}
}

func isRepeatable(flag *pflag.Flag) bool {
	_, ok := flag.Value.(pflag.SliceValue)
	return ok
}

// booleanWords are what YAML 1.1 allows besides true and false.
var booleanWords = map[string]string{"yes": "true", "on": "true", "no": "false", "off": "false"}

func setFlag(flags *pflag.FlagSet, flag *pflag.Flag, source string, values []string) error {
	if len(values) > 1 && !isRepeatable(flag) && !strings.HasPrefix(flag.Value.Type(), "stringTo") {
		return fmt.Errorf("%s has %d values; give one", source, len(values))
	}
	for _, value := range values {
		if word, ok := booleanWords[strings.ToLower(value)]; ok && flag.Value.Type() == "bool" {
			value = word
		}
		if err := flags.Set(flag.Name, value); err != nil {
			// pflag's error repeats the flag's name and value.
			if inner := errors.Unwrap(err); inner != nil {
				err = inner
			}
			return fmt.Errorf("%s: %q is invalid: %w", source, value, err)
		}
	}
	return nil
}

// flagNames returns the names of all flags of root and its subcommands.
func flagNames(root *cobra.Command) []string {
	var names []string
	add := func(flag *pflag.Flag) {
		if !isCommandLineOnly(flag) && !flag.Hidden && !slices.Contains(names, flag.Name) {
			names = append(names, flag.Name)
		}
	}
	var walk func(*cobra.Command)
	walk = func(cmd *cobra.Command) {
		cmd.PersistentFlags().VisitAll(add)
		cmd.LocalFlags().VisitAll(add)
		for _, child := range cmd.Commands() {
			walk(child)
		}
	}
	walk(root)
	return names
}

// A fileKey is an entry of the configuration file.
type fileKey struct {
	values []string
	line   int
	tilde  bool // the value is ~, which YAML reads as null
}

// readConfig reads the YAML file at path, if path is not "". known are the valid keys.
func readConfig(path, program string, known []string) (map[string]fileKey, error) {
	if path == "" {
		return nil, nil
	}
	next := fmt.Sprintf("write flags without dashes as keys, such as 'data: /var/lib/%s'", program)
	if info, err := os.Stat(path); err == nil && info.Size() > maxConfigBytes {
		return nil, WithHint(fmt.Errorf("config file %s has %d bytes, the limit is %d", path, info.Size(), maxConfigBytes), "%s", next)
	}
	text, err := charset.ReadFile(path)
	if errors.As(err, new(*fs.PathError)) {
		return nil, WithHint(fmt.Errorf("read config file: %w", err), "name a readable file with --config or leave it out")
	}
	if err != nil {
		return nil, fmt.Errorf("config file %w", err)
	}
	// All documents count: a file that is joined from parts often has --- between them.
	keys := map[string]fileKey{}
	for decoder := yaml.NewDecoder(bytes.NewReader(text)); ; {
		var document yaml.Node
		if err := decoder.Decode(&document); errors.Is(err, io.EOF) {
			return keys, nil
		} else if err != nil && strings.Contains(err.Error(), "unknown anchor") { // The error quotes the value, which may be a password.
			return nil, WithHint(fmt.Errorf("config file %s: a value begins with * and names no anchor", path), "put it in quotes")
		} else if err != nil {
			return nil, WithHint(fmt.Errorf("config file %s: %w", path, err), "%s", next)
		}
		if len(document.Content) == 0 || isNull(document.Content[0]) {
			continue
		}
		top := document.Content[0]
		if top.Kind != yaml.MappingNode {
			return nil, WithHint(fmt.Errorf("config file %s line %d: not a list of 'key: value' lines", path, top.Line), "%s", next)
		}
		if err := addKeys(keys, top, path, known); err != nil {
			return nil, err
		}
	}
}

// addKeys adds the entries of one document of the file at path.
func addKeys(keys map[string]fileKey, top *yaml.Node, path string, known []string) error {
	for i := 0; i+1 < len(top.Content); i += 2 {
		name, node := top.Content[i], top.Content[i+1]
		where := fmt.Sprintf("config file %s line %d", path, name.Line)
		if !slices.Contains(known, name.Value) {
			return WithHint(fmt.Errorf("%s: unknown key %q", where, name.Value), "did you mean %q?", Nearest(name.Value, known))
		}
		if _, twice := keys[name.Value]; twice {
			return WithHint(fmt.Errorf("%s: duplicate key %q", where, name.Value), "keep one of the two")
		}
		values, err := flagValues(node)
		if err != nil {
			return fmt.Errorf("%s: key %s: %w", where, name.Value, err)
		}
		keys[name.Value] = fileKey{values: values, line: name.Line, tilde: isNull(node) && node.Value == "~"}
	}
	return nil
}

func isNull(node *yaml.Node) bool { return node.Kind == yaml.ScalarNode && node.Tag == "!!null" }

// flagValues converts a YAML value to flag values: a scalar to one, a list to one per item, and a mapping to one "k=v"
// per entry.
func flagValues(node *yaml.Node) ([]string, error) {
	if node.Kind == yaml.AliasNode {
		node = node.Alias
	}
	switch node.Kind {
	case yaml.ScalarNode:
		if isNull(node) {
			return nil, nil
		}
		return []string{node.Value}, nil
	case yaml.SequenceNode:
		var values []string
		for _, item := range node.Content {
			if item.Kind != yaml.ScalarNode {
				return nil, errors.New("a list may have only plain values")
			}
			values = append(values, item.Value)
		}
		return values, nil
	case yaml.MappingNode:
		return pairValues(node)
	case yaml.DocumentNode, yaml.AliasNode: // a document or an alias of an alias
	}
	return nil, errors.New("not a valid flag value")
}

// pairValues converts a mapping to one "k=v" per entry.
func pairValues(mapping *yaml.Node) ([]string, error) {
	var names, pairs []string
	for i := 0; i+1 < len(mapping.Content); i += 2 {
		name, value := mapping.Content[i].Value, mapping.Content[i+1]
		switch {
		case value.Kind != yaml.ScalarNode:
			return nil, errors.New("a mapping may have only plain values")
		case isNull(value) && value.Value != "":
			return nil, fmt.Errorf(`%s is %s, which means no value in YAML; remove it, or write "" for an empty value`, name, value.Value)
		case slices.Contains(names, name):
			return nil, fmt.Errorf("%s is set twice; keep one of the two", name)
		}
		names, pairs = append(names, name), append(pairs, name+"="+value.Value)
	}
	return pairs, nil
}

// Nearest returns the candidate with the smallest edit distance to word.
func Nearest(word string, candidates []string) string {
	best, distance := "", len(word)+64
	for _, candidate := range candidates {
		if d := editDistance(word, candidate); d < distance {
			best, distance = candidate, d
		}
	}
	return best
}

// editDistance returns the number of insertions, deletions, substitutions and swaps of adjacent characters that turn a
// into b.
func editDistance(a, b string) int {
	before, previous, row := make([]int, len(b)+1), make([]int, len(b)+1), make([]int, len(b)+1)
	for j := range previous {
		previous[j] = j
	}
	for i := 1; i <= len(a); i++ {
		row[0] = i
		for j := 1; j <= len(b); j++ {
			cost := 1
			if a[i-1] == b[j-1] {
				cost = 0
			}
			row[j] = min(row[j-1]+1, previous[j]+1, previous[j-1]+cost)
			if i > 1 && j > 1 && a[i-1] == b[j-2] && a[i-2] == b[j-1] {
				row[j] = min(row[j], before[j-2]+1)
			}
		}
		before, previous, row = previous, row, before
	}
	return previous[len(b)]
}
