package bench

import (
	"context"
	"fmt"
	"time"

	"github.com/stela-db/stela/internal/sleep"
)

// backlogAge is the age from which an incomplete order counts as backlog.
const backlogAge = time.Second

// outage kills the payment service under a steady load, restarts it after Config.Limit, and
// measures how long the shop takes to catch up while the load continues.
func (s *shop) outage(ctx context.Context) error {
	s.add("shop", s.port, "gateway", "order", "inventory", "shipping", "query", "psp")
	payment := s.add("payment", s.port, "payment")
	return s.withLoad(ctx, orderShipped, func(l *orderLoad) error {
		f := measurement{started: time.Now(), config: s.config, figures: Figures{}}
		err := l.steady(ctx, func() error {
			if err := s.hold(ctx, "steady load", s.config.Limit/30); err != nil {
				return err
			}
			payment.Kill()
			if err := s.hold(ctx, "payment is down", s.config.Limit); err != nil {
				return err
			}
			restart := time.Now()
			if err := payment.Start(s.cluster.log); err != nil {
				return err
			}
			err := l.awaitOrders(ctx, func() time.Time {
				s.reportProgress("catch up", 0)
				return restart.Add(max(0, time.Since(restart)-backlogAge))
			})
			f.figures[FigureBacklog] = time.Since(restart).Seconds()
			return err
		})
		if err != nil {
			return err
		}
		if l.rejection != nil {
			fmt.Fprintln(s.cluster.log, "client | the first order that was not accepted:", l.rejection)
		}
		f.figures[FigureAccepted], f.figures[FigureErrors] = float64(len(l.due)), float64(l.rejected)
		f.figures[FigureSent] = float64(len(l.due) + l.rejected)
		if err := s.drain(ctx); err != nil {
			return err
		}
		return s.report(f)
	})
}

// hold waits for d and reports the progress.
func (s *shop) hold(ctx context.Context, phase string, d time.Duration) error {
	for start := time.Now(); time.Since(start) < d; {
		s.reportProgress(phase, float64(time.Since(start))/float64(d))
		if err := sleep.For(ctx, shopPollInterval); err != nil {
			return err
		}
	}
	return nil
}
