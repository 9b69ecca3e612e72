package queuecmd

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/cmd/internal/recordcmd"
)

const (
	deadLettersFlag      = "dead-letters"
	deadLetterCopyConfig = "errors.deadletterqueue.copy.record.enable"
	copyErasableConfig   = "errors.deadletterqueue.copy.erasable.enable"
)

// queueConfigOf names the config that each flag sets.
var queueConfigOf = map[string]string{
	deadLettersFlag:  "errors.deadletterqueue.topic.name",
	"max-deliveries": "share.delivery.count.limit",
	"event-types":    "share.event.types",
	"lock":           "share.record.lock.duration.ms",
	"backoff":        "share.retry.backoff.ms",
	"max-backoff":    "share.retry.backoff.max.ms",
	"delays":         recordcmd.DelaysConfig,
	"hold-retention": "share.retention.hold.enable",
	"order-by-key":   "share.key.order.enable",
}

// queueConfigFlags are the flags that set and remove the configs of a queue.
type queueConfigFlags struct {
	flags       *pflag.FlagSet
	deadLetters string
	set, unset  []string
}

// add declares the flags without defaults, because a flag that is left out changes nothing.
func (q *queueConfigFlags) add(flags *pflag.FlagSet) {
	q.flags = flags
	flags.StringVar(&q.deadLetters, deadLettersFlag, "", "copy the messages that are given up to this `topic`, which is created if necessary; by default its name must begin with dlq.")
	flags.Int("max-deliveries", 0, "give a message up after this `number` of deliveries; normally 5")
	flags.Duration("lock", 0, "how long a worker may keep a message without renewing its lock; normally 30s")
	flags.Duration("backoff", 0, "the wait before the first retry, which doubles with each further one; 1s in a new queue")
	flags.Duration("max-backoff", 0, "the longest wait before a retry; normally 5m")
	flags.StringSlice("event-types", nil, "pass over the events that have none of these `types`, separated by commas")
	flags.Bool("delays", false, "hold messages back as 'stela produce --delay' or the header deliver-at says; on in a new queue")
	flags.Bool("order-by-key", false, "deliver a message only after the previous one of its key is settled")
	flags.Bool("hold-retention", false, "keep retention and compaction from removing messages that are not settled; on in a new queue")
	flags.StringArrayVarP(&q.set, "queue-config", "c", nil, "a group config `name=value`; may be repeated")
}

// changes returns the configs to set and those to remove. No config may be named in two ways.
func (q *queueConfigFlags) changes() (set map[string]string, unset []string, err error) {
	if set, err = cli.ParseAssignments(q.set); err != nil {
		return nil, nil, err
	}
	for _, flag := range slices.Sorted(maps.Keys(queueConfigOf)) {
		if !q.flags.Changed(flag) {
			continue
		}
		name := queueConfigOf[flag]
		if _, ok := set[name]; ok {
			return nil, nil, command.Usagef("--%s and -c both set %s; give one", flag, name)
		}
		if list, ok := q.flags.Lookup(flag).Value.(pflag.SliceValue); ok {
			set[name] = strings.Join(list.GetSlice(), ",")
		} else if set[name], err = configValue(q.flags.Lookup(flag)); err != nil {
			return nil, nil, err
		}
	}
	for _, name := range q.unset {
		if name == deadLettersFlag {
			unset = append(unset, deadLetterCopyConfig, copyErasableConfig)
		}
		if config, isFlag := queueConfigOf[name]; isFlag {
			name = config
		}
		unset = append(unset, name)
	}
	for _, name := range unset {
		if _, both := set[name]; both {
			return nil, nil, command.Usagef("%s is both set and unset; give one", name)
		}
	}
	return set, unset, nil
}

// configValue returns the value of a flag as its config has it.
func configValue(flag *pflag.Flag) (string, error) {
	text := flag.Value.String()
	if text == "" {
		return "", command.Usagef("--%s is empty; give a value, or remove it with 'stela queue alter --unset %[1]s'", flag.Name)
	}
	if flag.Value.Type() != "duration" {
		return text, nil
	}
	duration, err := time.ParseDuration(text)
	if err != nil || duration < 0 || duration%time.Millisecond != 0 {
		return "", command.Usagef("--%s is %s; use whole milliseconds, and no negative duration", flag.Name, text)
	}
	return strconv.FormatInt(duration.Milliseconds(), 10), nil
}
