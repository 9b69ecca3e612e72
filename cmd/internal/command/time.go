package command

import (
	"time"

	"github.com/stela-db/stela/internal/parse"
)

// TimeHelp describes what parse.Time reads, for help texts.
const TimeHelp = "a date (2026-11-22), a date and time (local unless it has a zone), a Unix time, or an age such as 15m or 7d"

// ParseTime is parse.Time.
func ParseTime(text string, now time.Time) (time.Time, error) { return parse.Time(text, now) }
