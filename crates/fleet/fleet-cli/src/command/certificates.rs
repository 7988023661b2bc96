//! `muster certificates`.

use cli_base::args::Global;
use cli_base::confirmation::{confirm_changes, confirm_changes_as};
use cli_base::failure::{Failure, Kind};
use cli_base::input::duration;
use cli_base::output;
use cli_base::output::{pluralize, sanitize};
use cli_base::runtime::runtime;
use fleet_api::trust::{
    AgentCredential, AgentTrust, ApprovalRule, HeldCredential, TrustDecision, TrustOutcome,
    TrustPolicyChange, TrustStatus,
};

use super::agent_commands::{cell, read_limited, resolve};
use super::agents::resolve_uid;
use super::selection;
use crate::args::agents::AgentsShow;
use crate::args::certificates::{
    CertificatesArgs, CertificatesVerb as Verb, CommonArgs, DecisionArgs, PolicyArgs, RuleArgs,
};
use crate::client;

const MAX_CA_FILE_BYTES: usize = 48 * 1024;

/// Manages approvals, per-agent credentials and the client CA.
pub fn certificates(args: CertificatesArgs, global: &Global) -> Result<(), Failure> {
    runtime()?.block_on(run(args.verb, global))
}

async fn run(verb: Verb, global: &Global) -> Result<(), Failure> {
    let connect = |common: &CommonArgs| client(&common.connection, global);
    match verb {
        Verb::Status(common) => print_status(&common, &connect(&common)?.trust_status().await?),
        Verb::List { state, common } => list(state, &common, global).await,
        Verb::Pending(common) => list(Some("pending".to_owned()), &common, global).await,
        Verb::Show(args) => show(args, global).await,
        Verb::Approve { decision, csr_fingerprint } => {
            decide("approve", decision, csr_fingerprint, global).await
        }
        Verb::Reject(args) => decide("reject", args, None, global).await,
        Verb::Revoke(args) => decide("revoke", args, None, global).await,
        Verb::Reset(args) => decide("reset", args, None, global).await,
        Verb::Rotate(args) => decide("rotate", args, None, global).await,
        Verb::Policy(args) => policy(args, global).await,
        Verb::AddRule(args) => add_rule(args, global).await,
        Verb::RemoveRule { name, common } => {
            print_status(&common, &connect(&common)?.remove_approval_rule(&name).await?)
        }
        Verb::RotateCa { confirmation, common } => {
            let client = connect(&common)?;
            if !confirm_changes(
                confirmation,
                "Create a new client CA. Every agent with a certificate reconnects with a new one.",
            )? {
                return Ok(());
            }
            print_status(&common, &client.rotate_client_ca().await?)
        }
        Verb::RetireCa { id, force, common } => {
            print_status(&common, &connect(&common)?.retire_client_ca(&id, force).await?)
        }
    }
}

async fn decide(
    action: &str,
    args: DecisionArgs,
    csr_fingerprint: Option<String>,
    global: &Global,
) -> Result<(), Failure> {
    let (plan, done, precondition) = match action {
        "approve" if csr_fingerprint.is_some() => {
            ("Approve", "Approved", "has a pending CSR with this fingerprint")
        }
        "approve" => ("Approve", "Approved", "is waiting for approval"),
        "reject" => ("Reject", "Rejected", "is waiting for approval"),
        "revoke" => ("Disconnect and revoke", "Revoked", "still has access"),
        "reset" => {
            ("Discard the approval and credentials of", "Reset", "has been approved, rejected or revoked")
        }
        _ => ("Rotate the credentials of", "Rotating the credentials of", "has a credential of its own"),
    };
    let (client, format) = (client(&args.common.connection, global)?, args.common.output.format);
    let (agents, selector) = resolve(&client, &args.targets).await?;
    let needs_confirmation =
        args.confirmation.dry_run || selector.is_some() || matches!(action, "revoke" | "reset");
    let mut decision =
        TrustDecision { action: action.to_owned(), agents, selector, csr_fingerprint, dry_run: true };
    let sentence = |verb: &str, outcome: &TrustOutcome| {
        format!(
            "{verb} {}.{}",
            pluralize(outcome.changed, "agent", "agents"),
            held_credentials(&outcome.destinations)
        )
    };
    if needs_confirmation {
        if action == "reset" {
            output::warning(
                "an agent with its own credential may stay offline until it is restarted on its host",
            );
        }
        let preview = client.decide_trust(&decision).await?;
        if !confirm_changes_as(args.confirmation, format, &preview, &sentence(plan, &preview))? {
            return Ok(());
        }
    }
    decision.dry_run = false;
    let outcome = client.decide_trust(&decision).await?;
    if outcome.changed == 0 {
        return Err(Failure::new(
            Kind::Conflict,
            format!("nothing to {action}: no selected agent {precondition}"),
        )
        .hint("See `muster certificates list`."));
    }
    output::value(format, &outcome, || sentence(done, &outcome), Vec::new)
}

/// The lines that follow a revocation: each destination with the step that rotates its credential.
pub(super) fn held_credentials(destinations: &[HeldCredential]) -> String {
    if destinations.is_empty() {
        return String::new();
    }
    let mut text = "\nRevoked agents keep their credentials for these destinations. \
        Create a new one at each, take the step below, then revoke the old one there."
        .to_owned();
    for HeldCredential { resource, name, host, next_step, .. } in destinations {
        let host = host.as_ref().map(|host| format!(" ({host})")).unwrap_or_default();
        text.push_str("\n  ");
        text.push_str(&sanitize(&format!("{name} of {resource}{host}: {next_step}")));
    }
    text
}

async fn policy(args: PolicyArgs, global: &Global) -> Result<(), Failure> {
    let pem = args.bootstrap_ca.as_deref().map(|path| read_limited(path, MAX_CA_FILE_BYTES)).transpose()?;
    let pem = pem.map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
    if pem.as_ref().is_some_and(String::is_empty) {
        return Err(Failure::usage("--bootstrap-ca: the file is empty"));
    }
    let lifetime = args.lifetime.as_deref().map(|text| duration("lifetime", text)).transpose()?;
    let change = TrustPolicyChange {
        trust_on_first_use: args.trust_on_first_use,
        require_approval: args.require_approval,
        issue: args.issue,
        lifetime_seconds: lifetime.map(|lifetime| lifetime.as_secs()),
        bootstrap_ca: pem.or(args.no_bootstrap_ca.then(String::new)),
    };
    let client = client(&args.common.connection, global)?;
    let status = match change == TrustPolicyChange::default() {
        true => client.trust_status().await?,
        false => client.change_trust_policy(&change).await?,
    };
    print_status(&args.common, &status)
}

async fn add_rule(args: RuleArgs, global: &Global) -> Result<(), Failure> {
    let selector = selection::optional_selector(args.selector.as_deref(), args.all)?.unwrap_or_default();
    if args.origin == "anonymous" {
        output::warning(
            "agents choose their own attributes: this rule can approve anyone who reaches the OpAMP port",
        );
    }
    let rule = ApprovalRule { name: args.name, origin: args.origin, selector };
    print_status(&args.common, &client(&args.common.connection, global)?.add_approval_rule(&rule).await?)
}

fn print_status(common: &CommonArgs, status: &TrustStatus) -> Result<(), Failure> {
    let TrustStatus { policy, rules, authorities, pending, registered, on_old_credential } = status;
    let switch = |on: bool| if on { "on" } else { "off" }.to_owned();
    let mut parts = vec![fields(&[
        ("Trust on first use", switch(policy.trust_on_first_use)),
        ("Require approval", switch(policy.require_approval)),
        ("Bootstrap CA", switch(!policy.bootstrap_ca.is_empty())),
        ("Issue", policy.issue.clone()),
        ("Lifetime", model::duration::to_text(std::time::Duration::from_secs(policy.lifetime_seconds))),
        ("Pending approval", pending.to_string()),
        ("Own credential", format!("{registered} ({on_old_credential} still on the old one)")),
    ])];
    if !rules.is_empty() {
        let rows = rules.iter().map(|rule| {
            vec![rule.name.clone(), rule.origin.clone(), selection::selector_text(&rule.selector)]
        });
        parts.push(output::table(&["rule", "origin", "selector"], rows));
    }
    if !authorities.is_empty() {
        let rows = authorities.iter().map(|ca| {
            let state = if ca.current { "current" } else { "previous" };
            vec![ca.id.clone(), state.to_owned(), ca.agents.to_string(), ca.created_at.clone()]
        });
        parts.push(output::table(&["ca", "state", "agents", "created"], rows));
    }
    output::value(common.output.format, status, || parts.join("\n\n"), Vec::new)
}

pub(super) fn fields(pairs: &[(&str, String)]) -> String {
    pairs.iter().map(|(name, value)| format!("{name:20}{value}")).collect::<Vec<_>>().join("\n")
}

async fn list(state: Option<String>, common: &CommonArgs, global: &Global) -> Result<(), Failure> {
    let client = client(&common.connection, global)?;
    let mut all = client.trust_agents(state.clone(), None).await?;
    while let Some(cursor) = all.next_cursor.take() {
        let page = client.trust_agents(state.clone(), Some(cursor)).await?;
        all.items.extend(page.items);
        all.next_cursor = page.next_cursor;
    }
    let headers = ["name", "host", "address", "origin", "state", "credential", "instance_uid"];
    let table = || match (all.items.is_empty(), state.as_deref()) {
        (true, Some("pending")) => "No agents are waiting for approval.".to_owned(),
        (true, _) => "No agents match. Agents that only use an enrolment token are not listed.".to_owned(),
        (false, _) => output::table(&headers, all.items.iter().map(row)),
    };
    output::value(common.output.format, &all, table, || {
        all.items.iter().map(|agent| agent.instance_uid.clone()).collect()
    })
}

fn row(agent: &AgentTrust) -> Vec<String> {
    let credential = match (&agent.credential, &agent.offered) {
        _ if agent.csr_fingerprint.is_some() => "CSR pending".to_owned(),
        (Some(used), _) => describe(used),
        (None, Some(offered)) => format!("{} offered", offered.kind),
        (None, None) => "-".to_owned(),
    };
    let AgentTrust { name, host, address, origin, state, instance_uid, .. } = agent;
    vec![
        cell(name),
        cell(host),
        cell(address),
        origin.clone(),
        state.clone(),
        credential,
        instance_uid.clone(),
    ]
}

fn describe(credential: &AgentCredential) -> String {
    format!("{}{} until {}", if credential.old { "old " } else { "" }, credential.kind, credential.expires_at)
}

async fn show(args: AgentsShow, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let agent = client.agent_trust(&resolve_uid(&client, &args.instance_uid).await?).await?;
    let describe_in_full = |credential: &AgentCredential| {
        format!("{}, SHA-256 {}", describe(credential), credential.fingerprint)
    };
    let text = fields(&[
        ("Agent", format!("{} ({})", cell(&agent.name), agent.instance_uid)),
        ("Address", cell(&agent.address)),
        ("Origin", agent.origin.clone()),
        ("State", format!("{} since {}", agent.state, agent.since)),
        ("Decided by", cell(&agent.decided_by)),
        ("Pending CSR", cell(&agent.csr_fingerprint)),
        ("Credential", cell(&agent.credential.as_ref().map(describe_in_full))),
        ("Offered", cell(&agent.offered.as_ref().map(describe_in_full))),
    ]);
    output::value(args.output.format, &agent, || text, || vec![agent.instance_uid.clone()])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_revocation_names_each_destination_with_its_next_step() {
        let held = HeldCredential {
            resource: "edge".into(),
            name: "exporters.otlp".into(),
            host: Some("otlp.example".into()),
            secrets: vec!["key".into()],
            next_step: "muster configs secrets set key".into(),
        };
        assert!(
            held_credentials(&[held])
                .ends_with("\n  exporters.otlp of edge (otlp.example): muster configs secrets set key")
        );
        assert_eq!(held_credentials(&[]), "");
    }
}
