package console

import (
	"crypto/rand"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/stela-db/stela/internal/httpserver"
)

const (
	sessionLifetime = 12 * time.Hour
	// A login beyond these limits ends the oldest session: that of the same user, or of the node.
	maxSessionsPerUser = 32
	maxSessions        = 4096
)

// sessions are the logins at this node. They exist only in its memory.
type sessions struct {
	mu      sync.Mutex // guards byToken
	byToken map[string]session
}

// A session keeps the credentials themselves, so that the API can verify them for each request.
type session struct {
	principal     string
	authorization string
	expires       time.Time
}

// start returns the token of a new session.
func (s *sessions) start(principal, authorization string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byToken == nil {
		s.byToken = map[string]session{}
	}
	s.makeRoom(maxSessionsPerUser, func(other session) bool { return other.principal == principal })
	s.makeRoom(maxSessions, func(session) bool { return true })
	token := rand.Text()
	s.byToken[token] = session{principal, authorization, time.Now().Add(sessionLifetime)}
	return token
}

// makeRoom ends the expired sessions, and the oldest selected one if there are limit of those. The
// caller holds s.mu.
func (s *sessions) makeRoom(limit int, selected func(session) bool) {
	count, oldest := 0, ""
	for token, other := range s.byToken {
		switch {
		case !time.Now().Before(other.expires):
			delete(s.byToken, token)
		case selected(other):
			if count++; oldest == "" || other.expires.Before(s.byToken[oldest].expires) {
				oldest = token
			}
		}
	}
	if count >= limit {
		delete(s.byToken, oldest)
	}
}

func (s *sessions) find(token string) (authorization string, valid bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	found := s.byToken[token]
	return found.authorization, time.Now().Before(found.expires)
}

func (s *sessions) end(token string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.byToken, token)
}

// A sessionHandle implements httpserver.Session.
type sessionHandle struct {
	sessions *sessions
	token    string
}

func (h sessionHandle) Ended() bool {
	_, valid := h.sessions.find(h.token)
	return !valid
}

func (h sessionHandle) End() { h.sessions.end(h.token) }

// cookieName includes the port, because browsers share cookies between the nodes on one machine.
func cookieName(r *httpserver.Request) string {
	_, port, _ := net.SplitHostPort(string(r.HTTP.Host())) // The default port of the scheme is "".
	return "stela_session_" + port
}

func tokenOf(r *httpserver.Request) string {
	return string(r.HTTP.Request.Header.Cookie(cookieName(r)))
}

// besideRequest is the path of a cookie for the directory of the request's URL. For a login, that is
// the console as the browser sees it, also behind a proxy that does not name its prefix.
const besideRequest = ""

// setCookie stores a token in the browser until it closes, or with "" removes it.
func setCookie(r *httpserver.Request, path, token string) {
	cookie := http.Cookie{Name: cookieName(r), Value: token, Path: path, HttpOnly: true, Secure: r.UsesHTTPS(), SameSite: http.SameSiteStrictMode}
	if token == "" {
		cookie.MaxAge = -1
	}
	r.SetHeader("Set-Cookie", cookie.String())
}
