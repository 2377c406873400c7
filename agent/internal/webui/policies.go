package webui

import (
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/chord-plugin/chord-plugin/httpapi"
)

// policiesView lists the policies. If Form or Policy is set, it shows that instead.
type policiesView struct {
	Policies []httpapi.Policy
	Notice   string

	// Form is the input for a new policy, and Problem says why it was rejected.
	Form    *httpapi.Policy
	Problem string

	Policy *httpapi.Policy
	Tokens int      // the number of tokens to which Policy is attached
	Roles  []string // the roles to which it is attached
	Delete bool     // the deletion of Policy awaits confirmation
}

func (v *request) policies() error {
	all, err := v.agent.Policies(v.ctx)
	if err != nil {
		return err
	}
	view := &policiesView{Policies: all}
	switch name := v.q.Get("name"); {
	case v.q.Has("new"):
		view.Form = &httpapi.Policy{}
	case v.q.Has("deleted"):
		view.Notice = "The policy is deleted. Its tokens lose its permissions within seconds."
	case slices.ContainsFunc(all, func(p httpapi.Policy) bool { return p.Name == name }):
		if view.Policy, err = v.agent.Policy(v.ctx, name); err != nil {
			return err
		}
		tokens, err := v.agent.Tokens(v.ctx)
		if err != nil {
			return err
		}
		roles, err := v.agent.Roles(v.ctx)
		if err != nil {
			return err
		}
		for _, r := range roles {
			if hasPolicy(r.Policies, name) {
				view.Roles = append(view.Roles, r.Name)
			}
		}
		view.Tokens, view.Delete = len(withPolicy(tokens, name)), v.q.Get("ask") == "delete"
	case name != "":
		view.Notice = "There is no policy with this name."
	}
	return v.show(http.StatusOK, "policies", "Policies", view)
}

// submitPolicies handles the forms of the policies view.
func (v *request) submitPolicies() error {
	if id := v.r.PostFormValue("delete"); id != "" {
		return v.deletePolicy(id)
	}
	form := httpapi.Policy{
		Name: strings.TrimSpace(v.r.PostFormValue("name")), Description: v.r.PostFormValue("description"),
		Rules: strings.ReplaceAll(v.r.PostFormValue("rules"), "\r\n", "\n"),
	}
	_, err := v.agent.PutPolicy(v.ctx, form)
	if problem := inputProblem(err); problem != "" {
		return v.show(http.StatusBadRequest, "policies", "Policies", &policiesView{Form: &form, Problem: problem})
	}
	if err != nil {
		return err
	}
	return v.redirect("policies?" + url.Values{"name": {form.Name}}.Encode())
}

// deletePolicy takes an ID, so that it spares a policy that has taken the name since the user confirmed.
func (v *request) deletePolicy(id string) error {
	all, err := v.agent.Policies(v.ctx)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(all, func(p httpapi.Policy) bool { return p.ID == id }) {
		return v.show(http.StatusConflict, "policies", "Policies", &policiesView{Policies: all, Notice: "This policy had already been deleted."})
	}
	if err := v.agent.DeletePolicy(v.ctx, id); err != nil {
		return err
	}
	return v.redirect("policies?deleted")
}
