package evolution

import (
	"cmp"
	"fmt"
	"maps"
	"math/big"
	"regexp"
	"regexp/syntax"
	"slices"
)

var measures = [kindCount]string{"number of properties", "number of items", "length", "number", "number"}

// allowsScalar checks the keywords that have no subschemas.
func (j *jsonCheck) allowsScalar(reader *node, t term) bool {
	k := t.kind()
	has := func(test func(atom *node) bool) bool { return slices.ContainsFunc(t.atoms, test) }
	switch {
	case reader.enumKeys == nil || k == nullKind:
	case t.literal == nil:
		return j.fail("the reader allows only listed values, and the writer allows others")
	case !reader.enumKeys[t.literal.key]:
		return j.fail("the reader lacks the writer's value %q", t.literal.text)
	}
	if written := t.interval(); !reader.ranges[k].contains(written) {
		return j.fail("the reader's %s must be %v, and the writer's is %v", measures[k], reader.ranges[k], written)
	}
	divides := func(number *big.Rat) bool {
		return number != nil && j.spend(4+number.Num().BitLen()/16+number.Denom().BitLen()/16) && new(big.Rat).Quo(number, reader.multiple).IsInt()
	}
	switch {
	case (k == integerKind || k == fractionKind) && reader.multiple != nil:
		return k == integerKind && divides(big.NewRat(1, 1)) || has(func(atom *node) bool { return divides(atom.multiple) }) ||
			j.fail("the reader needs a multiple of %s, and the writer does not", decimal(reader.multiple))
	case k != stringKind:
	case reader.format != "" && !has(func(atom *node) bool { return atom.format == reader.format }) &&
		(t.literal == nil || reader.validate == nil || !j.spend(20+len(t.literal.text)) || reader.validate(t.literal.text) != nil):
		return j.fail("the reader needs the format %s, and the writer does not", reader.format)
	case reader.pattern != "" && !has(func(atom *node) bool { return j.spend(len(atom.pattern)/1024) && atom.pattern == reader.pattern }):
		return t.literal != nil && j.match(reader.pattern, t.literal.text) == matched ||
			j.fail("the check cannot tell whether the writer's strings match the reader's pattern %s", reader.pattern)
	}
	return true
}

type outcome int

const (
	undecided outcome = iota
	matched
	unmatched
)

// maxPatternSize bounds the length of a pattern that is compiled, also after its repetitions are spelled out.
const maxPatternSize = 5000

func (j *jsonCheck) match(pattern, text string) outcome {
	if len(pattern) > maxPatternSize {
		j.spend(1)
		return undecided
	}
	compiled, ok := j.patterns[pattern]
	if !ok && j.spend(100*len(pattern)) { // A few bytes may stand for a large class of characters.
		if tree, err := syntax.Parse(pattern, syntax.Perl); err == nil {
			if compiled.size = patternSize(tree); compiled.size <= maxPatternSize && j.spend(compiled.size) {
				compiled.expression, _ = regexp.Compile(pattern)
			}
		}
		j.patterns[pattern] = compiled
	}
	switch {
	case !j.spend(1) || compiled.expression == nil || !j.spend(compiled.size*len(text)/32):
		return undecided
	case compiled.expression.MatchString(text):
		return matched
	}
	return unmatched
}

func patternSize(tree *syntax.Regexp) int {
	size := 1 + len(tree.Rune)
	for _, part := range tree.Sub {
		size += patternSize(part)
	}
	return size * max(1, tree.Min, tree.Max)
}

func (j *jsonCheck) allowsArray(reader *node, t term) bool {
	item := func(n *node, i int) *node {
		if i < len(n.prefix) {
			return n.prefix[i]
		}
		return n.rest
	}
	hasAtMost := func(items int) bool { return sizes(nil, &items).contains(t.interval()) }
	ok := !reader.isUnique || hasAtMost(1) || slices.ContainsFunc(t.atoms, func(atom *node) bool { return atom.isUnique }) ||
		j.fail("the reader needs unique items, and the writer does not")
	last := len(reader.prefix) // This index stands for all later ones too.
	for _, atom := range t.atoms {
		last = max(last, len(atom.prefix))
	}
	for i := 0; i <= last && !hasAtMost(i); i++ {
		part, writers := "[]", make([]*node, len(t.atoms))
		if i < last {
			part = fmt.Sprintf("[%d]", i)
		}
		for a, atom := range t.atoms {
			writers[a] = item(atom, i)
		}
		if ok = j.descend(part, item(reader, i), writers...) && ok; !j.goesOn(ok) || !j.spend(len(t.atoms)) {
			return false
		}
	}
	return ok
}

// property returns the schemas that an object applies to a property. If a pattern cannot be matched, it
// also returns those that may apply.
func (j *jsonCheck) property(object *node, name string) (certain, possible []*node) {
	j.spend(1 + len(name)/256)
	declared, isDeclared := object.properties[name]
	if isDeclared {
		certain = append(certain, declared)
	}
	if len(object.patterns) > 0 {
		for _, pattern := range j.sortedKeys(object.patterns) {
			if result := j.match(pattern, name); result == matched {
				certain = append(certain, object.patterns[pattern])
			} else if result == undecided {
				possible = append(possible, object.patterns[pattern])
			}
		}
	}
	switch {
	case len(certain) > 0:
		return certain, possible
	case len(possible) > 0:
		return nil, append(possible, object.additional)
	}
	return []*node{object.additional}, nil
}

func (j *jsonCheck) sortedKeys(members map[string]*node) []string {
	if len(members) == 0 || !j.spend(len(members)) {
		return nil // After the check has given up, it rejects the change whatever else it finds.
	}
	return slices.Sorted(maps.Keys(members))
}

// written returns the schemas that a term applies to a property.
func (j *jsonCheck) written(t term, name string) (writers []*node) {
	for _, atom := range t.atoms {
		certain, _ := j.property(atom, name)
		writers = append(writers, certain...)
	}
	return slices.DeleteFunc(writers, func(n *node) bool { return n == nil })
}

func (j *jsonCheck) allowsObject(reader *node, t term) bool {
	ok := j.allowsRequired(reader, t)
	if !j.goesOn(ok) {
		return false
	}
	names := j.sortedKeys(reader.properties)
	if reader.additional != nil || len(reader.patterns) > 0 {
		for _, atom := range t.atoms {
			names = append(names, j.sortedKeys(atom.properties)...)
		}
		slices.Sort(names)
	}
	for _, name := range slices.Compact(names) {
		ok = j.goesOn(ok) && j.allowsProperty(reader, t, name) && ok
	}
	for _, pattern := range j.sortedKeys(reader.patterns) {
		ok = j.goesOn(ok) && j.descend(fmt.Sprintf("./%.100s/", pattern), reader.patterns[pattern], j.undeclared(t, nil, pattern)...) && ok
	}
	if reader.additional != nil && j.goesOn(ok) {
		if writers := j.undeclared(t, reader, ""); reader.additional != nothing {
			ok = j.descend(".*", reader.additional, writers...) && ok
		} else if !j.quietly(func() bool { return j.descend("", nothing, writers...) }) {
			ok = j.fail("the reader's object is closed, and the writer allows additional properties")
		}
	}
	if reader.names != nil && j.goesOn(ok) {
		writers := []*node{anyString}
		for _, atom := range t.atoms {
			writers = append(writers, atom.names)
		}
		ok = j.descend(".(names)", reader.names, writers...) && ok
	}
	for _, name := range j.sortedKeys(reader.dependents) {
		ok = j.goesOn(ok) && j.allowsDependent(reader.dependents[name], t, name) && ok
	}
	return ok
}

var anyString = &node{barred: allKinds &^ (1 << stringKind)}

func (j *jsonCheck) allowsRequired(reader *node, t term) bool {
	ok := true
	for _, name := range reader.required {
		if !j.goesOn(ok) || !j.spend(len(t.atoms)*(1+len(name)/256)) {
			return false
		}
		if slices.ContainsFunc(t.atoms, func(atom *node) bool { _, found := slices.BinarySearch(atom.required, name); return found }) {
			continue
		}
		j.enter(propertyPart(name))
		ok = j.fail("the reader requires this property, and the writer may leave it out; make it optional, because validators do not fill in defaults")
		j.leave()
	}
	return ok
}

func propertyPart(name string) string { return "." + name[:min(len(name), maxNameBytes)] }

func (j *jsonCheck) allowsProperty(reader *node, t term, name string) bool {
	certain, possible := j.property(reader, name)
	writers := j.written(t, name)
	for _, schema := range append(certain, possible...) {
		if j.quietly(func() bool { return j.descend("", schema, writers...) }) {
			continue
		}
		if j.isQuiet {
			return false
		}
		j.enter(propertyPart(name))
		switch {
		case schema == nothing:
			j.fail("the writer may have this property, and the reader's object is closed to it")
		case len(writers) == 0:
			j.fail(`the writer allows any value for this property, and the reader does not; a property can only be added if the writer has "additionalProperties": false`)
		default:
			j.descend("", schema, writers...)
		}
		j.leave()
		return false
	}
	return true
}

// A union is the key of a node that undeclared has built. Claims about the node would not recur otherwise.
type union struct {
	writer, reader *node
}

// undeclared returns the schemas that a term applies to properties which it does not name. These match the
// pattern or, if there is a reader, none of the reader's patterns.
func (j *jsonCheck) undeclared(t term, reader *node, pattern string) (writers []*node) {
	for _, atom := range t.atoms {
		j.spend(1 + len(pattern)/256)
		if same, ok := atom.patterns[pattern]; ok && reader == nil {
			writers = append(writers, same)
			continue
		}
		if len(atom.patterns) == 0 || atom.additional == nil {
			writers = append(writers, atom.additional)
			continue
		}
		key := union{atom, reader}
		if j.unions[key] == nil {
			j.unions[key] = &node{anyOf: []*node{atom.additional}}
			for _, other := range j.sortedKeys(atom.patterns) {
				if _, isShared := cmp.Or(reader, nothing).patterns[other]; !isShared {
					j.unions[key].anyOf = append(j.unions[key].anyOf, cmp.Or(atom.patterns[other], &node{}))
				}
			}
		}
		writers = append(writers, j.unions[key])
	}
	return writers
}

// allowsDependent checks a schema that applies only to the objects that have a property.
func (j *jsonCheck) allowsDependent(dependent *node, t term, name string) bool {
	having := j.narrow(t, &node{required: []string{name}})
	for _, atom := range t.atoms {
		having = j.narrow(having, atom.dependents[name])
	}
	if dependent == nil || j.quietly(func() bool { return j.covers(dependent, having) }) {
		return true
	}
	j.enter(propertyPart(name))
	defer j.leave()
	return j.fail("the reader has a dependency for this property that the writer may not meet")
}
