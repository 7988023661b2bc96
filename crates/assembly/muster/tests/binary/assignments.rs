//! CLI tests for assignments: `--wait` prints the final state, no selector matches all agents by accident, and invalid
//! actions are rejected before a plan.

use crate::configs::{BASE_CONFIG, json, run, run_err, run_ok, start_with_demo_agent, write};
use crate::process::{Sandbox, wait_until_some};

#[test]
fn waiting_commands_print_the_final_state() {
    let sandbox = Sandbox::new();
    let (server, uid) = start_with_demo_agent(&sandbox);
    write(&sandbox, "otel.yaml", BASE_CONFIG);
    run_ok(&sandbox, &["configs", "apply", "-f", "otel.yaml"]);
    let create =
        ["assignments", "create", "otel", "-l", "service.name=demo-agent", "--soak=0s", "--yes", "--wait"];
    let created = json(&sandbox, &create);
    assert_eq!(
        (&created["state"], &created["progress"]["applied"]),
        (&"done".into(), &1.into()),
        "{created}"
    );
    let id = created["id"].as_str().unwrap();

    write(&sandbox, "otel.yaml", &BASE_CONFIG.replace("grpc: null", "http: null"));
    run_ok(&sandbox, &["configs", "apply", "-f", "otel.yaml"]);
    let moved = json(&sandbox, &["assignments", "set-revision", "otel", "2", "--yes", "--wait"]);
    assert_eq!((&moved["state"], &moved["settled_revision"]), (&"done".into(), &2.into()), "{moved}");

    // The demo agent rejects an unknown component: the paused state is printed, and the exit code reflects it.
    write(&sandbox, "otel.yaml", &BASE_CONFIG.replace("debug", "nosuch"));
    run_ok(&sandbox, &["configs", "apply", "-f", "otel.yaml"]);
    let bad_revision =
        ["assignments", "set-revision", id, "3", "--on-failure=pause", "--yes", "--wait", "-o", "json"];
    let (code, out, err) = run(&sandbox, &bad_revision);
    assert_eq!(code, 5, "{out} {err}");
    let paused: serde_json::Value = serde_json::from_str(&out).unwrap();
    assert_eq!((&paused["state"], &paused["pause"]["kind"]), (&"paused".into(), &"failed".into()));
    let aborted = json(&sandbox, &["assignments", "abort", id, "--yes"]);
    assert_eq!(aborted["state"], "aborted");

    for (verb, reason) in [("resume", "only a paused rollout"), ("abort", "there is no rollout to abort")] {
        for flags in [&["--yes"][..], &["--dry-run"], &[]] {
            let (code, out, err) = run(&sandbox, &[&["assignments", verb, id], flags].concat());
            assert_eq!((code, out.as_str()), (1, ""), "no plan: {err}");
            assert!(err.contains("is aborted") && err.contains(reason), "{err}");
        }
    }
    assert!(run_err(&sandbox, &["assignments", "pause", id], 1).contains("is aborted"));
    let plan = run_ok(&sandbox, &["assignments", "rm", id, "--clear", "--dry-run"]);
    assert!(plan.contains(&uid) && plan.contains("demo-agent"), "{plan}");
    let removed = run_ok(&sandbox, &["assignments", "rm", id, "--clear", "--yes", "--wait"]);
    assert!(removed.contains(" removed"), "{removed}");
    run_err(&sandbox, &["assignments", "show", id], 3);
    server.stop();
}

#[test]
fn one_command_saves_and_rolls_out_and_only_a_rolled_back_revision_is_dismissed() {
    let sandbox = Sandbox::new();
    let (server, _) = start_with_demo_agent(&sandbox);
    let roll_out = ["configs", "rollout", "otel", "-f", "otel.yaml", "--soak=0s", "--yes", "--wait"];
    let with = |flag: &'static str| [&roll_out[..], &[flag]].concat();
    write(&sandbox, "otel.yaml", BASE_CONFIG);
    assert!(run_err(&sandbox, &roll_out, 2).contains("--selector"));
    run_err(&sandbox, &["configs", "show", "otel"], 3);
    assert_eq!(json(&sandbox, &with("--all"))["settled_revision"], 1);

    write(&sandbox, "otel.yaml", &BASE_CONFIG.replace("grpc: null", "http: null"));
    assert!(run_ok(&sandbox, &with("--dry-run")).contains("revision 2 (--dry-run)"));
    run_err(&sandbox, &["configs", "show", "otel", "--revision=2"], 3);
    assert_eq!(json(&sandbox, &roll_out)["settled_revision"], 2);

    write(&sandbox, "otel.yaml", &BASE_CONFIG.replace("debug", "nosuch"));
    assert_eq!(run(&sandbox, &roll_out).0, 5);
    let shown = || run_ok(&sandbox, &["rollouts", "status", "otel"]);
    wait_until_some(shown, || shown().contains("Next: muster rollouts dismiss 1").then_some(()));
    let dismiss = ["rollouts", "dismiss", "1", "--yes", "--wait"];
    assert_eq!(json(&sandbox, &dismiss)["revision"], 2);
    assert!(run_err(&sandbox, &dismiss, 1).contains("only one that was rolled back"));

    run_ok(&sandbox, &["configs", "rollout", "otel", "-l", "env=stage", "--yes"]);
    assert!(run_err(&sandbox, &roll_out, 2).contains("-l 'env=stage'"));
    server.stop();
}

#[test]
fn empty_selector_does_not_select_all_agents() {
    let sandbox = Sandbox::new();
    let (server, _) = start_with_demo_agent(&sandbox);
    write(&sandbox, "otel.yaml", BASE_CONFIG);
    run_ok(&sandbox, &["configs", "apply", "-f", "otel.yaml"]);
    let id =
        run_ok(&sandbox, &["assignments", "create", "otel", "--all", "--soak=0s", "--yes", "-o", "name"]);
    let id = id.trim();
    for command in [
        &["assignments", "create", "otel", "-l", "", "--yes"][..],
        &["assignments", "create", "otel", "--selector= ", "--yes"],
        &["assignments", "preview", "otel", "-l", ""],
        &["assignments", "set", id, "-l", "", "--yes"],
        &["labels", "apply", "a=b", "-l", "", "--yes"],
    ] {
        let err = run_err(&sandbox, command, 2);
        assert!(err.contains("every agent") && err.contains("--all"), "{err}");
    }
    for command in [&["assignments", "create", "otel", "--yes"][..], &["labels", "set", "a=b", "--yes"]] {
        assert_eq!(sandbox.run(command).status.code(), Some(2), "{command:?}");
    }
    assert_eq!(json(&sandbox, &["assignments", "list"])["total"], 1);
    server.stop();
}

#[test]
fn change_that_reaches_no_agent_warns() {
    let sandbox = Sandbox::new();
    let (server, uid) = start_with_demo_agent(&sandbox);
    write(&sandbox, "otel.yaml", BASE_CONFIG);
    run_ok(&sandbox, &["configs", "apply", "-f", "otel.yaml"]);
    let no_match = ["-l", "service.name=nobody"];
    let create = [&["assignments", "create", "otel"], &no_match[..]].concat();
    let (code, out, err) = run(&sandbox, &[&create[..], &["--dry-run"]].concat());
    assert!(
        code == 0 && out.contains("No agents currently match.") && err.contains("warning: "),
        "{out} {err}"
    );
    let (code, out, err) = run(&sandbox, &[&create[..], &["--yes", "-o", "json"]].concat());
    assert!(code == 0 && err.contains("warning: the selector currently matches no agents"), "{out} {err}");
    let created: serde_json::Value = serde_json::from_str(&out).unwrap();
    let (_, _, err) =
        run(&sandbox, &["assignments", "set-revision", created["id"].as_str().unwrap(), "1", "--yes"]);
    assert!(err.contains("warning: the selector currently matches no agents"), "{err}");

    let labels = [&["labels", "set", "a=b"], &no_match[..], &["--yes"]].concat();
    assert!(run_err(&sandbox, &labels, 3).contains("no agent matches service.name=nobody"));
    assert!(run_err(&sandbox, &["agents", "unset", &uid], 3).contains("is not pinned"));
    for list in ["agents", "assignments"] {
        let err = run_err(&sandbox, &[list, "list", "--config", "nope"], 3);
        assert!(err.contains("there is no configuration \"nope\""), "{err}");
    }
    run_err(&sandbox, &["views", "create", "v", "--config", "nope"], 3);
    server.stop();
}

#[test]
fn an_assignment_is_changed_with_a_plan_and_by_its_configurations_name() {
    let sandbox = Sandbox::new();
    let (server, _) = start_with_demo_agent(&sandbox);
    write(&sandbox, "otel.yaml", BASE_CONFIG);
    run_ok(&sandbox, &["configs", "apply", "-f", "otel.yaml"]);
    run_ok(&sandbox, &["assignments", "create", "otel", "-l", "env=none", "--yes"]);
    let set = [
        "assignments",
        "set",
        "otel",
        "--selector",
        "service.name=demo-agent",
        "--priority",
        "-5",
        "--batch",
        "20",
    ];
    let plan = run_ok(&sandbox, &[&set[..], &["--dry-run"]].concat());
    for line in [
        "selector: env=none -> service.name=demo-agent",
        "priority: 0 -> -5",
        "batches: 10 % -> 20 %",
        "1 agent matches",
    ] {
        assert!(plan.contains(line), "{line}: {plan}");
    }
    assert!(run_err(&sandbox, &set, 2).contains("confirmation without a terminal"));
    let changed = json(&sandbox, &[&set[..], &["--yes"]].concat());
    assert_eq!((&changed["priority"], &changed["batch_percent"]), (&(-5).into(), &20.into()), "{changed}");
    assert_eq!(changed["selector"], "service.name=demo-agent");
    assert!(run_ok(&sandbox, &[&set[..], &["--yes"]].concat()).contains(" unchanged"));
    assert_eq!(sandbox.run(&["assignments", "set", "otel"]).status.code(), Some(2));
    assert_eq!(json(&sandbox, &["assignments", "set", "otel", "--all", "--yes"])["selector"], "");

    run_ok(&sandbox, &["assignments", "create", "otel", "-l", "env=other", "--yes"]);
    assert!(run_err(&sandbox, &["assignments", "show", "otel"], 2).contains("several rollouts use otel"));
    run_err(&sandbox, &["assignments", "show", "nope"], 3);
    run_err(&sandbox, &["assignments", "show", "999"], 3);
    server.stop();
}

#[test]
fn an_agent_is_found_by_its_host_and_a_pattern_in_a_selector_gets_a_hint() {
    let sandbox = Sandbox::new();
    let (server, uid) = start_with_demo_agent(&sandbox);
    let host = json(&sandbox, &["agents", "list"])["items"][0]["host"].clone();
    assert_eq!(json(&sandbox, &["agents", "show", host.as_str().unwrap()])["instance_uid"], uid);
    for (selector, is_hinted) in
        [("host.name=~web", true), ("host.name=web*", true), ("a>1", false), ("a='~b'", false)]
    {
        let (code, _, err) = run(&sandbox, &["agents", "list", "-l", selector]);
        assert_eq!((code, err.contains("key in (a,b)")), (0, is_hinted), "{selector}: {err}");
    }
    server.stop();
}

#[test]
fn rollback_defaults_to_the_settled_revision_and_retry_keeps_the_batch_size() {
    let sandbox = Sandbox::new();
    let (server, _) = start_with_demo_agent(&sandbox);
    for exporter in ["debug", "skipped", "nosuch"] {
        write(&sandbox, "otel.yaml", &BASE_CONFIG.replace("debug", exporter));
        run_ok(&sandbox, &["configs", "apply", "-f", "otel.yaml"]);
    }
    let created =
        run_ok(&sandbox, &["assignments", "create", "otel", "--all", "--revision=1", "--batch=100", "--yes"]);
    assert!(created.contains(" of 1 agents"), "{created}");
    assert!(run_err(&sandbox, &["assignments", "rollback", "1"], 1).contains("no earlier revision"));
    let shown = || json(&sandbox, &["assignments", "show", "1"]);
    wait_until_some(|| shown().to_string(), || (shown()["settled_revision"] == 1).then_some(()));
    assert_eq!(
        run(&sandbox, &["assignments", "set-revision", "1", "3", "--batch=10", "--yes", "--wait"]).0,
        5
    );
    assert_eq!(run(&sandbox, &["assignments", "retry", "1", "--yes", "--wait"]).0, 5, "it still fails");
    assert!(run_ok(&sandbox, &["assignments", "show", "1"]).contains(" 10 % each"));
    assert_eq!(json(&sandbox, &["assignments", "rollback", "1", "--yes", "--wait"])["revision"], 1);
    server.stop();
}

#[test]
fn rollback_skips_a_rejected_revision_and_asks_when_no_earlier_one_ran() {
    let sandbox = Sandbox::new();
    let (server, _) = start_with_demo_agent(&sandbox);
    let edits = [("debug", "unused"), ("debug", "debug"), ("debug", "nosuch"), ("grpc: null", "http: null")];
    for (from, to) in edits {
        write(&sandbox, "otel.yaml", &BASE_CONFIG.replace(from, to));
        run_ok(&sandbox, &["configs", "apply", "-f", "otel.yaml"]);
    }
    run_ok(
        &sandbox,
        &["assignments", "create", "otel", "--all", "--revision=2", "--soak=0s", "--yes", "--wait"],
    );
    assert_eq!(run(&sandbox, &["assignments", "set-revision", "otel", "3", "--yes", "--wait"]).0, 5);
    run_ok(&sandbox, &["assignments", "set-revision", "otel", "4", "--yes", "--wait"]);
    assert_eq!(json(&sandbox, &["rollback", "otel", "--yes"])["revision"], 2);
    let refusal = run_err(&sandbox, &["rollback", "otel", "--yes"], 1);
    assert!(refusal.contains("muster rollouts rollback 1 REVISION"), "{refusal}");
    server.stop();
}

#[test]
fn creating_a_rolled_back_rollout_again_leaves_one_rollout() {
    let sandbox = Sandbox::new();
    let (server, _) = start_with_demo_agent(&sandbox);
    let create = ["rollouts", "create", "otel", "--all", "--soak=0s", "--yes", "--wait"];
    for (exporter, code) in [("nosuch", 5), ("debug", 0)] {
        write(&sandbox, "otel.yaml", &BASE_CONFIG.replace("debug", exporter));
        run_ok(&sandbox, &["configs", "apply", "-f", "otel.yaml"]);
        assert_eq!(run(&sandbox, &create).0, code, "{exporter}");
    }
    assert_eq!(run_ok(&sandbox, &["rollouts", "list", "-o", "name"]).trim(), "1");
    // A rollout that another with its selector outranks is no choice.
    run_ok(&sandbox, &["rollouts", "create", "otel", "--all", "--yes"]);
    assert_eq!(json(&sandbox, &["configs", "rollout", "otel", "--yes"])["id"], "1");
    server.stop();
}

#[test]
fn waiting_fails_if_no_agent_can_take_the_change_but_not_if_none_matches() {
    let sandbox = Sandbox::new();
    let (server, _) = start_with_demo_agent(&sandbox);
    write(&sandbox, "tool", "binary");
    run_ok(&sandbox, &["packages", "upload", "tool", "1.0", "tool"]);
    let rollout = ["packages", "rollout", "tool", "1.0", "--yes", "--wait"];
    let (code, out, err) = run(&sandbox, &[&rollout[..], &["-l", "env=later"]].concat());
    assert!(
        code == 0 && out.contains("has ended (no agents)") && err.contains("arrive later"),
        "{out} {err}"
    );
    let (code, out, err) = run(&sandbox, &[&rollout[..], &["--all"]].concat());
    assert!(
        code == 5 && out.contains("has ended (not supported)") && err.contains("--package-key"),
        "{out} {err}"
    );
    for command in [&["assignments", "list"][..], &["assignments", "show", "2"]] {
        let out = run_ok(&sandbox, command);
        assert!(out.contains("warning (not supported)"), "{out}");
    }

    let retry = ["assignments", "retry", "1", "--accept-drop"];
    let (code, _, err) = run(&sandbox, &[&retry[..], &["95%"]].concat());
    assert!(code == 2 && err.contains("such as logs=95%"), "{err}");
    let plan = run_ok(&sandbox, &[&retry[..], &["logs=95%", "--dry-run"]].concat());
    assert!(plan.contains("will accept up to 95% less logs"), "{plan}");
    assert!(!run_ok(&sandbox, &["assignments", "show", "1"]).contains("less logs"));
    run_ok(&sandbox, &[&retry[..], &["logs=95%", "--yes", "--wait"]].concat());
    assert!(run_ok(&sandbox, &["assignments", "show", "1"]).contains("up to 95% less logs"));
    server.stop();
}

#[test]
fn rollback_has_its_own_usage_and_the_help_of_clear_says_that_it_stops_collectors() {
    let sandbox = Sandbox::new();
    assert!(run(&sandbox, &["assignments", "rollback"]).2.contains("muster rollouts rollback"));
    let help = run_ok(&sandbox, &["assignments", "rm", "--help"]);
    assert!(help.split_whitespace().collect::<Vec<_>>().join(" ").contains("stops supervised Collectors"));
}
