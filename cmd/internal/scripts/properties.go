package scripts

import (
	"encoding/json"
	"errors"
	"maps"
	"regexp"
	"strings"

	javaprops "github.com/magiconair/properties"

	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/internal/charset"
)

// properties are the settings in a file as Java reads it, or of options with name=value.
type properties map[string]string

// readText reads a file that an option names.
func readText(file string) (string, error) {
	text, err := charset.ReadFile(file)
	return string(text), command.Usage(err)
}

// readProperties reads a file, and adds settings that take precedence.
func readProperties(file string, pairs []string) (properties, error) {
	p := properties{}
	if file != "" {
		text, err := charset.ReadFile(file)
		if err != nil {
			return nil, command.Usage(err)
		}
		if _, err := p.parse(string(text)); err != nil {
			return nil, command.Usagef("%s: %w", file, err)
		}
	}
	for _, pair := range pairs {
		name, value, _ := strings.Cut(pair, "=")
		p[name] = value
	}
	return p, nil
}

// parse adds the settings of a file of Java or kcat, and returns their line numbers.
func (p properties) parse(text string) (map[string]int, error) {
	if settings, numbers, ok := parseKcat(text); ok {
		maps.Copy(p, settings)
		return numbers, nil
	}
	return p.parseJava(text)
}

var (
	librdkafkaOnly = regexp.MustCompile(`^(metadata\.broker\.list|sasl\.(mechanisms|username|password)|ssl\.(ca|certificate|key)\.(location|pem)|enable\.ssl\..*)$`)
	javaOnly       = regexp.MustCompile(`^(sasl\.jaas\.config|ssl\.truststore\..*|ssl\.keystore\.(type|key|certificate\.chain))$`)
	kcatLine       = regexp.MustCompile(`^([\w.]+)=(.*)$`)
	kcatEscape     = regexp.MustCompile(`\\+([:=])`)
)

// parseKcat reads a file as kcat does, for which a backslash is special only before a colon or an
// equals sign. A file is kcat's if it has kcat's syntax, a setting that only librdkafka has, and none that only Java has.
func parseKcat(text string) (p properties, numbers map[string]int, ok bool) {
	p, numbers = properties{}, map[string]int{}
	for i, line := range strings.Split(text, "\n") {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		found := kcatLine.FindStringSubmatch(kcatEscape.ReplaceAllString(line, "$1"))
		if found == nil || javaOnly.MatchString(found[1]) {
			return nil, nil, false
		}
		p[found[1]], numbers[found[1]] = found[2], i+1
		ok = ok || librdkafkaOnly.MatchString(found[1])
	}
	return p, numbers, ok
}

// javaEntry matches a comment, or a setting with the lines that backslashes join to it.
var javaEntry = regexp.MustCompile(`(?s)[#!][^\n]*|(?:\\.|[^\\\s])(?:\\.|[^\\\n])*`)

// javaEscape matches a joined line, the two halves of a character such as an emoji, or any other escape.
var javaEscape = regexp.MustCompile(`\\\n[ \t\f]*|(?i)\\ud[89ab]..\\ud[c-f]..|\\.`)

// parseJava is parse for Java's syntax. The library gets one setting at a time, because it does not tell their lines.
func (p properties) parseJava(text string) (map[string]int, error) {
	numbers, loader := map[string]int{}, javaprops.Loader{Encoding: javaprops.UTF8, DisableExpansion: true}
	for _, at := range javaEntry.FindAllStringIndex(text, -1) {
		number, entry := strings.Count(text[:at[0]], "\n")+1, javaEscape.ReplaceAllStringFunc(text[at[0]:at[1]], resolveEscape)
		if strings.IndexAny(entry, "=:") == 0 { // Java accepts a setting without a name, such as a row of equals signs.
			continue
		}
		loaded, err := loader.LoadBytes([]byte(entry))
		if err != nil { // The library's errors may quote a password.
			return nil, command.Usagef(`line %d: \u needs four digits; write a backslash as \\`, number)
		}
		for name, value := range loaded.Map() {
			p[name], numbers[name] = value, number
		}
	}
	return numbers, nil
}

// resolveEscape replaces the escapes that the library misreads: a line break outside a value, and a surrogate pair.
func resolveEscape(escape string) string {
	switch {
	case escape[1] == '\n':
		return ""
	case len(escape) == len(`\ud83d\ude00`):
		_ = json.Unmarshal([]byte(`"`+escape+`"`), &escape) // The library rejects an escape that stays.
	}
	return escape
}

// unescape resolves Java's escapes in a text. The dot keeps spaces at its start.
func unescape(text string) (string, error) {
	if backslashes := len(text) - len(strings.TrimRight(text, `\`)); backslashes%2 == 1 {
		return "", errors.New("incomplete escape") // The parser would take it for a continued line, and drop it.
	}
	p := properties{}
	_, err := p.parseJava("text=." + strings.NewReplacer("\n", `\n`, "\r", `\r`).Replace(text))
	return strings.TrimPrefix(p["text"], "."), err
}
