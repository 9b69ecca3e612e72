package transfer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/internal/placed"
)

// A topic can have records that its own configs would reject or change now. If the cluster has no closed
// topics yet, an import creates the topic with relaxed configs, and sets the real ones at its end. Meanwhile
// this value, which no person would choose, tells an import that resumes the work that the configs are its to change.
const relaxedName, relaxedValue = "message.timestamp.after.max.ms", "9223372036854775806"

// relaxable are all configs that an import may relax.
var relaxable = []string{"cleanup.policy", "max.message.bytes", relaxedName, "message.timestamp.before.max.ms", "message.timestamp.type"}

// wantedConfigs returns the configs of the source's topic, with those that the user has given.
func (j *job) wantedConfigs() configs {
	wanted := configs{}
	if j.survey.topic != nil {
		maps.Copy(wanted, j.survey.topic.Configs)
		maps.DeleteFunc(wanted, func(name, _ string) bool { return describesCopy(name) })
	}
	maps.Copy(wanted, j.Configs)
	return wanted
}

// findTarget describes the topic as it is, or as it will be once createTarget has created it.
func (j *job) findTarget(ctx context.Context) (err error) {
	for name := range j.Configs {
		if describesCopy(name) {
			return command.Usagef("the import sets %s itself; leave it out", name)
		}
	}
	if j.target, err = j.describe(ctx, j.Topic); errors.Is(err, kerr.UnknownTopicOrPartition) {
		j.result.Created = true
		if j.isClosed, err = placed.Supported(ctx, j.Kafka); err != nil {
			return err
		}
		return j.designTarget(ctx)
	} else if err != nil {
		return err
	}
	source := j.target.effective[placed.SourceConfig]
	if j.survey.topic == nil && strings.HasPrefix(source, j.plainSourceName()) {
		j.hashesKeys = true
	}
	if j.isClosed = source != ""; j.isClosed && !strings.HasPrefix(source, j.sourceName()) {
		return command.WithHint(fmt.Errorf("topic %s is an unfinished copy of another source (%s)", j.Topic, source), "finish that copy, delete the topic, or use a new name")
	}
	if err := j.rejectRecreated(ctx); err != nil {
		return err
	}
	if j.Partitions > 0 && j.Partitions != j.target.Partitions {
		return fmt.Errorf("topic %s exists with %d partitions; leave out --partitions, or use a new name", j.Topic, j.target.Partitions)
	}
	differing := j.wantedConfigs()
	maps.DeleteFunc(differing, func(name, value string) bool {
		return strings.EqualFold(j.target.effective[name], value) || j.isRelaxed() && slices.Contains(relaxable, name)
	})
	for name := range j.Configs {
		if _, differs := differing[name]; differs {
			return fmt.Errorf("topic %s exists with another %s; change it with 'stela topic alter', or use a new name", j.Topic, name)
		}
	}
	if differing.isEventStore() {
		return fmt.Errorf("topic %s is not an event store; use a new name, or add -c eventstore.enable=false to import plain records", j.Topic)
	}
	if len(differing) > 0 {
		j.Note("topic %s exists and keeps its configs; the source has %s", j.Topic, differing.flags())
	}
	return nil
}

// rejectRecreated keeps a restore from taking an empty topic with the old name for the deleted one, whose
// partitions, configs and offsets it would not get. Replacing that topic could lose a record, because a
// producer may write one just before the deletion.
func (j *job) rejectRecreated(ctx context.Context) error {
	if j.Topic != j.Original.Name || j.target.id == j.Original.ID || j.Append || j.isClosed || j.target.origin().Digest == j.survey.digest {
		return nil
	}
	ends, err := j.Library.EndOffsets(ctx, j.Topic)
	if err != nil || slices.ContainsFunc(ends[j.Topic], func(end int64) bool { return end > 0 }) {
		return err // The comparison decides about a topic with records.
	}
	return command.WithHint(fmt.Errorf("topic %s has been created again and is empty, so nothing was restored", j.Topic),
		"stop the clients or workers that would create it once more, run 'stela topic delete %s', and repeat the command; "+
			"--append fills the topic as it is, without the old partitions, configs and offsets", j.Topic)
}

func (j *job) isRelaxed() bool { return j.target.Configs[relaxedName] == relaxedValue }

// designTarget asks the cluster for the defaults that the new topic would get.
func (j *job) designTarget(ctx context.Context) error {
	wanted, partitions, values := j.wantedConfigs(), j.Partitions, map[string]*string{}
	if partitions == 0 && j.survey.topic != nil {
		partitions = j.survey.topic.Partitions
	}
	for name, value := range wanted {
		values[name] = &value
	}
	responses, err := command.NewAdmin(j.Kafka).ValidateCreateTopics(ctx, cmp.Or(partitions, -1), -1, values, j.Topic)
	response := responses[j.Topic]
	if err = cmp.Or(err, command.WithMessage(response.Err, response.ErrMessage)); err != nil {
		if wanted.has("remote.storage.enable", "true") && errors.Is(err, kerr.InvalidConfig) {
			err = command.WithHint(err, "to keep all records on the disks, add -c remote.storage.enable=false")
		}
		return fmt.Errorf("create topic %s: %w", j.Topic, err)
	}
	if len(response.Configs) == 0 || response.NumPartitions < 1 {
		return fmt.Errorf("an import needs DescribeConfigs on topic %s: %w", j.Topic, kerr.TopicAuthorizationFailed)
	}
	j.target = &liveTopic{effective: configs{}}
	j.target.Name, j.target.Partitions, j.target.Configs = j.Topic, response.NumPartitions, wanted
	for name, config := range response.Configs {
		j.target.effective[name] = config.MaybeValue()
	}
	return nil
}

// createTarget creates the topic so that it accepts and keeps all records.
func (j *job) createTarget(ctx context.Context) error {
	t, all, relaxed := j.target, j.survey.all, configs{}
	if !j.keepsPartitions() {
		all.fullest = all.bytes
	}
	if t.effective.setsTimes() {
		relaxed["message.timestamp.type"], t.effective["message.timestamp.type"] = "CreateTime", "CreateTime"
	}
	const longestImport = 7 * 24 * time.Hour
	if maps.Copy(relaxed, all.toAccept(t.effective, time.Now().Add(longestImport))); len(relaxed) > 0 {
		relaxed[relaxedName] = relaxedValue
	}
	if j.isClosed { // It accepts all records anyway.
		relaxed = configs{placed.SourceConfig: strings.TrimSpace(j.sourceName() + " " + j.Label)}
	}
	// The user needs some time to look at the oldest records.
	grace := time.Duration(min(t.effective.number("retention.ms")/2, time.Hour.Milliseconds())) * time.Millisecond
	lifted := configs{}
	for name, value := range all.toKeep(t.effective, time.Now().Add(grace)) {
		if _, given := j.Configs[name]; !given {
			lifted[name], relaxed[name] = t.effective[name], value
		}
	}
	maps.Copy(t.Configs, relaxed)
	maps.Copy(t.effective, relaxed)
	values := map[string]*string{}
	for name, value := range j.configsToSet(lifted) {
		values[name] = &value
	}
	created, err := command.NewAdmin(j.Kafka).CreateTopic(ctx, t.Partitions, -1, values, t.Name)
	if err != nil {
		return fmt.Errorf("create topic %s: %w", t.Name, command.WithMessage(err, created.ErrMessage))
	}
	if t.id = created.ID; len(lifted) > 0 {
		j.Note("retention is off, because it would soon delete imported records; turn it on with 'stela topic alter %s %s'", t.Name, lifted.flags())
	}
	return nil
}

// configsToSet returns the configs with which to create the target. It inherits what its source has
// inherited, and the retention that the import has lifted, because a topic manager would delete those values.
func (j *job) configsToSet(lifted configs) configs {
	set, defaults := maps.Clone(j.target.Configs), placed.Defaults{}
	if _, inherits := j.target.effective[placed.DefaultsConfig]; !inherits {
		return set
	}
	if j.survey.topic != nil {
		defaults = placed.ParseDefaults(j.survey.topic.Configs[placed.DefaultsConfig])
	}
	for name := range lifted {
		defaults[name] = set[name]
	}
	for name, value := range defaults {
		if _, given := j.Configs[name]; given {
			delete(defaults, name)
		} else if set[name] == value {
			delete(set, name)
		}
	}
	if len(defaults) > 0 {
		set[placed.DefaultsConfig] = defaults.String()
	}
	return set
}

// checkLimits returns an error if an existing topic would reject records, or delete them at once.
func (j *job) checkLimits(missing *extent) error {
	if missing.records == 0 {
		return nil
	}
	changes := missing.toKeep(j.target.effective, time.Now())
	for name := range j.Configs {
		delete(changes, name)
	}
	if maps.Copy(changes, missing.toAccept(j.target.effective, time.Now())); len(changes) > 0 {
		return command.WithHint(fmt.Errorf("topic %s would reject some records or delete them at once, so nothing was imported", j.Topic),
			"use a new name, or run 'stela topic alter %s %s'", j.Topic, changes.flags())
	}
	if missing.timed && j.target.effective.setsTimes() {
		j.Note("the records get new times, because topic %s has message.timestamp.type=LogAppendTime", j.Topic)
	}
	return nil
}

// tightenConfigs replaces the relaxed configs by the real ones.
func (j *job) tightenConfigs(ctx context.Context) error {
	if !j.isRelaxed() {
		return nil
	}
	wanted, set, remove := j.wantedConfigs(), command.Assignments{}, []string(nil)
	for _, name := range relaxable {
		if value, ok := wanted[name]; ok {
			set[name] = value
		} else {
			remove = append(remove, name)
		}
	}
	outcomes, err := command.AlterConfigs(ctx, j.Kafka, kmsg.ConfigResourceTypeTopic, []string{j.Topic}, set, remove)
	if err = cmp.Or(err, outcomes[j.Topic]); err != nil {
		return fmt.Errorf("set the configs of topic %s: %w", j.Topic, err)
	}
	return nil
}

// flags returns the configs as the flags of a command.
func (c configs) flags() string {
	var flags []string
	for _, name := range slices.Sorted(maps.Keys(c)) {
		flags = append(flags, "-c "+name+"="+c[name])
	}
	return strings.Join(flags, " ")
}
