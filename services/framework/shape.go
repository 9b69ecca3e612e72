package framework

import (
	"cmp"
	"context"
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework/internal/deploy"
	"github.com/stela-db/stela/services/framework/internal/outbox"
	"github.com/stela-db/stela/services/state"
)

// describeType returns a text that changes when the JSON of a type does.
func describeType(t reflect.Type) string { return strings.Join(jsonFields(t), ",") }

// stateShape returns the first line of a component's shape.
func stateShape[S any](kind, name string) string {
	return kind + " " + name + " " + describeType(reflect.TypeFor[S]())
}

// jsonFields returns the path and the kind of each value in a type's JSON, such as ".lines[].sku string".
func jsonFields(t reflect.Type) (fields []string) {
	var walk func(t reflect.Type, path string, parents []reflect.Type)
	walk = func(t reflect.Type, path string, parents []reflect.Type) {
		if hasOwnJSON(t) || slices.Contains(parents, t) {
			fields = append(fields, path+" "+storedName(t))
			return
		}
		switch parents = append(parents, t); t.Kind() {
		case reflect.Pointer:
			walk(t.Elem(), path, parents)
		case reflect.Slice, reflect.Array:
			walk(t.Elem(), path+"[]", parents)
		case reflect.Map:
			walk(t.Elem(), path+"{}", parents)
		case reflect.Struct:
			for field := range t.Fields() {
				switch name, options, _ := strings.Cut(field.Tag.Get("json"), ","); {
				case name == "-":
				case field.Anonymous && name == "":
					walk(field.Type, path, parents)
				default:
					if walk(field.Type, path+"."+cmp.Or(name, field.Name), parents); options != "" && len(fields) > 0 {
						fields[len(fields)-1] += " " + options
					}
				}
			}
		default:
			fields = append(fields, path+" "+t.Kind().String())
		}
	}
	walk(t, "", nil)
	return fields
}

// storedName returns a type's name in shapes. Stored shapes know json.RawMessage by that name, which is now an alias.
func storedName(t reflect.Type) string {
	if t == reflect.TypeFor[json.RawMessage]() {
		return "RawMessage"
	}
	return strings.ReplaceAll(t.Name(), "encoding/json/jsontext.Value", "encoding/json.RawMessage")
}

// hasOwnJSON reports whether a type's methods encode it.
func hasOwnJSON(t reflect.Type) bool { return isMarshaler(reflect.PointerTo(t)) }

func isMarshaler(t reflect.Type) bool {
	return t.Implements(reflect.TypeFor[json.Marshaler]()) || t.Implements(reflect.TypeFor[encoding.TextMarshaler]())
}

// checkBuild records the build in the database, and sets otherBuild.
func (c *Core) checkBuild() error {
	version, build := c.definition.StateVersion, c.definition.build
	if build == "" {
		build = ownBuild()
	}
	tx := c.database.Begin()
	if len(tx.Folded()) == 0 && tx.Err() == nil {
		tx.Discard()
		if err := c.database.SetVersion(version); err != nil {
			return err
		}
		tx = c.database.Begin()
	}
	if tx.Adopt(build) {
		for range erasedStreams.Scan(tx) { // A release that records no builds has not purged its files either.
			tx.NoteErasure(state.RecordPosition{})
			break
		}
	}
	c.otherBuild = version == 0 && (tx.HasSeveralBuilds() || c.database.Version() != 0)
	return tx.Commit()
}

// hasOtherVersion reports whether the release names a version that the rows do not have.
func (c *Core) hasOtherVersion() bool {
	return c.definition.StateVersion != 0 && c.definition.StateVersion != c.database.Version()
}

// checkShape sets outdated if the rows may have been written for other declarations. A release that
// knows no shapes leaves the causes incomplete, so its folds are noticed too.
func (c *Core) checkShape() error {
	tx := c.database.Begin()
	release, folded := c.definition.describe(), tx.Folded()
	stored, isMarked := unmarkShape(tx.Shape())
	c.unmarked = len(folded) > 0 && !isMarked && c.definition.isEntity
	c.outdated = len(folded) > 0 && (!release.Fits(stored) || release.Rows != "" && !tx.CausesComplete().Includes(folded))
	c.outdated = c.outdated || c.hasOtherVersion() || c.unmarked && len(release.Outbox) > 0
	switch {
	case len(folded) > 0 && (c.outdated || stored == release.Rows):
		// A shape of version 0.4 stays while it fits, so that a rollback keeps the state too.
	case c.unmarked: // Only the session knows whether an earlier release has had an outbox.
		tx.SetShape(release.Shape())
	default:
		tx.SetShape(markShape(release.Shape()))
	}
	return tx.Commit()
}

// Outdated reports whether the database was folded by another build, or for other declarations, such as another type of
// the state. It must then be reset and get a new Core. A Service does that at its start.
func (c *Core) Outdated() bool { return c.outdated || c.otherBuild }

// refoldOutdated resets an outdated state and ends the session, if the log can rebuild the state.
func (s *localStore) refoldOutdated(ctx context.Context) error {
	d, database := s.definition, s.core.database
	tx := database.Begin()
	defer tx.Discard()
	// A shape that fits but differs is one of version 0.4, which says nothing about the events.
	shape := s.release.Release.Shape()
	stored, _ := unmarkShape(tx.Shape())
	mayLackOutbox := s.core.unmarked && s.release.HasHadOutbox()
	fits := !s.core.outdated && !mayLackOutbox && (stored == shape || s.release.FoldsAsEver())
	keep := func() error {
		if s.core.unmarked {
			tx.SetShape(markShape(stored))
		}
		return tx.Commit()
	}
	if fits && !s.core.otherBuild {
		return keep()
	}
	start, err := s.topics.awaitStartOffsets(ctx, d.foldedTopics())
	if err != nil {
		return err
	}
	for topic := range tx.Folded() {
		if d.Topic != "" && !slices.Contains(d.foldedTopics(), topic) {
			return fmt.Errorf("%s: %s has the state of topic %s, not of %s: give each service its own directory",
				d.Name, database.Path(), topic, d.Topic)
		}
	}
	isWhole := start.Events() == 0
	if isWhole && fits { // Rows that are still readable are worth more than a fold of what compaction has left.
		if isWhole, err = s.isUncompacted(ctx); err != nil {
			return err
		}
	}
	switch {
	case isWhole:
		s.logger.Info("another build has folded the state, so it is folded again from the log", "service", d.Name)
		tx.Discard()
		if database.Version() != d.StateVersion {
			return errors.Join(errRefold, database.RemoveCopies(), database.SetVersion(d.StateVersion))
		}
		return errors.Join(errRefold, database.RemoveCopies(), database.Discard())
	case fits:
		s.logger.Warn("the log may have lost events, so the state of another build is kept", "service", d.Name)
		return keep()
	case s.core.hasOtherVersion():
		return fmt.Errorf("%s: the state has version %d, and cannot be folded again without the oldest events (the log starts at %s): remove SetStateVersion", d.Name, database.Version(), start)
	case !d.hasIndexes && (tx.Shape() == "" || deploy.ParseShape(tx.Shape()).OwnRows() == d.shape): // The rows can still be read.
		if mayLackOutbox {
			s.logger.Warn("the state cannot be folded again without the oldest events, so it lacks any call or timer that was started while version 0.6 had it", "service", d.Name)
		}
		for _, condition := range deploy.ParseShape(stored).Conditions() {
			outbox.DeleteCondition(tx, condition.Name)
		}
		tx.SetShape(markShape(shape))
		return errors.Join(tx.Commit(), s.core.recoverParked())
	}
	return fmt.Errorf("%s: the state's types have changed, but it cannot be folded again without the oldest events (the log starts at %s): keep the types of the previous version", d.Name, start)
}

// isUncompacted reports whether no topic of a read model is known to be compacted. An entity's topic is an event store.
func (s *localStore) isUncompacted(ctx context.Context) (bool, error) {
	for _, topic := range s.definition.Folds {
		var cleanup client.Cleanup
		err := s.topics.retry(ctx, []string{topic}, func() (err error) {
			if cleanup, err = s.client.TopicCleanup(ctx, topic); client.IsDenied(err) {
				return nil
			}
			return err
		})
		if err != nil || cleanup.Compacted {
			return false, err
		}
	}
	return true, nil
}
