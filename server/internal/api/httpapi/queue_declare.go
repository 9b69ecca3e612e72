package httpapi

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/queues/queue"
	"github.com/stela-db/stela/server/internal/security/access"
)

// A queueChange is the body of a request that declares a queue.
type queueChange struct {
	Topics      []string
	From        string
	Restart     bool
	Configs     map[string]jsonText
	DeadLetters *string
}

const queueExample = `{"topics":["mail"],"from":"earliest","configs":{"share.delivery.count.limit":8}}`

// declare creates a queue, or adds topics and configs to one. Workers call it when they start, so
// it succeeds if there is nothing to change.
func (h *queueHandler) declare(r *httpserver.Request) error {
	var body queueChange
	if err := decodeBody(r, &body, queueExample); err != nil {
		return err
	}
	d, err := h.parseDeclaration(r, &body)
	if err != nil {
		return err
	}
	// Unlike a Kafka client, a queue that is created on purpose starts with the records that are there.
	from, err := h.parseStart(cmp.Or(body.From, d.Value(meta.KeyOffsetReset), "earliest"))
	if err != nil {
		return err
	}
	status, createsTopic := fasthttp.StatusOK, body.DeadLetters != nil
	if !d.Before.IsQueue {
		choseTopic, err := h.queues.AddDefaults(h.guard.callerOf(r), d)
		if err != nil {
			return err
		}
		status, createsTopic = fasthttp.StatusCreated, createsTopic || choseTopic
	} else if d.NeedsAlterConfigs() {
		if err := h.guard.checkClient(r, access.AlterConfigs, groupOf(r)); err != nil {
			return err
		}
	}
	warnings := d.MissingDefaults(h.broker.View())
	if d.Before.IsQueue && !h.guard.allows(r, access.AlterConfigs, groupOf(r)) {
		clear(d.Configs) // The queue is already what the worker asks for.
	}
	if err := h.configure(r, d, body.Topics, createsTopic); isMissingDeadLetterTopic(err) {
		return newProblem(fasthttp.StatusUnprocessableEntity, "no-dead-letter-topic", "the dead-letter topic does not exist", "%v", err)
	} else if err != nil {
		return changeProblem(err)
	}
	if err := h.repairDeadLetters(r, d); err != nil { // The worker can run its jobs all the same.
		warnings = append(warnings, fmt.Sprintf("the queue may be unable to store dead letters: %v", err))
	}
	subscribe := h.queues.Subscribe
	if body.Restart {
		subscribe = h.queues.Restart
	}
	err = subscribe(r.Context, h.guard.callerOf(r), d.Name, d.Topics, from)
	if err == nil {
		err = h.queues.Adopt(r.Context, h.guard.callerOf(r), d)
	}
	if slices.ContainsFunc(d.Topics, func(t *meta.Topic) bool {
		return d.Before.Subscription(t.ID) == nil || !d.Before.Restricts(t.ID) && h.broker.View().Group(d.Name).Restricts(t.ID)
	}) {
		h.audit.recordChange(r, access.Read, groupOf(r), map[string]any{"topics": body.Topics[:min(len(body.Topics), maxAuditedMoves)]}, err)
	}
	if err != nil {
		return changeProblem(err)
	}
	ignored := h.changes.ignoredConfigs(r, meta.ResourceGroup, groupOf(r))
	delete(ignored, meta.KeyBackoff) // queueWarnings says the same, and names the topic.
	if d.Configs[meta.KeyDeadLetterCopy] == nil {
		// The config remains when dead letters are turned off, and usually the node has set it, not the user.
		delete(ignored, meta.KeyDeadLetterCopy)
	}
	warnings = append(warnings, h.queueWarnings(r, d, !body.Restart)...)
	return respondWithWarnings(r, status, d.Name, ignored, warnings...)
}

// parseDeclaration checks what the client has asked for, before any defaults are added.
func (h *queueHandler) parseDeclaration(r *httpserver.Request, body *queueChange) (*queue.Declaration, error) {
	name := r.Variable("group")
	isQueue := h.broker.View().Group(name).IsQueue
	if len(body.Topics) == 0 && (!isQueue || body.From != "" || body.Restart) {
		return nil, badRequest("a new queue, from and restart need topics; send JSON such as %s", queueExample)
	}
	topics, err := h.readableTopics(r, body.Topics...)
	if err = cmp.Or(err, h.broker.CheckQuorum()); err != nil {
		return nil, err
	}
	if err = h.queues.CheckName(r.Context, name); err == nil && (!isQueue || body.DeadLetters != nil) {
		// A node that is behind would replace configs that it does not know yet with defaults.
		err = h.broker.ConfirmMetadata(r.Context)
	}
	if err != nil {
		return nil, definite(err)
	}
	d := &queue.Declaration{Name: name, Before: h.broker.View().Group(name), Topics: topics, Configs: configValues(body.Configs)}
	d.NoteCopiesOfEvents(h.broker.View())
	if body.DeadLetters != nil {
		target := strings.TrimSpace(*body.DeadLetters)
		if target == "" {
			return nil, badRequest(`deadLetters is empty; name a topic, or set the config %s to "" for none`, meta.KeyDeadLetterTopic)
		}
		if _, both := d.Configs[meta.KeyDeadLetterTopic]; both && d.Value(meta.KeyDeadLetterTopic) != target {
			return nil, badRequest("deadLetters and the config %s differ; send one of them", meta.KeyDeadLetterTopic)
		}
		d.SetDeadLetters(target, true)
	}
	// A wrong name comes before the permissions, or the user would ask for ACLs on a topic that cannot be used.
	if target := d.Value(meta.KeyDeadLetterTopic); target != "" && target != d.Before.Options.DeadLetterTopic {
		return d, h.broker.View().CheckDeadLetterName(target)
	}
	return d, nil
}

// configure stores the configs of a declaration. With createsTopic, it creates a missing dead-letter topic.
func (h *queueHandler) configure(r *httpserver.Request, d *queue.Declaration, topics []string, createsTopic bool) error {
	if len(d.Configs) == 0 {
		return nil
	}
	target := d.Value(meta.KeyDeadLetterTopic)
	if slices.Contains(topics, target) {
		return badRequest("the queue consumes topic %s; choose another one for its dead letters", target)
	}
	sponsor, err := h.queues.CheckConfigs(h.guard.callerOf(r), d.Name, d.Configs, topics...)
	if err != nil {
		return err
	}
	if createsTopic && h.broker.View().TopicByName(target) == nil {
		// A mistake in the configs must not leave a topic behind.
		if err := h.changes.alterConfigs(r, meta.ResourceGroup, groupOf(r), d.Configs, sponsor, true); err != nil && !isMissingDeadLetterTopic(err) {
			return err
		}
		if err := h.addDeadLetterTopic(r, target); err != nil {
			return err
		}
	}
	err = h.changes.alterConfigs(r, meta.ResourceGroup, groupOf(r), d.Configs, sponsor, false)
	if err == nil && target != "" && d.Configs[meta.KeyDeadLetterTopic] != nil {
		// The metadata checks the topic only when its name changes, but it may have been deleted since.
		err = h.broker.View().CheckDeadLetterTopic(target)
	}
	return err
}

func (h *queueHandler) addDeadLetterTopic(r *httpserver.Request, name string) error {
	if err := h.changes.addTopic(r, meta.NewDeadLetterTopic(name)); err != nil && !errors.Is(err, meta.ErrTopicExists) {
		return fmt.Errorf("create dead-letter topic %s: %w", name, err)
	}
	return nil
}

// repairDeadLetters does for a worker that relies on the queue's dead-letter topic what naming that topic would do,
// but only if the letters cannot be stored otherwise.
func (h *queueHandler) repairDeadLetters(r *httpserver.Request, d *queue.Declaration) error {
	by := h.guard.callerOf(r)
	if h.queues.PlanRepair(by, d) == (queue.Repair{}) {
		return nil
	}
	// A node that is behind would bring back a topic that the queue no longer uses.
	if err := h.broker.ConfirmMetadata(r.Context); err != nil {
		return err
	}
	repair := h.queues.PlanRepair(by, d)
	if repair.CreatesTopic {
		if err := h.addDeadLetterTopic(r, repair.Topic); err != nil {
			return err
		}
	}
	if repair.Sponsor == nil {
		return nil
	}
	return h.changes.alterConfigs(r, meta.ResourceGroup, groupOf(r), map[string]*string{meta.KeyDeadLetterTopic: &repair.Topic}, repair.Sponsor, false)
}

func isMissingDeadLetterTopic(err error) bool {
	return err != nil && strings.Contains(err.Error(), meta.MissingDeadLetterTopic)
}

func (h *queueHandler) queueWarnings(r *httpserver.Request, d *queue.Declaration, resumes bool) (warnings []string) {
	view := h.broker.View()
	g := view.Group(d.Name)
	for _, topic := range view.TopicsOf(g) {
		if !h.guard.allows(r, access.Read, topicNamed(topic.Name)) {
			continue
		}
		warnings = slices.Concat(warnings, view.QueueWarnings(g, topic), d.Warnings(g, topic))
		if former := d.Before.FormerSubscription(topic.ID); resumes && former != nil && !former.Redrive {
			warnings = append(warnings, fmt.Sprintf("in topic %s, the queue continues where it was when it was deleted; to start elsewhere, use 'stela queue reset'", topic.Name))
		}
	}
	return warnings
}
