package proxy

// Person identifies a user of another node's console. At most one of User and Certificate is not
// empty.
type Person struct {
	// User is the name of a user who authenticated with a password. Certificate is the name in a client certificate.
	User, Certificate string
	// Host is the IP address of the browser.
	Host string
}

// AppendPerson appends a call of rpc.MethodConsole: the person, and a request of Kafka's protocol
// without its size.
func AppendPerson(b []byte, p Person, request []byte) []byte {
	return append(appendText(appendText(appendText(b, p.User), p.Certificate), p.Host), request...)
}

// TakePerson is the reverse of AppendPerson. The request is a part of b.
func TakePerson(b []byte) (p Person, request []byte, err error) {
	for _, field := range []*string{&p.User, &p.Certificate, &p.Host} {
		if *field, b, err = takeText(b); err != nil {
			return p, nil, err
		}
	}
	return p, b, nil
}
