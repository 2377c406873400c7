package webui

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/chord-plugin/chord-plugin/agent/internal/activeserver"
	"github.com/chord-plugin/chord-plugin/backend"
)

const modifiedKeyProblem = "The key was modified after you opened it, so it was not deleted. This is its current value."

func (v *request) delete(key string) error {
	cas, err := strconv.ParseUint(v.r.PostFormValue("cas"), 10, 64)
	if err != nil {
		return backend.Errorf(backend.Invalid, key, "the form is missing the key's version; open the key again")
	}
	if v.affectsServer(activeserver.OfKey(key)) {
		return v.showKeys(http.StatusConflict, &keysView{Key: key, Problem: serverKeyProblem})
	}
	err = v.agent.Delete(v.ctx, key, backend.DeleteOptions{If: backend.IfIndex(cas)})
	if backend.CodeOf(err) == backend.Conflict {
		var now *backend.Entry
		if now, err = v.agent.Get(v.ctx, key, backend.GetOptions{}); now != nil { // Otherwise it is already gone.
			return v.showKeys(http.StatusConflict, &keysView{Key: key, Entry: now, loaded: true, Problem: modifiedKeyProblem})
		}
	}
	if err != nil {
		return err
	}
	return v.redirect((&keysView{Folder: folderOf(key), Starts: v.q.Get("starts"), After: v.q.Get("after")}).ListURL())
}

func (v *request) deleteFolder(folder string) error {
	if folder == "" || v.r.PostFormValue("confirm") != folder {
		return v.showKeys(http.StatusBadRequest, &keysView{Folder: folder, Ask: "delete", Problem: fmt.Sprintf("Type %s to confirm.", visible(folder))})
	}
	if v.affectsServer(activeserver.OfTree(folder)) {
		return v.showKeys(http.StatusConflict, &keysView{Folder: folder, Problem: serverKeyProblem})
	}
	ctx, cancel := context.WithTimeout(v.ctx, apiTimeout/2) // leave time to show the progress
	defer cancel()
	err := v.agent.DeleteTree(ctx, folder)
	var e *backend.Error
	if errors.As(err, &e) && e.Code == backend.UnknownOutcome {
		ctx, cancel := context.WithTimeout(v.r.Context(), apiTimeout) // v.ctx may be about to expire
		defer cancel()
		v.ctx = ctx
		return v.showKeys(http.StatusAccepted, &keysView{Folder: folder, Ask: "delete", Partial: true})
	}
	if err != nil {
		return err
	}
	return v.redirect("keys?" + url.Values{"under": {folderOf(strings.TrimSuffix(folder, "/"))}}.Encode())
}
