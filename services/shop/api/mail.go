package api

import "time"

// A Mail is a request to the mail server, which sends each Key at most once.
type Mail struct {
	Key     string `json:"key"`
	To      string `json:"to"` // a customer's id
	Subject string `json:"subject"`
}

// A SentMail is what the mail server remembers of a mail. It leaves out the recipient.
type SentMail struct {
	Key     string    `json:"key"`
	Subject string    `json:"subject"`
	Time    time.Time `json:"time"`
}

// MailMode is the body of a request that changes how the mail server fails.
type MailMode struct {
	Mode string `json:"mode"`
}
