package scripts

import (
	"fmt"
	"maps"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf16"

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

// parseJava is parse for Java's syntax. A line that ends in a backslash goes on in the next one.
func (p properties) parseJava(text string) (map[string]int, error) {
	lines, numbers := strings.Split(text, "\n"), map[string]int{}
	for i := 0; i < len(lines); i++ {
		line := strings.TrimLeft(lines[i], " \t\f")
		if line == "" || line[0] == '#' || line[0] == '!' {
			continue
		}
		number := i + 1
		for continues(line) {
			line = line[:len(line)-1]
			if i++; i == len(lines) {
				break
			}
			line += strings.TrimLeft(lines[i], " \t\f")
		}
		name, value := splitProperty(line)
		name, err := unescape(name)
		if err == nil {
			p[name], err = unescape(value)
		}
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", number, err)
		}
		numbers[name] = number
	}
	return numbers, nil
}

// continues reports whether a line ends in a backslash that is not escaped.
func continues(line string) bool {
	return (len(line)-len(strings.TrimRight(line, `\`)))%2 == 1
}

// splitProperty splits a line at the first =, : or space that is not escaped.
func splitProperty(line string) (name, value string) {
	end := 0
	for end < len(line) && !strings.ContainsRune("=: \t\f", rune(line[end])) {
		if line[end] == '\\' {
			end++
		}
		end++
	}
	end = min(end, len(line))
	value = strings.TrimLeft(line[end:], " \t\f")
	if value != "" && (value[0] == '=' || value[0] == ':') {
		value = strings.TrimLeft(value[1:], " \t\f")
	}
	return line[:end], value
}

func unescape(text string) (string, error) {
	var out strings.Builder
	for i := 0; i < len(text); i++ {
		if text[i] != '\\' || i+1 == len(text) {
			out.WriteByte(text[i])
			continue
		}
		i++
		switch c := text[i]; c {
		case 't':
			out.WriteByte('\t')
		case 'n':
			out.WriteByte('\n')
		case 'r':
			out.WriteByte('\r')
		case 'f':
			out.WriteByte('\f')
		case 'u':
			code, err := strconv.ParseUint(text[i+1:min(i+5, len(text))], 16, 16)
			if err != nil || i+4 >= len(text) { // The text may be a password, so the error does not quote it.
				return "", command.Usagef(`\u needs four digits; write a backslash as \\`)
			}
			i += 4
			r := rune(code)
			if rest := text[i+1:]; utf16.IsSurrogate(r) && len(rest) >= 6 && strings.HasPrefix(rest, `\u`) { // Java writes an emoji as a pair.
				low, _ := strconv.ParseUint(rest[2:6], 16, 16)
				r, i = utf16.DecodeRune(r, rune(low)), i+6
			}
			out.WriteRune(r)
		default:
			out.WriteByte(c)
		}
	}
	return out.String(), nil
}
