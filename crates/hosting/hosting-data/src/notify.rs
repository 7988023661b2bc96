//! Tells the rest of the server about changes to a project's data.

use hosting_model::hosting::ProjectSnapshot;

use crate::Context;

/// Notifies consoles, the task dispatcher and the background task.
pub(crate) fn notify_changed(context: &Context, project: &str) {
    context.services.tasks.changed.send_replace(());
    context.hub.projects_changed([project.to_owned()]);
}

/// Tells the project's hosts, the ingress, the controller and consoles that its volumes have changed.
pub(crate) fn notify_project(context: &Context, snapshot: &ProjectSnapshot) {
    let services = &context.services;
    for host in snapshot.hosts() {
        services.live.state_changed(host);
    }
    services.ingress.project_changed(&snapshot.project.id);
    services.enqueue_reconcile(snapshot.project.id.clone());
    notify_changed(context, &snapshot.project.name);
}
