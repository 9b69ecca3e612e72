package servicecmd

import (
	"context"
	"fmt"
	"log/slog"
	"slices"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/client/personal"
)

// keyTopicSample is how many recent events of each topic checkKeyTopic reads.
const keyTopicSample = 1000

// checkKeyTopic fails if the recent personal values all have their keys in another topic. A forget
// in that topic would miss what this instance encrypts. One matching value is enough, so that a
// stray value cannot keep the correct instances from starting.
func (c *commandLine) checkKeyTopic(ctx context.Context, log *client.Client, logger *slog.Logger) error {
	if !c.program.hasPersonalData() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, logTimeout)
	defer cancel()
	var used []string
	for _, topic := range c.program.PersonalTopics {
		page, _, err := log.ReadEvents(ctx, topic, client.EventsRequest{Backward: true, Limit: keyTopicSample})
		if err != nil && !client.IsUnknownTopic(err) {
			logger.Warn("cannot compare --key-topic with the stored events", "topic", topic, "error", err)
		}
		for i := range page.Events {
			used = append(used, personal.KeyTopics(page.Events[i].Data)...)
		}
	}
	if len(used) == 0 {
		logger.Info("no recent event confirms the key topic; all instances must use the same one", "topic", c.keyTopic)
	} else if !slices.Contains(used, c.keyTopic) {
		return fmt.Errorf("the stored personal values do not have their keys in topic %s; use --key-topic %s", c.keyTopic, used[0])
	}
	return nil
}
