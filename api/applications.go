package api

import (
	"cmp"
	"context"
	"net/http"
	"strings"
	"unicode/utf8"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

// Applications asks all gateways about the clients of their application listeners. Each method returns within seconds.
type Applications interface {
	// ListApplications returns a summary of all, or with an id that one in full.
	ListApplications(ctx context.Context, id string) client.ApplicationList
	DisconnectApplication(ctx context.Context, id fsm.ApplicationID)
}

// confirmingApplications are Applications that return the gateways that did not confirm a disconnect.
type confirmingApplications interface {
	DisconnectEverywhere(ctx context.Context, id fsm.ApplicationID) (unconfirmed []string)
}

// unsubscribingApplications are Applications that remove the filters of a removed application at its brokers. The
// finding names the brokers at which that failed; nil means none.
type unsubscribingApplications interface {
	UnsubscribeRemoved(ctx context.Context, record *fsm.Application) *client.Finding
}

// pagingApplications are Applications that list any number of filters. found is false for an unknown application.
type pagingApplications interface {
	ListApplicationFilters(ctx context.Context, id, after string) (page client.FilterList, found bool)
}

// ApplicationPath is the part of a path that names an application.
type ApplicationPath struct {
	Application string `path:"application" doc:"Id of an application, as in the list"`
}

func (a *API) registerApplications() {
	const path = "/v1/applications/{application}"
	register(a, RoleRead,
		read("list-applications", "/v1/applications", "List applications that are connected, persistent or lately failed"),
		func(ctx context.Context, _ *struct{}) (*answer[client.ApplicationList], error) {
			return list(a.tables.Index(), a.listApplications(ctx, "")), nil
		})
	register(a, RoleRead, read("get-application", path, "Get an application with its filters and brokers"), a.getApplication)
	register(a, RoleRead, read("list-application-filters", path+"/filters", "List all filters of an application, in pages"),
		a.listApplicationFilters)
	register(a, RoleOperate,
		op("remove-application", http.MethodDelete, path, "Disconnect an application and forget its subscriptions"),
		a.removeApplication)
}

func (a *API) listApplications(ctx context.Context, id string) client.ApplicationList {
	if a.opts.Applications == nil {
		return client.ApplicationList{Items: []client.Application{}}
	}
	return a.opts.Applications.ListApplications(ctx, id)
}

func (a *API) getApplication(ctx context.Context, in *getApplicationInput) (*answer[client.Application], error) {
	index, found := a.tables.Index(), a.listApplications(ctx, in.Application)
	if len(found.Items) > 0 && found.Items[0].ID == in.Application {
		a.addChecks(ctx, &found.Items[0], in)
		return list(index, found.Items[0]), nil
	}
	return nil, explainMissingApplication(found.Coverage)
}

func explainMissingApplication(asked client.Coverage) error {
	if asked.Partial {
		return newProblem(http.StatusServiceUnavailable, client.CodeUnreachable,
			"no such application on the gateways that answered, but not all did")
	}
	return fsm.NewError(fsm.CodeNotFound, "", "no such application")
}

type applicationFiltersInput struct {
	ApplicationPath
	Cursor string `query:"cursor" maxLength:"1024" doc:"next_cursor of the previous page"`
}

func (a *API) listApplicationFilters(ctx context.Context, in *applicationFiltersInput) (*answer[client.FilterList], error) {
	paging, ok := a.opts.Applications.(pagingApplications)
	if !ok || !utf8.ValidString(in.Application) {
		return nil, explainMissingApplication(client.Coverage{})
	}
	index := a.tables.Index()
	page, found := paging.ListApplicationFilters(ctx, in.Application, strings.ToValidUTF8(in.Cursor, ""))
	if !found {
		return nil, explainMissingApplication(page.Coverage)
	}
	return list(index, page), nil
}

type removeApplicationInput struct {
	ApplicationPath
	ChangeParams
}

func (a *API) removeApplication(ctx context.Context, in *removeApplicationInput) (*answer[client.WriteResult], error) {
	if _, p := in.timeout(); p != nil {
		return nil, p
	}
	found, err := a.getApplication(ctx, &getApplicationInput{ApplicationPath: in.ApplicationPath})
	if err != nil {
		return nil, err
	}
	id := fsm.ApplicationID{Listener: found.Body.Listener, User: found.Body.User, ClientID: found.Body.ClientID}
	out := list(found.Index, client.WriteResult{Index: found.Index})
	if in.DryRun { // nothing waits for an application without a record
		infoFrom(ctx).outcome, out.Body = "dry_run", client.WriteResult{Assessment: &client.Assessment{Findings: []client.Finding{}}}
	}
	var record *fsm.Application
	if found.Body.Persistent {
		a.catchUpBriefly(ctx)
		record = a.tables.Topology().Application(id)
		if out, err = a.change(ctx, &fsm.RemoveApplication{ID: id}, in.ChangeParams, 0, false); err != nil {
			return nil, err
		}
	}
	if in.DryRun {
		return out, nil
	}
	confirming, ok := a.opts.Applications.(confirmingApplications)
	if !ok {
		a.opts.Applications.DisconnectApplication(ctx, id)
	} else if silent := confirming.DisconnectEverywhere(ctx, id); len(silent) > 0 {
		return nil, newProblem(http.StatusServiceUnavailable, client.CodeUnreachable, "the application has no record now, "+
			"but it may still be connected and subscribed: no answer from gateway "+strings.Join(silent, ", "))
	}
	if brokers, ok := a.opts.Applications.(unsubscribingApplications); ok && record != nil {
		// Nobody can repeat this step, because the record is gone.
		if f := brokers.UnsubscribeRemoved(context.WithoutCancel(ctx), record); f != nil {
			out.Body.Assessment = cmp.Or(out.Body.Assessment, &client.Assessment{})
			out.Body.Assessment.Findings = append(out.Body.Assessment.Findings, *f)
		}
	}
	return out, nil
}
