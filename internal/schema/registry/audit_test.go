package registry

import "testing"

// In a rolling upgrade the leader may run 0.7.0, whose answer does not say whether a registration is new.
func TestARegistrationByAnEarlierLeaderIsLogged(t *testing.T) {
	c, err := parseCall(Request{Method: "POST", Path: "/subjects/orders/versions", Body: []byte(`{"schema": "\"string\""}`)})
	if err != nil {
		t.Fatal(err)
	}

	c.Client = &Client{}
	if _, logged := auditEntry(c, &answer{Body: []byte(`{"id":1,"version":1}`)}, nil); !logged {
		t.Error("neither node logs the registration")
	}
}
