// Command members keeps the mail addresses of members. It is the service of docs/erasure.md.
package main

import (
	"context"
	"errors"
	"strings"

	"github.com/stela-db/stela/client/personal"
	"github.com/stela-db/stela/services/framework"
)

type Joined struct {
	Mail personal.Value[string] `json:"mail" personal:"stream"`
}

type Welcomed struct{}

type Member struct {
	Joined
	Welcomed bool `json:"welcomed"`
}

func members(sendMail func(key, to string) error) *framework.Entity[Member] {
	c := framework.NewEntity[Member]("members")
	framework.Event(c, "member.joined", func(s *Member, e Joined) { s.Joined = e })
	framework.Event(c, "member.welcomed", func(s *Member, _ Welcomed) { s.Welcomed = true })
	send := func(_ context.Context, key string, request Joined) (Welcomed, error) {
		to, err := request.Mail.Get()
		if err == nil {
			err = sendMail(key, to)
		} else if errors.Is(err, personal.ErrForgotten) {
			err = nil // A retry would not bring the address back.
		}
		return Welcomed{}, err
	}
	welcome := framework.NewCall(c, "welcome", send, func(d *framework.Decider, _ Member, _ Joined, e Welcomed) error { return d.Append(e) })
	framework.Command(c, "join", func(d *framework.Decider, s Member, e Joined) error {
		if mail, _ := e.Mail.Get(); !strings.Contains(mail, "@") {
			return framework.Refuse("invalid-mail")
		}
		if err := d.Open(&s); err != nil {
			return err
		}
		if _, err := s.Mail.Get(); d.Exists() && !errors.Is(err, personal.ErrForgotten) {
			return framework.Refuse("exists")
		}
		welcome.Start(d, e)
		return d.Append(e)
	})
	return c
}

// The example has no mail server, so it discards its mail.
func main() { framework.Main(members(func(_, _ string) error { return nil })) }
