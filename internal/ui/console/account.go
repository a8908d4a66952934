package console

// account shows the visitor's principal and groups as the cluster sees them, like chronik whoami.
func account(r *request) (view, error) {
	caller, err := r.WhoAmI(r.ctx)
	return view{Title: "Your account", Data: caller}, err
}
