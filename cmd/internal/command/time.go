package command

// TimeHelp describes what parse.Time reads, for help texts.
const TimeHelp = "a date (2026-11-22), a date and time (local unless it has a zone), a Unix time, or an age such as 15m or 7d"
