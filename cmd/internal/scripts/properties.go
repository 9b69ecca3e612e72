package scripts

import (
	"fmt"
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
		text, err := charset.ReadLatin1File(file)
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

// parse adds the settings of a file, and returns their line numbers. A line that ends in a backslash goes on in the next one.
func (p properties) parse(text string) (map[string]int, error) {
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
			if i+4 >= len(text) {
				return "", command.Usagef(`%q is no character; \u needs four digits`, text[i-1:])
			}
			code, err := strconv.ParseUint(text[i+1:i+5], 16, 16)
			if err != nil {
				return "", command.Usagef(`%q is no character; \u needs four digits`, text[i-1:i+5])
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
