package access

// Administrator is the super user of a node without super.users. The operator has not chosen that name,
// and a company's CA or OpenID provider may well give it to the administrator of something else. It is
// therefore reserved: other logins that have the name become other users. That happens where a login
// yields its principal, so all that checks, stores or forwards a principal needs no second rule.
const Administrator = "admin"

// administratorByToken is the user of a token that names the reserved Administrator.
const administratorByToken = Administrator + "-by-token"

// ReservingPrincipalMapping is DefaultPrincipalMapping, except that only a subject without further
// attributes yields Administrator. The user of any other with that common name is the whole subject.
func ReservingPrincipalMapping() PrincipalMapping {
	commonName := func(s *subject) (string, bool) {
		name, found := s.commonName()
		return name, found && (name != Administrator || len(s.attributes) == 1)
	}
	return PrincipalMapping{commonName, wholeSubject}
}

// tokenUser returns the user of an OpenID token or a delegation token that has a name.
func (a *Authenticator) tokenUser(name string) string {
	if a.ReservesAdministrator && name == Administrator {
		return administratorByToken
	}
	return name
}
