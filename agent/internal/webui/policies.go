package webui

import (
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi"
)

// policiesView lists the policies. If Form or Policy is set, it shows that instead.
type policiesView struct {
	Policies []httpapi.Policy
	Notice   string

	// Form is the input for a policy, which has no ID if it is new, and Problem says why it was rejected. Stored is the
	// version that the input has conflicted with.
	Form, Stored *httpapi.Policy
	Problem      string
	Saved        bool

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
		view.Saved = v.q.Has("saved")
		if v.q.Has("edit") && !isBuiltIn(view.Policy.ID) {
			view.Form = view.Policy
			break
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
	err := v.savePolicy(&form)
	view := &policiesView{Form: &form}
	switch {
	case err == nil:
		return v.showSavedPolicy(form.Name)
	case backend.CodeOf(err) == backend.Conflict:
		return v.policyConflict(&form)
	case backend.CodeOf(err) == backend.Unauthorized:
		return err
	case inputProblem(err) != "":
		view.Problem = inputProblem(err)
		return v.show(http.StatusBadRequest, "policies", "Policies", view)
	}
	why := explain(err)
	view.Problem = why.What + " " + why.Why
	f := v.bareFrame("Policies", "policies")
	f.Body = view
	return v.render(statusOf(err), "policies", f)
}

func (v *request) showSavedPolicy(name string) error {
	return v.redirect("policies?" + url.Values{"name": {name}}.Encode() + "&saved")
}

// savePolicy creates a policy, or replaces the version that the form names.
func (v *request) savePolicy(form *httpapi.Policy) (err error) {
	form.ID = v.r.PostFormValue("id")
	if form.ID == "" {
		_, err = v.agent.PutPolicy(v.ctx, *form)
		return err
	}
	if form.ModifyIndex, err = strconv.ParseUint(v.r.PostFormValue("cas"), 10, 64); err != nil {
		return backend.Errorf(backend.Invalid, "", "The form is missing the policy's version. Open the policy again.")
	}
	form.Datacenters = v.r.PostForm["datacenter"]
	_, err = v.agent.ReplacePolicy(v.ctx, *form)
	return err
}

// policyConflict shows the stored policy above the user's, which is then based on it.
func (v *request) policyConflict(form *httpapi.Policy) error {
	all, err := v.agent.Policies(v.ctx)
	if err != nil {
		return err
	}
	view := &policiesView{Form: form}
	if !slices.ContainsFunc(all, func(p httpapi.Policy) bool { return p.ID == form.ID }) {
		form.ID, view.Problem = "", "The policy was deleted after you opened it. You can create it again, but no token will have it."
		return v.show(http.StatusConflict, "policies", "Policies", view)
	}
	if view.Stored, err = v.agent.Policy(v.ctx, form.ID); err != nil {
		return err
	}
	if now := view.Stored; now.Name == form.Name && now.Description == form.Description && now.Rules == form.Rules {
		return v.showSavedPolicy(form.Name) // as after an unknown outcome
	}
	form.ModifyIndex, form.Datacenters = view.Stored.ModifyIndex, view.Stored.Datacenters
	view.Problem = "The policy was modified after you opened it, so nothing was saved. Saving again replaces the current version."
	return v.show(http.StatusConflict, "policies", "Policies", view)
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
