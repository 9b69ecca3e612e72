package framework

import (
	"context"
	"fmt"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework/internal/checkpoints"
)

// length returns the length of the service's topic at some offsets.
func (l *sharedLog) length(offsets client.Offsets) checkpoints.TopicLength {
	topic := l.definition.Topic
	return checkpoints.TopicLength{Topic: topic, ID: l.topics.id(topic), Events: client.Offsets{topic: offsets[topic]}.Events()}
}

// newLength returns an entry if the log has no length of the service's topic, or a shorter one.
func (l *sharedLog) newLength() []checkpoints.Entry {
	folded, _ := l.folded.Current()
	length := l.length(folded)
	if topic, events := l.Length(length.ID); length.Topic == topic && length.Events <= events {
		return nil
	}
	return []checkpoints.Entry{{Length: &length}}
}

func (l *sharedLog) publishProgress(ctx context.Context, entries []checkpoints.Entry) {
	if len(entries) == 0 {
		entries = l.newLength()
	}
	if err := l.publish(ctx, entries); err != nil && ctx.Err() == nil { // The next period tries again.
		l.logger.Warn("checkpoints cannot be written yet", "service", l.definition.Name, "error", err)
	}
}

// announceTopic names the service's topic in the log before its first event. It waits only briefly, so that
// a service still starts and answers queries while the log refuses writes.
func (l *sharedLog) announceTopic(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, publishPeriod)
	defer cancel()
	l.publishProgress(ctx, nil)
}

// checkOwnTopic fails if events of the service may have been deleted with their topic. It would otherwise decide on
// their inputs again, perhaps differently, although other services have acted on the first decisions.
func (l *sharedLog) checkOwnTopic(end client.Offsets) error {
	present := l.length(end)
	unconfirmed, err := l.CompareTopic(present, l.definition.checkpointTopic())
	if unconfirmed {
		err = fmt.Errorf("topic %s was deleted and created again, and its %d events may lack the last ones: if it is from a backup point after "+
			"the service's last event, run this program's command 'confirm-restore --topic %[1]s'; otherwise restore the whole cluster",
			present.Topic, present.Events)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", l.definition.Name, err)
	}
	return nil
}

// ConfirmRestore lets a service start on its own topic after that was deleted and restored, and returns
// the number of its events. The caller vouches that the backup's point is after the service's last event.
// It fails if the checkpoints prove otherwise, and changes nothing if the service needs no confirmation.
//
// It also ends the report of [Status.LostInputStreams], whose streams the caller must have checked.
func ConfirmRestore(ctx context.Context, log *client.Client, d Definition) (events int64, err error) {
	confirmed, err := checkpoints.ConfirmRestore(ctx, log, d.Name, d.Topic, d.checkpointTopic())
	return confirmed.Events, err
}
