package evolution

import (
	"errors"

	"github.com/twmb/avro"
)

// checkDefaults returns an error if a field in one of some records has a default that is not a value of its type.
func checkDefaults(root *avro.SchemaNode, records map[string]bool) error {
	a, seen := avroCheck{check: &check{}, asParser: true}, map[string]bool{}
	for pending := []*avro.SchemaNode{root}; len(pending) > 0; pending = pending[1:] {
		node := pending[0]
		if node == nil || seen[node.Name] {
			continue
		}
		seen[node.Name], pending = node.Name != "", append(pending, node.Items, node.Values)
		for i := range node.Branches {
			pending = append(pending, &node.Branches[i])
		}
		for i := range node.Fields {
			field := &node.Fields[i]
			pending = append(pending, &field.Type)
			if a.enter(node.Name + "." + field.Name); records[node.Name] && field.HasDefault && !a.defaultFits(field) {
				a.reject("the default is not a value of the field's type; correct it, or remove it")
			}
			a.leave()
		}
	}
	if reasons := a.result(); len(reasons) > 0 {
		return errors.New(reasons[0])
	}
	return nil
}
