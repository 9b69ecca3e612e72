package command

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

var (
	documentMarker = regexp.MustCompile(`(?m)^(---|\.\.\.) *(#.*)?\n`)
	commentLine    = regexp.MustCompile(`(?m)^ *(#.*\S)`)
	firstIndent    = regexp.MustCompile(`(?m)^( +)[^ #\n]`)
)

// edited returns the file's text with the changes to c. The user's documents, order and comments stay.
func (c *Contexts) edited() ([]byte, error) {
	var old, result Contexts
	if err := old.decode(c.text); err != nil {
		return nil, err
	}
	text := string(c.text)
	if text != "" && !strings.HasSuffix(text, "\n") {
		text += "\n"
	}
	documents, markers := documentMarker.Split(text, -1), append(documentMarker.FindAllString(text, -1), "")
	first := max(0, slices.IndexFunc(documents, func(d string) bool { return strings.TrimSpace(commentLine.ReplaceAllString(d, "")) != "" }))
	var edited []byte
	var failed error
	for i, document := range documents {
		document, err := c.editDocument(document, &old, i == first)
		edited, failed = append(edited, document+markers[i]...), cmp.Or(failed, err)
	}
	// With anchors and merges, a change of one context can change another one.
	if failed != nil || result.decode(edited) != nil || !sameYAML(&result, c) {
		return nil, WithHint(fmt.Errorf("the change would affect other parts of %s, such as YAML aliases", c.Path), "edit the file by hand")
	}
	return edited, nil
}

// editDocument applies the changes from old to c that concern one document.
func (c *Contexts) editDocument(text string, old *Contexts, takesNew bool) (string, error) {
	before, after := Contexts{}, Contexts{Saved: maps.Clone(c.Saved)}
	if err := before.decode([]byte(text)); err != nil {
		return "", err
	}
	if before.Current != "" || takesNew && old.Current == "" {
		after.Current = c.Current
	}
	maps.DeleteFunc(after.Saved, func(name string, _ Context) bool {
		_, isHere := before.Saved[name]
		_, isOld := old.Saved[name]
		return !isHere && (isOld || !takesNew)
	})
	var document, from, to yaml.Node
	if err := cmp.Or(yaml.Unmarshal([]byte(text), &document), from.Encode(before), to.Encode(after)); err != nil || sameYAML(before, after) {
		return text, err
	}
	if len(document.Content) == 0 {
		added, err := yaml.Marshal(after)
		return text + string(added), err
	}
	patch(document.Content[0], &from, &to)
	var out strings.Builder
	encoder := yaml.NewEncoder(&out)
	if indent := firstIndent.FindStringSubmatch(text); indent != nil {
		encoder.SetIndent(len(indent[1]))
	}
	err := cmp.Or(encoder.Encode(&document), encoder.Close())
	for _, comment := range commentLine.FindAllStringSubmatch(text, -1) {
		if !strings.Contains(out.String(), comment[1]) { // It stood next to a removed key, but may be about something else.
			fmt.Fprintln(&out, comment[1])
		}
	}
	return strings.ReplaceAll(out.String(), "!!merge <<:", "<<:"), err
}

// patch changes only those parts of a node in which two values differ. from is nil for a new value.
func patch(node, from, to *yaml.Node) {
	if from == nil || node.Kind != yaml.MappingNode || len(node.Content) == 0 {
		node.Kind, node.Style, node.Tag, node.Value, node.Content = to.Kind, to.Style, to.Tag, to.Value, to.Content
		return
	}
	for pair := range slices.Chunk(from.Content, 2) {
		if i := slices.Index(node.Content, valueOf(node, pair[0])); i > 0 && valueOf(to, pair[0]) == nil {
			node.Content = slices.Delete(node.Content, i-1, i+1)
		}
	}
	for pair := range slices.Chunk(to.Content, 2) {
		switch written, old := valueOf(node, pair[0]), valueOf(from, pair[0]); {
		case old != nil && sameYAML(old, pair[1]):
		case written == nil:
			node.Content = append(node.Content, pair...)
		default:
			patch(written, old, pair[1])
		}
	}
}

func valueOf(mapping, key *yaml.Node) *yaml.Node {
	for pair := range slices.Chunk(mapping.Content, 2) {
		if pair[0].Value == key.Value {
			return pair[1]
		}
	}
	return nil
}

func sameYAML(a, b any) bool {
	first, errA := yaml.Marshal(a)
	second, errB := yaml.Marshal(b)
	return errA == nil && errB == nil && bytes.Equal(first, second)
}
