package evolution

import (
	"encoding/binary"
	"math/bits"
	"regexp"
	"slices"
)

// A jsonCheck tries to prove that the reader allows every value that the writer allows. Its methods return true
// only with a proof. They may therefore ignore any keyword of the writer, but none of the reader.
type jsonCheck struct {
	*check
	isQuiet bool // while it tries one of several proofs; then the first failure ends the attempt, without a reason

	// A claim counts as true while it is being proved, since it can recur only for a part of the value. The trail
	// has the true claims in order, so that those which may rest on a failed one can be withdrawn.
	claims map[claim]bool
	trail  []claim

	numbers  map[*node]uint32 // for claims
	unions   map[union]*node
	patterns map[string]compiledPattern
}

// A claim says that a reader equals a writer, or else that it allows what a list of writers allow together.
type claim struct {
	reader, equal *node
	writers       string
}

type compiledPattern struct {
	expression *regexp.Regexp // nil if Go cannot match the pattern
	size       int
}

func (m jsonModel) checkReads(c *check, writer model) {
	w, ok := writer.(jsonModel)
	if !ok || w.digest == m.digest {
		return
	}
	j := jsonCheck{
		check: c, claims: map[claim]bool{}, numbers: map[*node]uint32{}, unions: map[union]*node{}, patterns: map[string]compiledPattern{},
	}
	if !j.descend("", m.root, w.root) && len(c.reasons) == 0 {
		c.reject("the check cannot tell whether the reader allows all values of the writer")
	}
}

// A term is a set of values: those that all of its atoms allow. Copies of a term share nothing that changes.
type term struct {
	kinds    kinds
	atoms    []*node  // with the members of their allOf
	choices  []choice // the atoms' alternatives, until the term is split at them
	excluded []*node  // these reject each of the values
	literal  *node
}

type choice struct {
	branches    []*node
	isExclusive bool
}

func (t term) kind() kind { return kind(bits.TrailingZeros(uint(t.kinds))) }

func (t term) interval() (i interval) {
	for _, atom := range t.atoms {
		i = i.within(atom.ranges[t.kind()])
	}
	return i
}

// narrow returns the values of a term that the nodes allow.
func (j *jsonCheck) narrow(t term, nodes ...*node) term {
	for _, n := range nodes {
		if n == nil || !j.spend(1+len(t.atoms)/4) || slices.Contains(t.atoms, n) {
			continue
		}
		t.kinds, t.atoms = t.kinds&^n.barred, append(slices.Clip(t.atoms), n)
		for _, c := range []choice{{n.enum, false}, {n.oneOf, true}, {n.anyOf, false}} {
			if len(c.branches) > 0 {
				t.choices = append(slices.Clip(t.choices), c)
			}
		}
		if n.not != nil && j.spend(len(t.excluded)/16) {
			t.excluded = append(slices.Clip(t.excluded), n.not)
		}
		if n.isLiteral {
			if t.literal != nil && t.literal.key != n.key {
				t.kinds = 0
			}
			t.literal = n
		}
		t = j.narrow(t, n.allOf...)
	}
	return t
}

func (j *jsonCheck) fail(format string, arguments ...any) bool {
	if !j.isQuiet {
		j.reject(format, arguments...)
	}
	return false
}

func (j *jsonCheck) quietly(proof func() bool) bool {
	defer func(was bool) { j.isQuiet = was }(j.isQuiet)
	j.isQuiet = true
	return proof()
}

// assume proves a claim once. A failed proof is repeated only to report its reasons.
func (j *jsonCheck) assume(c claim, part string, proof func() bool) bool {
	if holds, isKnown := j.claims[c]; holds || isKnown && j.isQuiet {
		return holds
	}
	start := len(j.trail)
	j.claims[c], j.trail = true, append(j.trail, c)
	j.enter(part)
	defer j.leave()
	if j.spend(2) && proof() {
		return true
	}
	for _, later := range j.trail[start:] {
		delete(j.claims, later)
	}
	j.claims[c], j.trail = false, j.trail[:start]
	return false
}

// equal compares two nodes without their annotations.
func (j *jsonCheck) equal(a, b *node) bool {
	if a == b || a == nil || b == nil || a.label != b.label || a.label == [32]byte{} {
		return a == b
	}
	return j.quietly(func() bool {
		return j.assume(claim{reader: a, equal: b}, "", func() bool {
			return j.spend(len(a.children)/4) && slices.EqualFunc(a.children, b.children, j.equal)
		})
	})
}

// descend proves that a reader allows a part of a value, such as a property, for which all the writers apply.
func (j *jsonCheck) descend(part string, reader *node, writers ...*node) bool {
	if reader == nil || !j.spend(1+len(writers)/4) {
		return reader == nil
	}
	var list []byte
	for _, writer := range writers {
		if writer == nil {
			continue
		}
		if j.numbers[writer] == 0 {
			j.numbers[writer] = uint32(len(j.numbers) + 1)
		}
		list = binary.BigEndian.AppendUint32(list, j.numbers[writer])
	}
	return j.assume(claim{reader: reader, writers: string(list)}, part, func() bool {
		return j.covers(reader, j.narrow(term{kinds: allKinds}, writers...))
	})
}

// covers proves that a reader allows all values of a term. It splits the term only as far as necessary.
func (j *jsonCheck) covers(reader *node, whole term) bool {
	j.enter("")
	defer j.leave()
	for k := range kindCount {
		t := whole
		if t.kinds &= 1 << k; t.kinds == 0 || j.quietly(func() bool { return j.allows(reader, t) }) {
			continue
		}
		if len(t.choices) > 0 {
			if !j.split(reader, t) {
				return false
			}
		} else if !j.isEmpty(t) && (j.isQuiet || !j.allows(reader, t)) {
			return false
		}
	}
	return true
}

// split proves that a reader allows the values of each branch of the term's first choice.
func (j *jsonCheck) split(reader *node, t term) bool {
	first := t.choices[0]
	t.choices = t.choices[1:]
	if t.literal != nil && first.branches[0].isLiteral { // isEmpty looks the literal up instead.
		return j.covers(reader, t)
	}
	for i, branch := range first.branches {
		part := j.narrow(t, branch)
		if first.isExclusive && part.kinds != 0 && j.spend(len(first.branches)/16) {
			part.excluded = slices.Concat(part.excluded, first.branches[:i], first.branches[i+1:])
		}
		if !j.spend(1) || !j.covers(reader, part) {
			return false
		}
	}
	return true
}

// isEmpty proves that a term of one kind has no values.
func (j *jsonCheck) isEmpty(t term) bool {
	defer func(was bool) { j.isQuiet = was }(j.isQuiet)
	j.isQuiet = true
	if !j.spend(len(t.atoms)) {
		return false
	}
	for _, atom := range t.atoms {
		if t.literal != nil && atom.enumKeys != nil && !atom.enumKeys[t.literal.key] {
			return true
		}
		if t.kind() == objectKind && slices.ContainsFunc(atom.required, func(name string) bool { return j.descend("", nothing, j.written(t, name)...) }) {
			return true
		}
	}
	excluded := t.excluded
	t.excluded = nil
	return t.interval().isEmpty() || slices.ContainsFunc(excluded, func(n *node) bool { return j.allows(n, t) })
}

// rejects proves that a node allows no value of a term.
func (j *jsonCheck) rejects(n *node, t term) bool {
	if t.literal != nil && n.enumKeys != nil && !n.enumKeys[t.literal.key] {
		return j.spend(1) // A oneOf may list hundreds of constants, and each is compared with all others.
	}
	return j.quietly(func() bool { return j.covers(nothing, j.narrow(t, n)) })
}

// allows proves that a reader allows all values of a term of one kind, without splitting the term.
func (j *jsonCheck) allows(reader *node, t term) bool {
	j.enter("")
	defer j.leave()
	k := t.kind()
	switch {
	case !j.spend(1 + len(t.atoms)):
		return false
	case reader.barred&t.kinds != 0:
		return j.fail("the reader does not allow the writer's %s", kindNames[k])
	case slices.ContainsFunc(t.atoms, func(atom *node) bool { return j.equal(reader, atom) }):
		return true
	case reader.unjudgedKinds&t.kinds != 0:
		return j.fail("the check cannot judge changes to a schema with %s", reader.unjudged)
	}
	ok := j.allowsScalar(reader, t)
	if k == objectKind && j.goesOn(ok) {
		ok = j.allowsObject(reader, t) && ok
	}
	if k == arrayKind && j.goesOn(ok) {
		ok = j.allowsArray(reader, t) && ok
	}
	for _, part := range reader.allOf {
		ok = j.goesOn(ok) && j.allows(part, t) && ok
	}
	return ok && j.allowsBranch(choice{reader.anyOf, false}, t) && j.allowsBranch(choice{reader.oneOf, true}, t) &&
		(reader.not == nil || j.rejects(reader.not, t) || j.fail(`the reader's "not" or "if" may reject values of the writer`))
}

// goesOn reports whether a proof continues. After a failure, it continues only to find more reasons.
func (j *jsonCheck) goesOn(ok bool) bool { return (ok || !j.isQuiet) && j.spend(1) }

func (j *jsonCheck) allowsBranch(c choice, t term) bool {
	if len(c.branches) == 0 {
		return true
	}
	match := slices.IndexFunc(c.branches, func(branch *node) bool { return j.quietly(func() bool { return j.allows(branch, t) }) })
	if match < 0 && j.isQuiet {
		return false
	}
	var rivals []int // the other branches that may allow some of the values
	for i := 0; i < len(c.branches) && (match < 0 || c.isExclusive) && len(rivals) < 2; i++ {
		if i != match && !j.rejects(c.branches[i], t) {
			rivals = append(rivals, i)
		}
	}
	switch {
	case match >= 0:
		return len(rivals) == 0 || j.fail(
			"a value of the writer may match both branch %d and branch %d of the reader's oneOf; use anyOf, or require a property that tells them apart",
			min(match, rivals[0])+1, max(match, rivals[0])+1)
	case len(rivals) == 1: // Its reasons are more precise.
		j.allows(c.branches[rivals[0]], t)
		return false
	case t.literal != nil:
		return j.fail("no branch of the reader allows the writer's value %q", t.literal.text)
	}
	return j.fail("no branch of the reader allows every %s of the writer", kindNames[t.kind()])
}
