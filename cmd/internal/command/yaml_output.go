package command

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/stela-db/stela/internal/commandline"
)

// printYAML writes value as YAML with the field names and the field order of its JSON.
func printYAML(w io.Writer, value any) error {
	text, err := json.Marshal(value)
	if err != nil {
		return fmt.Errorf("encode output: %w", err)
	}
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	document, err := nextYAMLNode(decoder)
	if err != nil {
		return fmt.Errorf("encode output: %w", err)
	}
	var out bytes.Buffer
	encoder := yaml.NewEncoder(&out)
	encoder.SetIndent(2)
	if err := encoder.Encode(document); err != nil {
		return fmt.Errorf("encode output: %w", err)
	}
	if err := encoder.Close(); err != nil {
		return fmt.Errorf("encode output: %w", err)
	}
	// Unsafe characters occur only between double quotes, where YAML has the escapes of JSON.
	_, err = commandline.JSONWriter(w).Write(out.Bytes())
	return err
}

// specialInYAML11 matches strings that parsers of YAML 1.1 read as booleans, base 60 numbers or
// special keys unless they are quoted.
var specialInYAML11 = regexp.MustCompile(`^(?i:y|n|yes|no|on|off|<<|=|[-+]?\d[\d_]*(:[0-5]?\d)+(\.[\d_]*)?)$`)

// nextYAMLNode converts the next JSON value. The YAML parser cannot do that, because it rejects some
// valid JSON, such as surrogate pairs and long keys.
func nextYAMLNode(decoder *json.Decoder) (*yaml.Node, error) {
	token, err := decoder.Token()
	if err != nil {
		return nil, err
	}
	node := &yaml.Node{Kind: yaml.ScalarNode}
	switch token := token.(type) {
	case json.Delim:
		if node.Kind = yaml.SequenceNode; token == '{' {
			node.Kind = yaml.MappingNode
		}
		for decoder.More() {
			child, err := nextYAMLNode(decoder)
			if err != nil {
				return nil, err
			}
			node.Content = append(node.Content, child)
		}
		_, err = decoder.Token() // the closing bracket
	case string:
		node.Tag, node.Value = "!!str", token
		// Plain lines of text stay a block, unless they start with white space.
		lines := strings.ReplaceAll(token, "\n", "")
		if strings.ContainsFunc(lines, commandline.IsUnsafe) || lines != token && token != strings.TrimLeft(token, " \n") || specialInYAML11.MatchString(token) {
			node.Style = yaml.DoubleQuotedStyle
		}
	case nil:
		node.Value = "null"
	default:
		node.Value = fmt.Sprint(token)
	}
	return node, err
}
