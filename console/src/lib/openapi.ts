// Generated from docs/api/openapi.json by `npm run api`; do not edit.

export type Schema = components['schemas'];
export type paths = Record<string, never>;
export type webhooks = Record<string, never>;
export interface components {
    schemas: {
        /** @description Body of `POST /sign-in/invite`. */
        AcceptInvite: {
            /** @description The `invite` of the link. */
            code: string;
            /** @description The new password, of at least 12 characters. */
            password: string;
            /** @description The `user` of the invite link. */
            username: string;
        };
        /** @description A user account. */
        Account: {
            /** @description Creation time (RFC 3339). */
            created_at: string;
            /** @description Whether the account and its API tokens are disabled. */
            disabled: boolean;
            /** @description The version of what can be edited, for `If-Match`. Present where the item is listed. */
            etag?: string;
            /**
             * @description Returned with a generated password: a link at which the user chooses another one. It works for seven days, until
             *     the password changes.
             */
            invite_url?: string | null;
            /** @description The name to sign in with. */
            name: string;
            /** @description The generated password; returned only once. */
            password?: string | null;
            /** @description `viewer`, `operator` or `admin`. */
            role: components["schemas"]["Role"];
            scope?: components["schemas"]["Scope"] | null;
        };
        /** @description Body of `PATCH /users/{name}`. Omitted fields are unchanged. */
        AccountChange: {
            /** @description Whether the account is disabled. Disabling it revokes its sessions. */
            disabled?: boolean | null;
            password?: components["schemas"]["NewPassword"] | null;
            role?: components["schemas"]["Role"] | null;
            scope?: components["schemas"]["Scope"] | null;
            /** @description `true` removes the scope, so that the role applies everywhere. */
            unscoped?: boolean;
        };
        /** @description Response of `GET /users`. */
        AccountList: {
            /** @description All users, sorted by name. */
            items: components["schemas"]["Account"][];
        };
        /** @enum {string} */
        ActorKind: "user" | "token" | "system";
        /** @description Response of `POST /projects/{project}/additions`. It has either `source` or `files`. */
        Added: {
            /** @description The project's files with the additions. Redeploy the project with them. */
            files: components["schemas"]["TextFile"][];
            /** @description The project's Git source, which deploys them with every commit. A running service's new volume waits for approval. */
            source: string | null;
            /** @description What was assumed or left out. */
            warnings: string[];
        };
        /** @description Body of `POST /projects/{project}/additions`. */
        Additions: {
            /**
             * @description As in `App`.
             * @default []
             */
            databases?: string[];
            /**
             * @description The service that gets the connection variables and the volumes. Default: `web`, or the only likely one. Given
             *     alone, it gets the variables of the databases that were added before.
             * @default null
             */
            service?: string | null;
            /**
             * @description Paths in the service's container that get a volume.
             * @default []
             */
            volumes?: string[];
        };
        /** @description In a deploy request: adopt a project that Docker Compose runs. Requires a host that permits host access. */
        Adopt: {
            /** @description The project directory on the host. Defaults to the one that its containers record. */
            directory?: string | null;
            /** @description The host's name or id. */
            host: string;
            /** @description The project's name under Docker Compose. */
            project: string;
        };
        /** @description Response of `GET /projects/{project}/adoption`. */
        Adoption: {
            /** @description The host that the project was adopted on; `null` if it was not adopted. */
            host: string | null;
            /** @description Relative bind mounts, such as `./data`, that are used in place. Paths that overlap one are never uploaded. */
            paths: string[];
        };
        /** @description A package or connection profile that is assigned to an agent. */
        AgentAssignment: {
            /** @description The assignment's ID. */
            assignment: string;
            /** @description `package/NAME` or `connection/NAME`. */
            config: string;
            /** @description `package`, `opamp`, `telemetry` or `other`. */
            kind: components["schemas"]["AssignmentKind"];
            /** @description The error or progress. */
            reason: string | null;
            /**
             * Format: int32
             * @description The revision released to the agent; `null` while it waits for its batch.
             */
            revision: number | null;
            /** @description As in [`AssignedAgent`]. */
            state: components["schemas"]["ConfigState"];
            /** @description For a package, the version of `revision`. */
            version: string | null;
        };
        /** @description Response of `GET /agents/{uid}/assignments`. */
        AgentAssignmentList: {
            /** @description One item per package and per kind of connection settings. */
            items: components["schemas"]["AgentAssignment"][];
        };
        /** @description An agent binary that was uploaded with `PUT /agent-binaries/{sha256}`. */
        AgentBinary: {
            /** @description The architecture, such as `x86_64` or `aarch64`. */
            arch: string;
            /** @description SHA-256 of the file, in lowercase hexadecimal. */
            sha256: string;
            /** @description The content of its `.minisig` file. */
            signature: string;
        };
        /** @description An agent's assigned configuration and its state. */
        AgentConfig: {
            /** @description The assignment that selects it. */
            assignment: string | null;
            /** @description Name of the configuration. */
            config: string | null;
            /** @description The layers that caused the failure, separated by commas; absent if the base may have. */
            failed_layers?: string | null;
            /** @description Whether the agent is pinned to the revision. */
            override: boolean;
            /** @description Why it failed or cannot be configured. */
            reason: string | null;
            /**
             * Format: int32
             * @description Number of the revision.
             */
            revision: number | null;
            /** @description `in sync`, `offered`, `applying`, `failed`, `drifted`, `not configurable` or `unmanaged`. */
            state: components["schemas"]["ConfigState"];
        };
        /** @description Agent counts by state. `unhealthy` counts connected and silent agents that report being unhealthy. */
        AgentCounts: {
            /**
             * Format: int64
             * @description Connected now.
             */
            connected: number;
            /**
             * Format: int64
             * @description Not connected.
             */
            disconnected: number;
            /**
             * Format: int64
             * @description Presumed connected, but the heartbeat is overdue.
             */
            silent: number;
            /**
             * Format: int64
             * @description All known agents.
             */
            total: number;
            /**
             * Format: int64
             * @description Connected or silent, and last reported unhealthy. The health of disconnected agents is unknown.
             */
            unhealthy: number;
        };
        /** @description A credential issued to one agent. */
        AgentCredential: {
            /** @description The id of the client CA. */
            authority: string | null;
            /** @description The certificate, PEM. */
            certificate: string | null;
            /** @description RFC 3339. */
            expires_at: string;
            /** @description SHA-256 of the certificate (DER) or token. */
            fingerprint: string;
            /** @description RFC 3339. */
            issued_at: string;
            /** @description `certificate` or `token`. */
            kind: components["schemas"]["CredentialKind"];
            /** @description Whether it is being rotated out. */
            old: boolean;
        };
        /** @description Response of `GET /agents/{uid}`. */
        AgentDetail: components["schemas"]["AgentSummary"] & {
            /** @description All reported capability bits, as a decimal string (JSON numbers lose precision above 2^53). */
            capability_bits: string;
            components: components["schemas"]["Components"] | null;
            /** @description Connection settings status, as reported. */
            connection_settings_status: unknown;
            credential: components["schemas"]["CredentialRef"] | null;
            /** @description Custom message capabilities that it supports. */
            custom_capabilities: string[];
            /** @description Its attributes. */
            description: components["schemas"]["Description"];
            /** @description Differences between the effective and offered configurations; `null` if unknown. */
            drift: components["schemas"]["Drift"][] | null;
            effective_config: components["schemas"]["EffectiveConfig"] | null;
            /** @description When its instance_uid was bound to a credential. */
            enrolled_at: string | null;
            /** @description When it was first seen. */
            first_seen: string | null;
            health: components["schemas"]["Health"] | null;
            offered: components["schemas"]["Offered"] | null;
            /** @description Package statuses, as reported. */
            package_statuses: unknown;
            remote_config_status: components["schemas"]["RemoteConfigStatus"] | null;
            /**
             * Format: int64
             * @description The sequence number of its last message; `null` while it is not connected here.
             */
            sequence_num: number | null;
            /** @description Whether the agent requires message attestation, so that the server signs its messages to it. */
            signed_messages?: boolean;
            /** @description Capability bits unknown to this version, as a decimal string. */
            unknown_capability_bits: string;
        };
        /** @description One Collector. */
        AgentLoss: {
            /**
             * Format: double
             * @description Its mean CPU use, in cores.
             */
            cpu_cores: number | null;
            /** @description What became of its records. */
            figures: components["schemas"]["LossFigures"];
            /** @description Its `host.name`, or else its instance_uid. */
            host: string;
            /** @description The agent may have been forgotten since. */
            instance_uid: string;
            /**
             * Format: int64
             * @description Its largest resident set.
             */
            memory_bytes: number | null;
        };
        /** @description A message between an agent and the server, decoded. */
        AgentMessage: {
            /** @description When it was sent or received, RFC 3339. */
            at: string;
            /**
             * @description The fields, named as in the specification. Secrets in configurations are masked; connection settings
             *     and custom messages show only their presence. `null` if too large to store.
             */
            body: unknown;
            /** @description `from agent` or `to agent`. */
            direction: components["schemas"]["MessageDirection"];
            /**
             * Format: int64
             * @description Its length in bytes, without framing and before compression.
             */
            size: number;
        };
        /** @description The components that one agent lacks. */
        AgentMissingComponents: {
            /** @description Such as `receivers/kafka`. */
            components: string[];
            /** @description `host.name`. */
            host: string | null;
            /** @description The agent. */
            instance_uid: string;
            /** @description `service.name`. */
            name: string | null;
        };
        /** @description Response of `GET /agents/{uid}/output`. */
        AgentOutput: {
            /** @description The last lines of standard output and standard error, oldest first, with secrets masked. */
            text: string;
        };
        /** @description Response of `GET /agents`. */
        AgentPage: {
            /** @description The page's agents. */
            items: components["schemas"]["AgentSummary"][];
            /** @description Cursor of the next page; `null` on the last page. */
            next_cursor: string | null;
            /**
             * Format: int64
             * @description Total number of matching agents.
             */
            total: number;
        };
        /** @description A restart of one or more agents. */
        AgentRestart: {
            /** @description The selected agents. */
            agents: components["schemas"]["RestartedAgent"][];
            /** @description Whether every agent has an outcome. */
            done: boolean;
            /** @description Restart ID. */
            id: string;
        };
        /** @description Summary of an agent. */
        AgentSummary: {
            /** @description Capability names, as in the OpAMP specification. */
            capabilities: string[];
            /** @description Whether it works, the worst condition first. Conditions that do not apply to it are left out. */
            conditions: components["schemas"]["Condition"][];
            /** @description The assigned configuration and its state. */
            config: components["schemas"]["AgentConfig"];
            /** @description When it connected; `null` while disconnected. */
            connected_since: string | null;
            /** @description The exporters that make `Delivering` false. The agent itself may report them as healthy. */
            failing_exporters: components["schemas"]["FailingExporter"][];
            /** @description The status text of that report. */
            health_status: string | null;
            /** @description Its last health report; `null` if it never reported health, and while it is disconnected. */
            healthy: boolean | null;
            /** @description `host.name`. */
            host: string | null;
            /** @description `service.instance.id`. */
            instance_id: string | null;
            /** @description The agent's identity: a UUID as text. */
            instance_uid: string;
            /** @description Labels set by operators. */
            labels: {
                [key: string]: string;
            };
            /** @description When it was last seen. */
            last_seen: string | null;
            /** @description `service.name`. */
            name: string | null;
            /** @description `service.namespace`. */
            namespace: string | null;
            /** @description `os.type`. */
            os: string | null;
            /** @description Remote address of the connection. */
            peer_address: string | null;
            remote_config: components["schemas"]["RemoteConfig"] | null;
            /** @description The agent that replaced this one. */
            replaced_by: string | null;
            /** @description The agent that this one replaced. */
            replaces: string | null;
            /** @description `connected`, `silent` or `disconnected`. */
            state: components["schemas"]["ConnectionState"];
            transport: components["schemas"]["Transport"] | null;
            /** @description `service.version`. */
            version: string | null;
        };
        /** @description An agent's approval and credentials. */
        AgentTrust: {
            /** @description The address of its last connection. */
            address: string | null;
            /** @description Whether it is connected. */
            connected: boolean;
            credential: components["schemas"]["AgentCredential"] | null;
            /** @description SHA-256 of the public key of a CSR that waits for approval. */
            csr_fingerprint: string | null;
            /** @description The user or rule that decided. */
            decided_by: string | null;
            /** @description `host.name`. */
            host: string | null;
            /** @description The agent. */
            instance_uid: string;
            /** @description `service.name`. */
            name: string | null;
            offered: components["schemas"]["AgentCredential"] | null;
            /** @description How it enrolled: `token`, `bootstrap` or `anonymous`. */
            origin: components["schemas"]["TrustOrigin"];
            /** @description When the state last changed, RFC 3339. */
            since: string;
            /** @description `pending`, `approved`, `rejected` or `revoked`. */
            state: components["schemas"]["TrustState"];
        };
        /** @description Response of `GET /trust/agents`. */
        AgentTrustPage: {
            /** @description Ordered by instance_uid. */
            items: components["schemas"]["AgentTrust"][];
            /** @description The `cursor` of the next page. */
            next_cursor: string | null;
        };
        /** @description A pending, firing or resolved alert. */
        Alert: {
            /** @description When its condition cleared. The alert resolves if it stays clear. */
            clear_since: string | null;
            /**
             * Format: int64
             * @description Number of affected agents; 1 for other alerts.
             */
            count: number;
            /** @description When it fired. */
            fired_at: string | null;
            /** @description Host that the alert belongs to. */
            host: string | null;
            /**
             * Format: int64
             * @description Alert ID.
             */
            id: number;
            /**
             * Format: int64
             * @description ID of the host alert that inhibits it and is sent instead.
             */
            inhibited_by: number | null;
            /** @description A command that fixes the problem or shows how to. */
            next_step: string | null;
            /** @description The path of the subject's page in the console. */
            path: string | null;
            /** @description Project that the alert belongs to. */
            project: string | null;
            /** @description When it resolved. */
            resolved_at: string | null;
            /** @description Name of the rule that raised the alert. */
            rule: components["schemas"]["AlertRuleName"];
            /** @description The rule's severity. */
            severity: components["schemas"]["AlertSeverity"];
            /** @description When the silences that match the alert end. */
            silenced_until: string | null;
            /** @description When its condition began. */
            started_at: string;
            /** @description `pending`, `firing` or `resolved`. */
            state: components["schemas"]["AlertState"];
            /** @description What is affected: `project/service`, a host, a domain, or the labels that its agents share. */
            subject: string;
            /** @description Human-readable summary. */
            summary: string;
        };
        /** @description A notification channel for alerts and events. Its credentials are never shown. */
        AlertChannel: {
            /** @description Whether it accepts messages. */
            conditions?: components["schemas"]["Condition"][];
            /** @description Creation time. */
            created_at: string;
            /** @description User who created the channel. */
            created_by: string;
            /** @description Scheme, host and port of the channel's URL, and any email recipients. */
            destination: string;
            /** @description The version of what can be edited, for `If-Match`. Present where the item is listed. */
            etag?: string;
            /** @description The event types that it receives. */
            events?: string[];
            /** @description Whether `events` are the defaults, because its route names none. */
            has_default_events?: boolean;
            /** @description Channel kind. */
            kind: components["schemas"]["AlertChannelKind"];
            last_delivery: components["schemas"]["WebhookDelivery"] | null;
            /** @description The lowest severity that it receives. */
            min_severity: components["schemas"]["AlertSeverity"];
            /** @description Channel name. */
            name: string;
            /**
             * Format: int64
             * @description Number of queued messages.
             */
            pending: number;
            scope: components["schemas"]["Scope"] | null;
        };
        /** @description Body of `PATCH /alert-channels/{name}`. Each field that is given is replaced as a whole. */
        AlertChannelChange: {
            /** @default null */
            destination?: components["schemas"]["ChannelDestination"] | null;
            /** @default null */
            route?: components["schemas"]["AlertRoute"] | null;
        };
        /** @enum {string} */
        AlertChannelKind: "mail" | "slack" | "teams" | "discord" | "ntfy" | "pagerduty" | "webhook";
        /** @description A list of channels. */
        AlertChannelList: {
            /** @description The event types that a channel can choose. */
            event_types?: string[];
            /** @description Sorted by name. */
            items: components["schemas"]["AlertChannel"][];
        };
        /** @description A list of alerts. */
        AlertList: {
            /** @description The alerts. */
            items: components["schemas"]["Alert"][];
        };
        /** @description Which alerts and events a channel receives. */
        AlertRoute: {
            /**
             * @description The event types to send, whatever `min_severity` is; empty: none. If omitted, a channel for warnings gets
             *     rollbacks, paused rollouts, approval requests and failed backups. PagerDuty gets no events.
             * @default null
             */
            events?: string[] | null;
            /** @default null */
            min_severity?: components["schemas"]["AlertSeverity"] | null;
            /** @default null */
            scope?: components["schemas"]["Scope"] | null;
        };
        /** @description A built-in rule and its settings. */
        AlertRule: {
            /**
             * Format: int64
             * @description How long a condition must last for its alert to fire.
             */
            delay_seconds: number;
            /** @description Condition that the rule detects. */
            description: string;
            /** @description Whether it raises alerts. */
            enabled: boolean;
            /** @description The version of what can be edited, for `If-Match`. Present where the item is listed. */
            etag?: string;
            /** @description Rule name. */
            name: components["schemas"]["AlertRuleName"];
            /**
             * Format: int64
             * @description How long a condition must be absent for its alert to resolve.
             */
            resolve_after_seconds: number;
            /** @description The severity of its alerts. */
            severity: components["schemas"]["AlertSeverity"];
        };
        /** @description Body of `PATCH /alert-rules/{name}`. Omitted fields keep their values. */
        AlertRuleChange: {
            /**
             * Format: int64
             * @description How long a condition must last for its alert to fire; at most 30 days.
             * @default null
             */
            delay_seconds?: number | null;
            /**
             * @description Whether it raises alerts.
             * @default null
             */
            enabled?: boolean | null;
            /**
             * Format: int64
             * @description How long a condition must be absent for its alert to resolve; at most 30 days.
             * @default null
             */
            resolve_after_seconds?: number | null;
        };
        /** @description Every rule. */
        AlertRuleList: {
            /** @description The rules. */
            items: components["schemas"]["AlertRule"][];
        };
        /** @enum {string} */
        AlertRuleName: "service_down" | "service_degraded" | "job_failed" | "backup_overdue" | "certificate_expiring" | "git_sync_failed" | "image_outdated" | "image_check_failed" | "reindex_failed" | "host_offline" | "disk_filling" | "agents_unhealthy" | "agents_gone" | "agents_not_delivering" | "change_held" | "agents_not_configured" | "agents_drifted" | "agents_pending" | "rollout_failed" | "rollout_stalled" | "deployment_failed" | "volume_shared" | "volume_missing" | "host_degraded" | "channel_failing" | "server_disk_filling" | "server_degraded" | "restore_test_failed" | "backup_lagging" | "domain_failing" | "service_memory_high" | "host_memory_high" | "source_silent" | "source_flooding" | "scrape_target_down" | "data_lost" | "setup_incomplete";
        /** @enum {string} */
        AlertSeverity: "warning" | "critical";
        /** @enum {string} */
        AlertState: "pending" | "firing" | "resolved";
        /** @description An API token, without its secret. */
        ApiToken: {
            /** @description Creation time (RFC 3339). */
            created_at: string;
            /** @description The owner. */
            created_by: string;
            /** @description Expiry time; `null` if it never expires. */
            expires_at: string | null;
            /** @description Token ID, shown in lists and used to revoke the token. */
            id: string;
            /** @description Label chosen by its creator. */
            label: string;
            /** @description When it was last used, to the minute. */
            last_used_at: string | null;
            /** @description Revocation time; `null` if not revoked. */
            revoked_at: string | null;
            /** @description `viewer`, `operator` or `admin`; capped at the owner's role. */
            role: components["schemas"]["Role"];
            scope?: components["schemas"]["Scope"] | null;
            /** @description Whether it works. A token is `suspended` while its owner is disabled or has no access. */
            state: components["schemas"]["ApiTokenState"];
        };
        /** @description Response of `GET /api-tokens`. */
        ApiTokenList: {
            /** @description The caller's tokens, or all tokens for administrators; newest first. */
            items: components["schemas"]["ApiToken"][];
        };
        /** @enum {string} */
        ApiTokenState: "valid" | "expired" | "revoked" | "suspended";
        /** @description What Muster adds to a project's Compose files, or to the file that it generates for a Dockerfile or an image. */
        App: {
            /**
             * @description The target of their backups. Default: `server`.
             * @default null
             */
            backup_target?: string | null;
            /**
             * @description Without a Dockerfile, the shell command that builds the app. Default: detected.
             * @default null
             */
            build_command?: string | null;
            /**
             * @description The other services that get the connection variables.
             * @default []
             */
            database_clients?: string[];
            /**
             * @description `postgres` or `mariadb`, `mongodb` and `valkey`. Each gets a volume, a health check, a daily backup, and a random password
             *     in the project variable `MUSTER_NAME_PASSWORD`, unless that is set.
             * @default []
             */
            databases?: string[];
            /**
             * @description A domain, served over HTTPS. Without one, a generated service publishes its port.
             * @default null
             */
            domain?: string | null;
            /**
             * Format: int32
             * @description Its HTTP port. Default: the one that its Compose file or Dockerfile declares.
             * @default null
             */
            port?: number | null;
            /**
             * @description Without a Dockerfile, the version of the language's runtime, such as `22`. Default: detected.
             * @default null
             */
            runtime_version?: string | null;
            /**
             * @description The service that gets the domain and the connection variables. Default: `web`, or the only likely one.
             * @default null
             */
            service?: string | null;
            /**
             * @description Without a Compose file, the shell command that starts the web process. Default: detected.
             * @default null
             */
            start_command?: string | null;
        };
        /** @description Response of `POST /projects/{project}/app-files`. */
        AppFiles: {
            /** @description All the files to deploy. */
            files: components["schemas"]["TextFile"][];
            /** @description After a dry run, the project variables that the files need for their databases. */
            passwords?: {
                [key: string]: string;
            };
            /** @description What was assumed or left out. */
            warnings: string[];
        };
        /** @description Response of `GET /app-telemetry`. */
        AppTelemetry: {
            /** @description The projects with settings of their own. */
            backends?: components["schemas"]["ProjectBackend"][];
            /** @description The backend's OTLP/HTTP URL; `null` until it is set. */
            endpoint: string | null;
            /** @description The Collector's path in that image. */
            executable: string;
            /** @description Names of the headers that are sent to the backend. */
            headers: string[];
            /** @description The Collector's image. */
            image: string;
            /** @description The projects that have a Collector. */
            projects: string[];
        };
        /** @description An auto-approval rule, and the body of `POST /trust/rules`. */
        ApprovalRule: {
            /** @description 1 to 63 letters, digits, hyphens or underscores. */
            name: string;
            /** @description How the agent enrolled: `token`, `bootstrap` or `anonymous`. */
            origin: components["schemas"]["TrustOrigin"];
            /** @description Matches the attributes that the agent reports. Empty: every agent. */
            selector: string;
        };
        /** @description Body of `POST /sources/{name}/approve`. */
        ApproveCommit: {
            /** @description The full ID of the commit that is awaiting approval. */
            commit: string;
        };
        /** @enum {string} */
        Area: "receiver" | "processor" | "exporter" | "connector" | "extension" | "pipeline" | "service" | "other";
        /** @description An agent's status within an assignment. */
        AssignedAgent: {
            /** @description `connected`, `silent` or `disconnected`. */
            connection: components["schemas"]["ConnectionState"];
            /** @description Why it failed. */
            error: string | null;
            /** @description `host.name`. */
            host: string | null;
            /** @description The agent's instance_uid. */
            instance_uid: string;
            /** @description `service.name`. */
            name: string | null;
            /** @description Whether the rollout has released it. */
            released: boolean;
            /**
             * Format: int32
             * @description Its desired revision.
             */
            revision: number | null;
            /** @description The state of its configuration, as in [`crate::agents::AgentConfig`]. */
            state: components["schemas"]["ConfigState"];
        };
        /** @description Response of `GET /assignments/{id}/agents`. */
        AssignedPage: {
            /** @description The page's agents. */
            items: components["schemas"]["AssignedAgent"][];
            /** @description Cursor of the next page; `null` on the last page. */
            next_cursor: string | null;
            /**
             * Format: int64
             * @description Total across all pages.
             */
            total: number;
        };
        /** @description Assigns a configuration to all agents that match a selector. */
        Assignment: {
            /** @description What an operator can do with it now. `withdraw` is a rollback without an earlier revision: delete it with `clear`. */
            actions?: components["schemas"]["AssignmentAction"][] | null;
            /**
             * Format: int32
             * @description Batch size, as a percentage of eligible agents (1 to 100).
             */
            batch_percent: number;
            /**
             * @description Whether its agents run the revision (`Succeeded`), and whether a rollout can go on (`Progressing`), the worst
             *     first. `state` says only whether the rollout has ended.
             */
            conditions: components["schemas"]["Condition"][];
            /** @description The configuration's name. */
            config: string;
            /** @description RFC 3339 timestamp. */
            created_at: string;
            /** @description Who created it. */
            created_by: string;
            /** @description In the response to a change, the effects of its plan. */
            effects?: components["schemas"]["PlannedEffect"][];
            /** @description The version of what can be edited, for `If-Match`. Present where the item is listed. */
            etag?: string;
            gates?: components["schemas"]["GateCoverage"] | null;
            /** @description Its id. */
            id: string;
            /** @description What is assigned: `config`, `package`, `opamp`, `telemetry` or `other`. */
            kind: components["schemas"]["AssignmentKind"];
            /** @description Whether the configuration is a layer, merged into each agent's base configuration. */
            layer: boolean;
            /** @description If a package's rollout has carried one of its revisions: what its agents get with each build. */
            paired_revisions?: components["schemas"]["PairedRevision"][];
            pause: components["schemas"]["Pause"] | null;
            /**
             * Format: int32
             * @description The matching assignment with the highest priority wins; ties go to the older one.
             */
            priority: number;
            /** @description Rollout progress. */
            progress: components["schemas"]["Progress"];
            /**
             * Format: int32
             * @description The target revision during a rollout, otherwise the settled revision.
             */
            revision: number;
            /**
             * Format: int32
             * @description Where a rollback goes: the last earlier revision that its agents ran; `null` if none is on record.
             */
            rollback_revision: number | null;
            /**
             * Format: int32
             * @description The batch size of the current or last rollout; `batch_percent` is the default for the next one.
             */
            rollout_batch_percent: number | null;
            /** @description The strategy of the current or last rollout, with every field. */
            rollout_strategy: components["schemas"]["RolloutStrategy"];
            /** @description Agent selector; empty matches every agent. */
            selector: string;
            /**
             * Format: int32
             * @description The revision for agents not released by a rollout; `null` until the first rollout completes.
             */
            settled_revision: number | null;
            /** @description Progress of that rollout. */
            stage: components["schemas"]["RolloutStage"];
            /** @description The secret whose next value it rolls out. Its layer is then Muster's own, and not to be edited. */
            staged_secret?: string | null;
            /** @description `rolling`, `paused`, `done`, `aborted`, `clearing`, `rolling back` or `rolled back`. */
            state: components["schemas"]["AssignmentState"];
            /** @description The defaults for its rollouts; only the fields that were set. */
            strategy: components["schemas"]["RolloutStrategy"];
            /**
             * Format: int64
             * @description How many of the agents in `progress.applied` last reported that they are unhealthy.
             */
            unhealthy: number;
            /**
             * @description Time of the last change, RFC 3339. For a paused or finished rollout this is when it stopped, unless
             *     the selector or priority changed later.
             */
            updated_at: string;
            /** @description For a package, the version of `revision`. */
            version: string | null;
        };
        /** @enum {string} */
        AssignmentAction: "pause" | "resume" | "approve" | "accept" | "retry" | "abort" | "roll out" | "roll back" | "dismiss" | "withdraw" | "clear";
        /** @enum {string} */
        AssignmentKind: "config" | "package" | "opamp" | "telemetry" | "other";
        /** @description Response of `GET /assignments`, with the full status of each assignment. */
        AssignmentPage: {
            /** @description The page's assignments, highest priority first. */
            items: components["schemas"]["Assignment"][];
            /** @description Cursor of the next page; `null` on the last page. */
            next_cursor: string | null;
            /**
             * Format: int64
             * @description Total number of matches.
             */
            total: number;
        };
        /** @description Body of `PATCH /assignments/{id}`. Omitted fields are unchanged. */
        AssignmentPatch: {
            /**
             * Format: int32
             * @description 1 to 100.
             */
            batch_percent?: number | null;
            /**
             * Format: int32
             * @description Priority; the highest wins.
             */
            priority?: number | null;
            /** @description Agent selector. */
            selector?: string | null;
            /** @description For the rollout in progress and for later ones. */
            strategy?: components["schemas"]["RolloutStrategy"];
        };
        /** @enum {string} */
        AssignmentState: "rolling" | "paused" | "done" | "aborted" | "clearing" | "rolling back" | "rolled back";
        /** @description Response of `GET /assignments/{id}/usage`. */
        AssignmentUsage: {
            rollout: components["schemas"]["UsageRollout"] | null;
        };
        /** @description The agents whose conditions need attention. */
        Attention: {
            /**
             * Format: int64
             * @description Number of agents with at least one such condition.
             */
            agents: number;
            /** @description The number for each condition, the worst first. */
            conditions: components["schemas"]["ConditionCount"][];
        };
        /** @enum {string} */
        AttestationSource: "built-in" | "imported";
        /** @description What the server signs its messages with, for agents that require it. */
        AttestationStatus: {
            /** @description When the first certificate of the chain expires, RFC 3339; `null` if the server cannot sign. */
            expires_at: string | null;
            /** @description The names that an administrator added, such as those of gateways. */
            extra_names: string[];
            /** @description The names in the signing certificate. An agent must connect to one of them. */
            names: string[];
            /** @description Why agents cannot, or soon cannot, verify the server's messages. */
            problem: string | null;
            /** @description `built-in` or `imported`. */
            source: components["schemas"]["AttestationSource"];
            /** @description The root certificate that agents need, PEM. */
            trust_anchor: string;
        };
        /** @description One attribute with its type. */
        Attribute: {
            /** @description Its name, such as `host.name`. */
            key: string;
            /** @description `string`, `bool`, `int`, `double`, `bytes`, `array`, `map` or `empty`. */
            type: components["schemas"]["AttributeType"];
            /** @description The value. Integers and non-finite doubles are strings; bytes are base64. */
            value: unknown;
        };
        /** @description The number of records in which one attribute or field changes. */
        AttributeDiff: {
            /** Format: int64 */
            added: number;
            /** Format: int64 */
            changed: number;
            key: string;
            /** @description `field`, `attribute` or `resource attribute`. */
            place: string;
            /** Format: int64 */
            removed: number;
        };
        /** @description Response of `GET /agents/attribute-keys`. */
        AttributeKeys: {
            /** @description Attribute and label keys in use, sorted. */
            items: string[];
        };
        /** @enum {string} */
        AttributeType: "string" | "bool" | "int" | "double" | "bytes" | "array" | "map" | "empty";
        /** @description The actor of a change. */
        AuditActor: {
            /** @description `user`, `token` (an API token) or `system` (the server, or a local command on its machine). */
            kind: components["schemas"]["ActorKind"];
            /** @description The user's name, or the token's label and number. */
            name: string;
        };
        /** @description An audit log entry. */
        AuditItem: {
            /** @description The action, such as `config.create`. */
            action: string;
            /** @description The actor. */
            actor: components["schemas"]["AuditActor"];
            /** @description Client address; empty for the server itself. */
            address: string;
            /** @description Relevant values after the change. */
            after: unknown;
            /** @description RFC 3339 timestamp. */
            at: string;
            /** @description Relevant values before the change. Never includes secrets or configuration contents. */
            before: unknown;
            /** @description Increasing entry ID, as a decimal string. */
            id: string;
            /** @description The affected object, such as `config/otel`. */
            object: string;
        };
        /** @description Response of `GET /audit`. */
        AuditPage: {
            /** @description Newest first. */
            items: components["schemas"]["AuditItem"][];
            /** @description Cursor of the next page; `null` on the last page. */
            next_cursor: string | null;
            /**
             * Format: int64
             * @description Total number of matching entries.
             */
            total: number;
        };
        /** @description A backup of one volume. */
        Backup: {
            continuous?: components["schemas"]["ContinuousPart"] | null;
            /** @description When it started, RFC 3339. */
            created_at: string;
            /** @description Who started it. */
            created_by: string;
            /**
             * Format: int64
             * @description The total size of its data once restored, if known.
             */
            data_bytes?: number | null;
            /** @description The data set that it holds. An empty start begins another one. */
            data_set?: string | null;
            /** @description The database that Muster dumped with its own commands, such as `PostgreSQL`. */
            database?: string | null;
            /** @description The deployment that it was taken before. */
            deployment?: string | null;
            /** @description Why it failed, or why the last upload or deletion did. */
            error: string | null;
            /** @description When it was verified or failed, RFC 3339. */
            finished_at: string | null;
            /** @description The host that it was taken on. */
            host: string;
            /** @description Backup ID. */
            id: string;
            /** @description The installation that took it. A restore or a recovery of the server begins another one. */
            installation?: string | null;
            /** @description In a list, whether it is the latest of its volume. If several are, they end different lines, and a person must choose. */
            latest?: boolean | null;
            /** @description How it is related to the data that its volume has. */
            line?: components["schemas"]["BackupLine"];
            /** @description The file's `s3://` URL, or its path on the server. Empty for a user with a scope. */
            location: string;
            /** @description The consistency mode. */
            mode: components["schemas"]["BackupMode"];
            /** @description The project. */
            project: string;
            /** @description The path of its restic repository below the target. Absent for a dump or a tar archive. */
            repository?: string | null;
            /** @description Whether it can be restored. */
            restorable: boolean;
            /** @description The command that loads a dump. */
            restore_command: string | null;
            /** @description The time that restoring it returns to, RFC 3339: when it started, or the end of its log. */
            restores_to?: string | null;
            /** @description Whether a schedule started it. Retention applies only to those. */
            scheduled: boolean;
            /** @description SHA-256 of the encrypted file, in hexadecimal. */
            sha256: string | null;
            /**
             * Format: int64
             * @description What it has newly stored: the encrypted file, and the data that it added to its repository.
             */
            size_bytes: number | null;
            /** @description The ID of its snapshot in that repository. */
            snapshot?: string | null;
            /**
             * @description `running`; `uploading` (on the server's disk, not verified at the target); `succeeded`; `failed`; `deleting`;
             *     `verifying` (a scan discovered its file or flagged it for verification); `missing` (its file no longer exists).
             */
            state: components["schemas"]["BackupState"];
            /** @description The target's name. */
            target: string;
            /** @description The volume. */
            volume: string;
            /** @description Why it may not restore although it succeeds. */
            warnings?: string[];
        };
        /** @description A file or directory in a backup. */
        BackupEntry: {
            /**
             * Format: int32
             * @description Its group's ID.
             */
            gid: number;
            /** @description Its type. */
            kind: components["schemas"]["BackupEntryKind"];
            /** @description What a symbolic link points to. */
            link_target?: string | null;
            /** @description When it was last modified, RFC 3339. */
            modified_at: string;
            /** @description Its path from the top of the volume. A path that is not printable UTF-8 is percent-encoded. */
            path: string;
            /** @description Its mode, in octal. */
            permissions: string;
            /**
             * Format: int64
             * @description The size of a file.
             */
            size_bytes: number;
            /**
             * Format: int32
             * @description Its owner's ID.
             */
            uid: number;
        };
        /**
         * @description The type of an entry in a backup.
         * @enum {string}
         */
        BackupEntryKind: "file" | "directory" | "symlink" | "fifo";
        /** @description Response of `GET /backups/{id}/files`. */
        BackupEntryList: {
            /** @description The entries of the directory by name, or the one file that the path names. */
            items: components["schemas"]["BackupEntry"][];
            /** @description Pass it as `after` to get the next page. Absent on the last one. */
            next?: string | null;
        };
        /** @description Response of `POST /backup-key/export`. */
        BackupKey: {
            /** @description The age identity that decrypts every backup of this server. */
            identity: string;
            /** @description The age public key. */
            recipient: string;
        };
        /**
         * @description How a backup is related to the data that its volume has.
         * @enum {string}
         */
        BackupLine: "current" | "other_data_set" | "other_installation" | "ahead";
        /** @description Response of `GET /backups`. */
        BackupList: {
            /** @description Newest first. */
            items: components["schemas"]["Backup"][];
        };
        /**
         * @description How a backup gets consistent data.
         * @enum {string}
         */
        BackupMode: "stop" | "live" | "dump";
        /** @description How and where to back up. */
        BackupOptions: {
            /**
             * @description A shell command that writes the dump to standard output. A recognised database needs none.
             * @default null
             */
            dump_command?: string | null;
            /** @default null */
            mode?: components["schemas"]["BackupMode"] | null;
            /**
             * @description A shell command that loads the dump from standard input.
             * @default null
             */
            restore_command?: string | null;
            /**
             * @description The service that runs these commands. Default: the only one that mounts the volume.
             * @default null
             */
            service?: string | null;
            /**
             * @description The target's name. Default: the schedule's, else the off-site target, else `server`.
             * @default null
             */
            target?: string | null;
        };
        /** @description Which scheduled backups to keep. A backup is kept if any rule selects it. */
        BackupRetention: {
            /**
             * Format: int32
             * @description The last backup of each of this many days (UTC) that have one.
             * @default 0
             */
            daily?: number;
            /**
             * Format: int32
             * @description The most recent backups.
             * @default 0
             */
            last?: number;
            /**
             * Format: int32
             * @description The last backup of each of this many months that have one.
             * @default 0
             */
            monthly?: number;
            /**
             * Format: int32
             * @description The last backup of each of this many weeks that have one.
             * @default 0
             */
            weekly?: number;
        };
        /** @description A volume's backup schedule. */
        BackupSchedule: {
            /** @description Whether it is the daily backup that data gets if no file or command says otherwise. */
            by_default?: boolean;
            /** @description Whether the log is streamed, and `cron` schedules the bases. */
            continuous?: boolean;
            /** @description The cron expression. */
            cron: string;
            /** @description The service whose `x-muster.backup` declares it, if one does. */
            declared_by?: string | null;
            /** @description When the next backup starts, RFC 3339. */
            next_at: string | null;
            /** @description Backup mode and target. */
            options: components["schemas"]["BackupOptions"];
            restore_test?: components["schemas"]["RestoreTestSchedule"] | null;
            /** @description Which backups are kept. */
            retention: components["schemas"]["BackupRetention"];
            /** @description Its time zone. */
            time_zone: string;
            /** @description Why its backups may not restore although they succeed. */
            warnings?: string[];
        };
        /** @enum {string} */
        BackupState: "running" | "uploading" | "verifying" | "succeeded" | "failed" | "missing" | "deleting";
        /** @description Where backups are stored. */
        BackupTarget: {
            /** @description The access key's ID. */
            access_key_id: string | null;
            /** @description The S3 endpoint, unless it is AWS. */
            endpoint: string | null;
            /** @description The version of what can be edited, for `If-Match`. Present where the item is listed. */
            etag?: string;
            /** @description Whether its bucket keeps deleted objects as versions, so that only a lifecycle rule frees their space. */
            keeps_versions?: boolean;
            /** @description `s3://BUCKET/PREFIX`, or a directory on the server. */
            location: string;
            /** @description Target name. */
            name: string;
            /** @description Whether it gets the server's own backups, and declared backups that name no target. */
            offsite?: boolean;
            /** @description The S3 region. */
            region: string | null;
        };
        /** @description Response of `GET /backup-targets`. */
        BackupTargetList: {
            /** @description `server` first, then by name. */
            items: components["schemas"]["BackupTarget"][];
        };
        /** @description A user of basic authentication. */
        BasicAuthUser: {
            /** @description The user name. */
            name: string;
            /** @description Only its hash is stored. An existing user keeps the password if it is omitted. */
            password?: string | null;
        };
        /** @description A number with the current configuration and with the draft. */
        BeforeAfter: {
            /** Format: int64 */
            after: number;
            /** Format: int64 */
            before: number;
        };
        /** @description Body and response of `POST /blobs/missing`. */
        BlobList: {
            /** @description SHA-256 of each blob, in lowercase hexadecimal. */
            items: string[];
        };
        /** @description What supervisors say about a build that they have not installed. */
        BuildCheck: {
            /** @description The request's `configs`, with the renames that the build declares. Empty if it declares none that they use. */
            offer: components["schemas"]["CarriedConfig"][];
            /** @description Whether a supervisor is still at work. Repeat the request until it is not. */
            pending: boolean;
            /** @description One for each distinct configuration and platform, the largest first. */
            results: components["schemas"]["BuildCheckResult"][];
        };
        /** @description The check of one configuration. */
        BuildCheckResult: {
            /**
             * Format: int64
             * @description How many agents would have them.
             */
            agents: number;
            /** @description The base and the layers that the agents would have. Empty if they run only their own files. */
            configs: components["schemas"]["RevisionRef"][];
            /** @description The result with these revisions. */
            verdict: components["schemas"]["BuildVerdict"];
            with_offer: components["schemas"]["BuildVerdict"] | null;
        };
        /** @enum {string} */
        BuildCheckState: "valid" | "invalid" | "not installable" | "pending" | "unchecked";
        /** @description The local files of one service's build. */
        BuildFiles: {
            /**
             * @description Each local context as a tar archive: the SHA-256 of its blobs in order, by the context's path.
             * @default {}
             */
            contexts?: {
                [key: string]: string[];
            };
            /**
             * @description The text of the Dockerfile.
             * @default
             */
            dockerfile?: string;
        };
        /** @description What the `build:` sections of the Compose files refer to, and how to build. */
        BuildInputs: {
            /**
             * @description Build every service that has `build:`, even if it is unchanged or names an image to pull.
             * @default false
             */
            always?: boolean;
            /**
             * @description Pass the project variables that a Dockerfile declares with `ARG`, as a Git source does.
             * @default false
             */
            declared_arguments?: boolean;
            /**
             * @description For a deployment: the IDs of the finished builds to use.
             * @default []
             */
            ids?: string[];
            /**
             * @description Build no service that has `image:`.
             * @default false
             */
            never?: boolean;
            /**
             * @description Do not use cached layers.
             * @default false
             */
            no_cache?: boolean;
            /**
             * @description Pull base images again.
             * @default false
             */
            pull?: boolean;
            /**
             * @description Local files, by service. A service with a git context needs no entry.
             * @default {}
             */
            services?: {
                [key: string]: components["schemas"]["BuildFiles"];
            };
        };
        /** @description One supervisor's answer. */
        BuildVerdict: {
            /** @description The host name, or else the instance_uid, of the agent that was asked. */
            agent: string | null;
            /** @description The error, with secrets masked, or why there is no result. */
            detail: string | null;
            /** @description `valid`, `invalid`, `not installable`, `pending` or `unchecked`. */
            state: components["schemas"]["BuildCheckState"];
        };
        /** @description A period in which a service's new release gets a share of its requests. */
        CanaryStage: {
            /** @description Who approved it. */
            approved_by: string | null;
            /** @description The new release's requests in this stage. */
            new: components["schemas"]["ReleaseTraffic"];
            /** @description The old release's requests in this stage. */
            old: components["schemas"]["ReleaseTraffic"];
            /**
             * Format: int32
             * @description The new release's share.
             */
            percent: number;
            /** @description The service's name. */
            service: string;
            /** @description RFC 3339. */
            started_at: string | null;
            /** @description Stage state. */
            state: components["schemas"]["CanaryState"];
        };
        /** @description Response of `GET /deployments/{id}/canary`. */
        CanaryStageList: {
            /** @description By service, in order. */
            items: components["schemas"]["CanaryStage"][];
        };
        /** @enum {string} */
        CanaryState: "pending" | "soaking" | "too little traffic" | "awaiting approval" | "passed" | "not judged" | "failed" | "cancelled";
        /** @description Body of `POST /moves/{id}/cancel`. */
        CancelMove: {
            /**
             * @description If the new host became unreachable after the switch, go back to the old copy, without what was written since.
             * @default false
             */
            force?: boolean;
        };
        /** @description A configuration that each agent gets together with a package's build, and gives back together with it. */
        CarriedConfig: {
            /** @description One assignment of the configuration. Default: all that govern any of the package's agents. */
            assignment?: string | null;
            /** @description The name of a configuration that is assigned to the package's agents, as their base or as a layer. */
            config: string;
            /** @description Changes to the revision. The result is saved as a new one when the rollout starts. */
            renames?: components["schemas"]["ComponentRename"][];
            /**
             * Format: int32
             * @description Default: the latest.
             */
            revision?: number | null;
        };
        /** @enum {string} */
        CatchUp: "latest" | "none";
        /** @enum {string} */
        CertificateSource: "acme" | "uploaded";
        /** @enum {string} */
        CertificateState: "off" | "pending" | "valid" | "renewing" | "failed" | "expired";
        /** @description Body of `POST /ingress/certificates`. */
        CertificateUpload: {
            /** @description The certificate, then its intermediates; at most 64 KiB. */
            chain_pem: string;
            /** @description Its unencrypted private key. */
            key_pem: string;
        };
        /** @description A component or pipeline that differs. */
        Change: {
            /** @description `receiver`, `processor`, `exporter`, `connector`, `extension`, `pipeline`, `service` or `other`. */
            area: components["schemas"]["Area"];
            /** @description `added`, `removed` or `changed`. */
            change: components["schemas"]["ChangeKind"];
            /** @description Human-readable description of the change; may be empty. */
            detail: string;
            /** @description Its name, such as `otlp/backend`. */
            name: string;
        };
        /** @description Body of `PATCH /hosts/{host}`. Omitted fields are unchanged. */
        ChangeHost: {
            /** @description `false` allows the host to remove whatever is not in its desired state. */
            adopting?: boolean | null;
            /** @description Replaces all allowed paths. */
            allowed_paths?: string[] | null;
            /** @description Replaces all labels. */
            labels?: {
                [key: string]: string;
            } | null;
            mode?: components["schemas"]["SettableHostMode"] | null;
            /** @description New name. */
            name?: string | null;
        };
        /** @enum {string} */
        ChangeKind: "added" | "removed" | "changed";
        /** @description Body of `PATCH /projects/{project}/variables`. */
        ChangeVariables: {
            /** @description New values by name; `null` removes a variable. Others are kept. */
            variables: {
                [key: string]: string | null;
            };
        };
        /** @description The address and credentials of a channel. */
        ChannelDestination: {
            /**
             * @description CA certificates in PEM to verify a mail server with, instead of the system's.
             * @default null
             */
            ca_pem?: string | null;
            /**
             * @description Email sender address.
             * @default null
             */
            from?: string | null;
            /**
             * @description That user's password, an ntfy access token, or PagerDuty's integration key.
             * @default null
             */
            secret?: string | null;
            /**
             * @description Email recipient addresses.
             * @default []
             */
            to?: string[];
            /**
             * @description For mail: `smtp://HOST[:587]` (STARTTLS), `smtps://HOST[:465]` or `smtp+insecure://HOST[:25]`. For ntfy: the
             *     topic's URL. For PagerDuty: empty, or another region's endpoint. Otherwise the webhook's URL.
             * @default
             */
            url?: string;
            /**
             * @description Username for the SMTP or ntfy server.
             * @default null
             */
            username?: string | null;
        };
        /** @description Response of `POST /configs/check`. */
        Check: {
            outcome?: components["schemas"]["SaveOutcome"] | null;
            /** @description Errors and warnings, by file and line. */
            problems: components["schemas"]["ConfigProblem"][];
            /**
             * Format: int32
             * @description The latest revision number after saving.
             */
            revision?: number | null;
            /** @description Whether the files would be accepted (no errors). */
            valid: boolean;
        };
        /** @description Body of `POST /configs/check`. */
        CheckRequest: {
            /** @description The target configuration, which need not exist. The response says what saving would do. */
            config?: string | null;
            /** @description The files. */
            files: components["schemas"]["NewFile"][];
        };
        /** @enum {string} */
        CheckState: "running" | "passed" | "failed" | "skipped";
        /** @description Body of `POST /sign-in/ci`. */
        CiLogin: {
            /** @description The rule's name. */
            rule: string;
            /** @description The job's OIDC token. */
            token: string;
        };
        /** @description A rule that selects the CI jobs that can obtain an API token. Body of `POST /sign-in/ci-rules`. */
        CiRule: {
            /** @description The audience that a job's token must have. Default: the server's public URL. */
            audience?: string | null;
            /** @description Claims that must all match; `*` matches any text. At least one must identify the repository or its owner. */
            claims: {
                [key: string]: string;
            };
            /** @description The user who created the rule and owns its tokens. Ignored in requests. */
            created_by?: string;
            /** @description The CI system's issuer URL, such as `https://token.actions.githubusercontent.com`. */
            issuer: string;
            /** @description The lifetime of issued tokens, at most `12h`. Default: `1h`. */
            lifetime?: string | null;
            /** @description The name that jobs ask for. */
            name: string;
            /** @description The role of issued tokens. */
            role: components["schemas"]["Role"];
            scope?: components["schemas"]["Scope"] | null;
        };
        /** @description Response of `GET /sign-in/ci-rules`. */
        CiRuleList: {
            /** @description The rules, sorted by name. */
            items: components["schemas"]["CiRule"][];
        };
        /** @description Response of `POST /sign-in/ci`. */
        CiToken: {
            /** @description When it expires, RFC 3339. */
            expires_at: string;
            /** @description The API token. */
            token: string;
        };
        /** @description A CA that signs agents' certificates. */
        ClientAuthority: {
            /**
             * Format: int64
             * @description Agents that use a valid certificate from it.
             */
            agents: number;
            /** @description Its certificate, PEM. */
            certificate: string;
            /** @description RFC 3339. */
            created_at: string;
            /** @description Whether it signs new certificates. */
            current: boolean;
            /** @description CA ID. */
            id: string;
        };
        /** @description The live servers. */
        Cluster: {
            /** @description `sqlite` or `postgresql`. */
            database: components["schemas"]["Database"];
            /** @description Oldest first. */
            servers: components["schemas"]["ClusterServer"][];
        };
        /** @description One run of a server. */
        ClusterServer: {
            /** @description Address for other servers to connect to; empty during startup and on SQLite. */
            address: string;
            /**
             * Format: int64
             * @description How many agents have a session on it; null if the leader cannot reach it.
             */
            connected_agents: number | null;
            /**
             * Format: int64
             * @description Sequence number of this run, unique in the cluster.
             */
            epoch: number;
            /** @description Whether it runs rollouts, deployments and timers. */
            leader: boolean;
            /** @description When it started (RFC 3339). */
            started_at: string;
        };
        /** @description A commit of a project's repository. */
        Commit: {
            /** @description Its hash. */
            id: string;
            /** @description The first line of its message. */
            subject: string;
        };
        /** @description A check of a commit, as its forge reports it. */
        CommitCheck: {
            /** @description The name of a status, job or workflow. */
            name: string;
            /** @description Its result. */
            state: components["schemas"]["CheckState"];
        };
        /** @description A rollout that starts together with the previewed one. */
        Companion: {
            /** @description The assignment to update. Omit for a new one. */
            assignment?: string | null;
            /** @description A configuration's name, or `layer/NAME`. */
            config: string;
            /**
             * Format: int32
             * @description Default: the assignment's, or 0.
             */
            priority?: number | null;
            /**
             * Format: int32
             * @description The revision's number.
             */
            revision: number;
            /** @description Agent selector; empty matches every agent. */
            selector: string;
        };
        /** @description One signal of a receiver or an exporter, on all selected agents. */
        ComponentLoss: {
            /** @description What became of its records. */
            figures: components["schemas"]["LossFigures"];
            /** @description Its ID in the configuration. */
            id: string;
            role: components["schemas"]["ComponentRole"];
            /** @description `logs`, `traces`, `metrics` or `profiles`. */
            signal: string;
        };
        /** @description A component type that has another name in a build. */
        ComponentRename: {
            /** @description Such as `otlphttp`. */
            from: string;
            /** @description `receivers`, `processors`, `exporters`, `connectors` or `extensions`. */
            section: string;
            /** @description Such as `otlp_http`. */
            to: string;
        };
        /** @enum {string} */
        ComponentRole: "receiver" | "processor" | "exporter";
        /** @description An agent's available components. */
        Components: {
            /** @description The agent's hash of the list, hex. */
            hash: string;
            /** @description Name → {metadata, components}. */
            tree: unknown;
        };
        /** @description A project that Docker Compose created on a host. */
        ComposeProject: {
            /** @description The Muster project that adopted it. */
            adopted_as: string | null;
            /** @description The names of its containers. */
            containers: string[];
            /** @description Its directory on the host. */
            directory: string;
            /** @description Its name. */
            name: string;
            /** @description Number of running containers. */
            running: number;
            /** @description The named volumes that they mount. */
            volumes: string[];
        };
        /** @description Response of `GET /hosts/{host}/compose-projects`. */
        ComposeProjectList: {
            /** @description The projects as the host last reported them, by name. */
            items: components["schemas"]["ComposeProject"][];
        };
        /**
         * @description One aspect of whether an object works. It is true when all is well. An object lists its conditions with the worst
         *     first, so the first one has the health of the object.
         */
        Condition: {
            /** @description An error text or other evidence. */
            detail: string | null;
            /** @description What the status means for the object. */
            health: components["schemas"]["ObjectHealth"];
            /** @description Why, in one sentence. Empty if the condition is true. */
            message: string;
            /** @description A command that fixes the problem or shows how to. */
            next_step: string | null;
            /** @description Why, for programs, such as `crash_loop`. Empty if the condition is true. */
            reason: string;
            /** @description The alert rule that fires when the condition stays false. */
            rule: components["schemas"]["AlertRuleName"];
            /** @description When the status began (RFC 3339), if that is known. */
            since: string | null;
            /** @description Whether it holds. */
            status: components["schemas"]["ConditionStatus"];
            /** @description The aspect, such as `Delivering`. */
            type: string;
        };
        /** @description How many agents have one condition that needs attention. */
        ConditionCount: {
            /**
             * Format: int64
             * @description Number of agents.
             */
            agents: number;
            /** @description `critical` or `warning` if the condition is false, and otherwise `unknown`. */
            health: components["schemas"]["ObjectHealth"];
            /** @description The condition's type, such as `Delivering`. */
            type: string;
        };
        /** @enum {string} */
        ConditionStatus: "true" | "false" | "unknown";
        /** @description Agent counts by configuration state. */
        ConfigCounts: {
            /**
             * Format: int64
             * @description Agents applying it.
             */
            applying: number;
            /**
             * Format: int64
             * @description Agents that reported it applied, but whose effective configuration differs.
             */
            drifted: number;
            /**
             * Format: int64
             * @description Agents that failed to apply it.
             */
            failed: number;
            /**
             * Format: int64
             * @description Agents running their assigned configuration.
             */
            in_sync: number;
            /**
             * Format: int64
             * @description Agents that do not accept remote configuration.
             */
            not_configurable: number;
            /**
             * Format: int64
             * @description Agents that have not responded to the offer.
             */
            offered: number;
            /**
             * Format: int64
             * @description Agents with no assigned configuration.
             */
            unmanaged: number;
        };
        /** @description A configuration with the files of its latest revision. */
        ConfigDetail: components["schemas"]["ConfigSummary"] & {
            /** @description When it was created, RFC 3339. */
            created_at: string;
            /** @description The files of the latest revision, by name. */
            files: components["schemas"]["File"][];
            /** @description The hash that agents report for the latest revision, hex. */
            hash: string;
        };
        /** @description One file of a configuration. */
        ConfigFile: {
            /** @description The text, secrets masked. */
            body: string;
            /** @description MIME type, may be empty. */
            content_type: string;
            /** @description `utf8`, or `base64` for a binary body. */
            encoding: components["schemas"]["Encoding"];
            /** @description Its name, empty for an agent with a single file. */
            name: string;
            /** @description Whether anything was masked. */
            redacted: boolean;
        };
        /** @description Body of `POST /configs/import`: creates a configuration from an agent's effective configuration. */
        ConfigImport: {
            /** @description The instance_uid of the agent. */
            agent: string;
            /** @description Revision message. */
            message?: string | null;
            /** @description The name of the new configuration. */
            name: string;
        };
        /** @description Response of `GET /configs`. */
        ConfigPage: {
            /** @description The page's configurations, by name. */
            items: components["schemas"]["ConfigSummary"][];
            /** @description Cursor of the next page; `null` on the last page. */
            next_cursor: string | null;
            /**
             * Format: int64
             * @description Total number of matches.
             */
            total: number;
        };
        /** @description Body of `PATCH /configs/{name}`. Omitted fields are unchanged. */
        ConfigPatch: {
            /** @description Description. */
            description?: string | null;
        };
        /** @description An error or warning in a file. */
        ConfigProblem: {
            /**
             * Format: int32
             * @description Column in characters, starting at 1; 0 if the problem applies to the whole line.
             */
            column: number;
            /** @description The name of the file. */
            file: string;
            /**
             * Format: int32
             * @description Line number, starting at 1; 0 if the problem applies to the whole file.
             */
            line: number;
            /** @description Description of the problem. */
            message: string;
            /** @description `error` (the file is rejected) or `warning`. */
            severity: components["schemas"]["Severity"];
        };
        /** @description A secret without its value. */
        ConfigSecret: {
            /** @description RFC 3339 timestamp. */
            created_at: string;
            /** @description Who set this version. */
            created_by: string;
            /** @description In the response to a change, the effects of its plan. */
            effects?: components["schemas"]["PlannedEffect"][];
            /** @description The version of what can be edited, for `If-Match`. Present where the item is listed. */
            etag?: string;
            /** @description The name in `${secret:NAME}`. */
            name: string;
            /** @description The IDs of the rollouts that stage its next value. */
            rollouts?: string[];
            staged?: components["schemas"]["StagedValue"] | null;
            /** @description The configurations that reference it in their latest revision, or in an assigned or pinned one. */
            used_by: string[];
            /**
             * Format: int32
             * @description Starts at 1 and increases whenever the value changes.
             */
            version: number;
        };
        /** @description Response of `GET /config-secrets`. */
        ConfigSecretList: {
            /** @description The secrets, by name. */
            items: components["schemas"]["ConfigSecret"][];
        };
        /** @enum {string} */
        ConfigState: "unmanaged" | "in sync" | "offered" | "applying" | "failed" | "drifted" | "not configurable";
        /** @description Summary of a configuration. */
        ConfigSummary: {
            /**
             * Format: int64
             * @description Number of agents assigned any of its revisions.
             */
            agents: number;
            /**
             * Format: int64
             * @description How many assignments use it.
             */
            assignments: number;
            /** @description The author. */
            author: string;
            /** @description Description; may be empty. */
            description: string;
            /** @description Its name: `[a-z0-9][a-z0-9._-]{0,62}`. */
            name: string;
            /**
             * Format: int32
             * @description The number of the latest revision.
             */
            revision: number;
            /** @description When the latest revision was written, RFC 3339. */
            updated_at: string;
        };
        /** @enum {string} */
        ConnectionKind: "opamp" | "telemetry" | "other";
        /** @description Response of `GET /connections`. */
        ConnectionList: {
            /** @description All profiles, by name. */
            items: components["schemas"]["ConnectionProfile"][];
        };
        /** @description One revision of named connection settings. */
        ConnectionProfile: {
            /**
             * Format: int64
             * @description Number of assignments.
             */
            assignments: number;
            /** @description Who saved the revision. */
            author: string;
            /** @description The version of what can be edited, for `If-Match`. Present where the item is listed. */
            etag?: string;
            /** @description `opamp`, `telemetry` or `other`. */
            kind: components["schemas"]["ConnectionKind"];
            /** @description The profile's name. */
            name: string;
            /**
             * Format: int32
             * @description The revision number.
             */
            revision: number;
            /** @description The settings, with secret references unresolved. */
            settings: components["schemas"]["ConnectionSettings"];
            /** @description When it was saved, RFC 3339. */
            updated_at: string;
        };
        /** @description Settings of one kind: `opamp`, any of the `own_*` signals, or `other_connections`. */
        ConnectionSettings: {
            /** @default null */
            opamp?: components["schemas"]["Destination"] | null;
            /**
             * @description Agent-specific connections, by name.
             * @default {}
             */
            other_connections?: {
                [key: string]: components["schemas"]["Destination"];
            };
            /** @default null */
            own_logs?: components["schemas"]["Destination"] | null;
            /** @default null */
            own_metrics?: components["schemas"]["Destination"] | null;
            /** @default null */
            own_traces?: components["schemas"]["Destination"] | null;
        };
        /** @enum {string} */
        ConnectionState: "connected" | "silent" | "disconnected";
        /** @description What a continuous backup has at its target. */
        ContinuousPart: {
            /** @enum {string} */
            kind: "base";
            /**
             * Format: int64
             * @description The size of the log before compression.
             */
            log_bytes: number;
        } | {
            /** @description The base's ID. */
            base: string;
            /** @enum {string} */
            kind: "restore_point";
        };
        /** @description An object that a user made or owns, and that keeps acting or grants access. */
        CreatedAccess: {
            /**
             * @description `token` (an enrolment token), `host`, `user`, `alert-channel`, `approval-rule`, `backup-schedule`, `backup-target`,
             *     `registry`, `source`, `sso-group`, `sso-provider`, `webhook`, `silence`, `ci-rule`, `api-token` or `join-token`.
             */
            kind: string;
            /** @description A token's label, a silence's comment, or the role of a user or CI rule; otherwise empty. */
            label: string;
            /** @description Its name or ID. */
            name: string;
        };
        /** @description Response of `GET /users/{name}/access`. */
        CreatedAccessList: {
            /** @description Grouped by kind. */
            items: components["schemas"]["CreatedAccess"][];
        };
        /** @description Response of `POST /api-tokens`. */
        CreatedApiToken: components["schemas"]["ApiToken"] & {
            /** @description The secret. It is not stored and cannot be shown again. */
            token: string;
        };
        /** @description Response of `POST /join-tokens`. */
        CreatedJoinToken: components["schemas"]["JoinToken"] & {
            /** @description The join command to run on the machine, including the token. */
            command: string;
            /** @description The secret, shown only once. */
            token: string;
        };
        /** @description Response of `POST /projects`. */
        CreatedProject: {
            deployment: components["schemas"]["Deployment"] | null;
            source: components["schemas"]["SavedSource"] | null;
        };
        /** @description Response of `POST /tokens`. */
        CreatedToken: components["schemas"]["Token"] & {
            /** @description The secret. It is not stored and cannot be shown again. */
            token: string;
        };
        /** @description A webhook with its signing secret, which is shown only once. */
        CreatedWebhook: {
            /** @description The webhook. */
            item: components["schemas"]["Webhook"];
            /** @description `whsec_` and the HMAC key in base64. */
            secret: string;
        };
        /** @enum {string} */
        CredentialKind: "certificate" | "token";
        /** @description The credential that an agent is bound to. */
        CredentialRef: {
            /** @description The enrolment token's id. */
            id: string;
            /** @description Its label. */
            label: string;
        };
        /** @description A custom message to or from an agent. */
        CustomMessage: {
            /** @description When it was queued or received, RFC 3339. */
            at: string;
            /** @description The custom capability. */
            capability: string;
            /** @description The payload, base64. `null`: it was larger than 256 KiB and was not kept. */
            content: string | null;
            /** @description `to_agent` or `from_agent`. */
            direction: components["schemas"]["CustomMessageDirection"];
            /**
             * Format: int64
             * @description Increases with every message.
             */
            sequence: number;
            /**
             * Format: int64
             * @description The payload's size in bytes.
             */
            size: number;
            /** @description The message type. */
            type: string;
        };
        /** @enum {string} */
        CustomMessageDirection: "from_agent" | "to_agent";
        /** @description Response of `GET /agents/{uid}/custom-messages`. */
        CustomMessageList: {
            /** @description Oldest first. */
            items: components["schemas"]["CustomMessage"][];
        };
        /** @description What changes in the data. */
        DataDiff: {
            /** @description What a rollout of the change must confirm, most serious first. */
            effects: components["schemas"]["DataEffect"][];
            /** @description One entry for each exporter and signal that has data. */
            exporters: components["schemas"]["ExporterDiff"][];
            /** @description What the replay cannot show. */
            limits: string[];
        };
        /** @description A loss or a change of data, or a growth in series. */
        DataEffect: {
            /** @description Such as `drops 38 % of error logs for otlp`. It quotes names, and no records. */
            detail: string;
            /** @description Identifies the effect, whatever its size and wording. Opaque. */
            id?: string;
            /** @description Such as `dropped records`, `removed attribute` or `more series`. */
            kind: string;
        };
        /** @description Body of `POST /agents/{uid}/preview`. */
        DataPreviewRequest: {
            /** @description The configuration that the draft replaces among the agent's base and layers. Required without `files`. */
            config?: string | null;
            /** @description An unsaved draft. Conflicts with `revision`. */
            files?: components["schemas"]["NewFile"][] | null;
            /** @description OTLP JSON to replay instead: one document or one per line, up to 6 MiB. */
            otlp?: string | null;
            /** @description The pipeline that `otlp` enters. Default: every pipeline of its signal that has a receiver. */
            pipeline?: string | null;
            /**
             * Format: int32
             * @description The revision of `config` that is the draft. Default: the latest.
             */
            revision?: number | null;
            /** @description IDs of the agent's samples. Default: the newest of each pipeline. */
            samples?: string[] | null;
        };
        /** @enum {string} */
        Database: "sqlite" | "postgresql";
        /** @enum {string} */
        DeliveryState: "pending" | "delivered" | "failed";
        /** @description Body of `POST /projects/{project}/deployments` and of `…/plan`: Compose files and what they refer to. */
        Deploy: {
            adopt?: components["schemas"]["Adopt"] | null;
            /** @description Allow absolute bind mounts, `privileged` and other host access, on hosts that permit it. Audited. */
            allow_host_access?: boolean;
            build?: components["schemas"]["BuildInputs"] | null;
            /** @description Contents of the files that `configs:` names, by path, in base64. */
            config_files?: {
                [key: string]: string;
            };
            /** @description Texts of the files that `env_file:` names, by path. */
            env_files?: {
                [key: string]: string;
            };
            /** @description Compose files; later files override earlier ones. With `redeploy`, they replace the stored ones if given. */
            files?: components["schemas"]["TextFile"][];
            /** @description Recreate replicas even if nothing changed. */
            force?: boolean;
            /** @description Allow the host access that each service already has, and no more. */
            keep_host_access?: boolean;
            /** @description Services to leave as they are, whatever the files say about them. */
            keep_services?: string[];
            /** @description Deployment message. */
            message?: string;
            /** @description Contents of the `external` secrets that are not set yet, by name, in base64. The deployment sets them. */
            new_secrets?: {
                [key: string]: string;
            };
            /** @description Enabled profiles. */
            profiles?: string[];
            /** @description What was chosen for a directory without a Compose file, as `muster deploy` writes it. It is only stored. */
            proposal?: string | null;
            redeploy?: components["schemas"]["Redeploy"] | null;
            /** @description Contents of the files that `secrets:` names, by path, in base64. */
            secret_files?: {
                [key: string]: string;
            };
            /**
             * @description The files, links and excluded paths in each upload, relative to it. With these a plan can name the files that
             *     would be deleted before the blobs are sent.
             */
            upload_files?: {
                [key: string]: string[];
            };
            /**
             * @description Content of relative bind mounts, by path such as `./nginx.conf`. A path without an entry is a persistent
             *     directory on the host.
             */
            uploads?: {
                [key: string]: components["schemas"]["Upload"];
            };
            /** @description Values of the variables that the files use. */
            variables?: {
                [key: string]: string;
            };
        };
        /** @description Body of `POST /sources/{name}/deploy`. */
        DeployCommit: {
            /** @description At least 7 digits of the ID of a commit on the source's branch. */
            commit: string;
        };
        /** @description A service of a deployment. */
        DeployedService: {
            /** @description After a failure: how the new release differs from the previous one. Variables are named without their values. */
            changes?: string[];
            /**
             * Format: int32
             * @description The previous release number.
             */
            from: number | null;
            /** @description Service name. */
            name: string;
            /**
             * Format: int32
             * @description Ready replicas of the previous release.
             */
            old_ready: number;
            /**
             * @description Only in `GET /deployments/{id}`: what the deployment changes, in the words of its plan. Absent if an earlier
             *     version started it.
             */
            plan?: string[] | null;
            /**
             * Format: int32
             * @description Ready replicas of the new release.
             */
            ready: number;
            /** @description Why it failed, or a warning from its replicas when it is done. */
            reason: string | null;
            /** @description `waiting`, `done`, `failed`. */
            state: components["schemas"]["DeployedState"];
            /**
             * Format: int32
             * @description The new release number; `null` if the service is removed.
             */
            to: number | null;
            /** @description What it waits for. */
            waits_for: string | null;
            /**
             * Format: int32
             * @description Desired number of replicas.
             */
            wanted: number;
        };
        /** @enum {string} */
        DeployedState: "waiting" | "done" | "failed";
        /** @description A deployment. */
        Deployment: {
            /** @description Whether an operator asked for the rollback. */
            aborted?: boolean;
            /** @description The backups of its project's data from before it, which an undo restores. */
            backups?: components["schemas"]["LinkedBackup"][];
            /** @description RFC 3339. */
            created_at: string;
            /** @description Who started it. */
            created_by: string;
            /** @description RFC 3339. */
            finished_at: string | null;
            /** @description Deployment ID. */
            id: string;
            /** @description Deployment message. */
            message: string;
            /** @description After a failure: which rollback fits. */
            next_step?: string | null;
            /**
             * @description Only in `GET /deployments/{id}`: the text of its plan, without the warnings about files. Absent if an earlier
             *     version started it, or if the caller has a scope and someone else did.
             */
            plan?: string[] | null;
            /** @description The project name. */
            project: string;
            /** @description Why it failed or was rolled back. */
            reason: string | null;
            /** @description The services in the deployment. */
            services: components["schemas"]["DeployedService"][];
            /** @description `running`, `rolling back`, `done`, `failed`, `rolled back`, `superseded`. `done` can change while it is watched. */
            state: components["schemas"]["DeploymentState"];
            /** @description The deployment that it undoes. */
            undoes?: string | null;
            /** @description While the new releases of a done deployment are watched for failures: until when, RFC 3339. */
            watched_until?: string | null;
        };
        /** @description Response of `GET /deployments`. */
        DeploymentList: {
            /** @description Newest first. */
            items: components["schemas"]["Deployment"][];
            /** @description The `before` value for the next page; `null` on the last page. */
            next: string | null;
        };
        /** @enum {string} */
        DeploymentState: "running" | "rolling back" | "done" | "rolled back" | "superseded" | "failed";
        /** @description An agent's attributes, in the order reported. */
        Description: {
            /** @description Attributes that identify the agent. */
            identifying: components["schemas"]["Attribute"][];
            /** @description Attributes that describe where and how it runs. */
            non_identifying: components["schemas"]["Attribute"][];
        };
        /** @description Where and how to connect. Write credentials as `${secret:NAME}`. */
        Destination: {
            /** @default null */
            certificate?: components["schemas"]["DestinationCertificate"] | null;
            /**
             * @description The URL. Optional for `opamp`, where it defaults to the one that the agent uses.
             * @default
             */
            endpoint?: string;
            /**
             * @description Request headers.
             * @default {}
             */
            headers?: {
                [key: string]: string;
            };
            /**
             * Format: int64
             * @description For `opamp` only. Default: 30; 0 disables heartbeats.
             * @default null
             */
            heartbeat_interval_seconds?: number | null;
            /**
             * @description For `other_connections` only: agent-specific settings.
             * @default {}
             */
            other_settings?: {
                [key: string]: string;
            };
            /** @default null */
            proxy?: components["schemas"]["DestinationProxy"] | null;
            /**
             * @description For `own_metrics` only, instead of all other fields: send them to this server, for the telemetry gate and the
             *     pipeline graph.
             * @default false
             */
            this_server?: boolean;
            /** @default null */
            tls?: components["schemas"]["DestinationTls"] | null;
        };
        /** @description A client certificate, in PEM. */
        DestinationCertificate: {
            /**
             * @description The issuer's certificate. Agents do not use it to verify servers.
             * @default
             */
            ca_cert?: string;
            /**
             * @description The certificate chain.
             * @default
             */
            cert?: string;
            /**
             * @description A reference to the secret that holds the key.
             * @default
             */
            private_key?: string;
        };
        /** @description The proxy of a connection. */
        DestinationProxy: {
            /**
             * @description Headers of the CONNECT request.
             * @default {}
             */
            connect_headers?: {
                [key: string]: string;
            };
            /**
             * @description An `http`, `https` or `socks5` URL, or `host:port`. `none` removes a proxy that was offered earlier.
             * @default
             */
            url?: string;
        };
        /** @description TLS options of a connection. */
        DestinationTls: {
            /**
             * @description CA certificates to trust, in PEM.
             * @default
             */
            ca_pem?: string;
            /**
             * @description IANA names of the allowed cipher suites.
             * @default []
             */
            cipher_suites?: string[];
            /**
             * @description Also trust the system's CAs.
             * @default false
             */
            include_system_ca_certs?: boolean;
            /**
             * @description Do not verify the server. Agents may refuse this.
             * @default false
             */
            insecure_skip_verify?: boolean;
            /**
             * @description `1.2` or `1.3`.
             * @default
             */
            max_version?: string;
            /**
             * @description `1.2` or `1.3`.
             * @default
             */
            min_version?: string;
        };
        /** @description A textual and semantic (Collector) diff of two sets of files. */
        Diff: {
            /** @description The components and pipelines that differ; empty when neither side is a Collector's configuration. */
            changes: components["schemas"]["Change"][];
            /** @description The files that differ. */
            files: components["schemas"]["FileDiff"][];
            /**
             * Format: int32
             * @description When two revisions are compared, the number of the old one.
             */
            from?: number | null;
        };
        /** @description One line of a diff. */
        DiffLine: {
            /** @description `same`, `added` or `removed`. */
            kind: components["schemas"]["DiffLineKind"];
            /**
             * Format: int32
             * @description Line number in the new text, starting at 1.
             */
            new: number | null;
            /**
             * Format: int32
             * @description Line number in the old text, starting at 1.
             */
            old: number | null;
            /** @description The line, without its line ending. */
            text: string;
        };
        /** @enum {string} */
        DiffLineKind: "same" | "added" | "removed";
        /** @description A DNS provider, without its credential. */
        DnsProvider: {
            /** @description `HOST[:PORT]` of the primary name server for `rfc2136`, the URL of a `hook`, or another API URL for `cloudflare`. */
            endpoint?: string;
            /** @description `[ALGORITHM:]NAME` of the TSIG key for `rfc2136`, or a user name for a `hook` with basic authentication. */
            key_name?: string;
            /** @description `rfc2136`, `cloudflare` or `hook`. */
            kind: string;
            /** @description `HOST[:PORT]` of the name servers that must have a record before the CA is asked; empty for the zone's NS records. */
            name_servers?: string[];
            /** @description The provider's zones. Names in them use DNS-01, and can be wildcards. */
            zones: string[];
        };
        /** @description Response of `GET /ingress/dns-provider`. */
        DnsProviderState: {
            provider: components["schemas"]["DnsProvider"] | null;
        };
        /** @description A domain of a service. */
        Domain: {
            /** @description Replicas that it routes to. */
            backends: number;
            certificate: components["schemas"]["DomainCertificate"] | null;
            /** @description `off`, `pending`, `valid`, `renewing`, `failed` or `expired`. */
            certificate_state: components["schemas"]["CertificateState"];
            /** @description Whether it works, the worst first. */
            conditions?: components["schemas"]["Condition"][];
            /** @description Why it is not served, or why its certificate was not issued or renewed. */
            error: string | null;
            /** @description Whether it gets a certificate and HTTP redirects to HTTPS. */
            https: boolean;
            /**
             * Format: int64
             * @description Maximum request body size; 0 for no limit.
             */
            max_body_bytes: number;
            /** @description The DNS name. */
            name: string;
            /** @description Path prefix; `/` for all paths. */
            path: string;
            /**
             * Format: int32
             * @description Container port.
             */
            port: number;
            /** @description The project. */
            project: string;
            /** @description Upstream protocol: `http` or `h2c`. */
            protocol: components["schemas"]["DomainProtocol"];
            /** @description Time of the next attempt, RFC 3339. */
            retry_at: string | null;
            /** @description The service. */
            service: string;
            /** @description `compose` or `manual`. */
            source: components["schemas"]["DomainSource"];
            /** @description Whether the prefix is removed from forwarded requests. */
            strip_path: boolean;
            /**
             * Format: int64
             * @description Timeout for response headers, in milliseconds.
             */
            timeout_ms: number;
            /** @description The URL at which it is served. */
            url: string;
            /** @description Just after it was added: why the variables that refer to its service's address have their old values. */
            warning?: string | null;
        };
        /** @description Response of `GET /domains/{name}/access`. */
        DomainAccess: {
            /** @description The service's other domain, if the new one would get a copy of its rules. */
            copied_from: string | null;
            rules: components["schemas"]["DomainRules"] | null;
        };
        /** @description A certificate for domains. */
        DomainCertificate: {
            /** @description Certificate ID. */
            id: string;
            /** @description The issuer's distinguished name. */
            issuer: string;
            /** @description Its DNS names. */
            names: string[];
            /** @description End of validity, RFC 3339. */
            not_after: string;
            /** @description Start of validity, RFC 3339. */
            not_before: string;
            /** @description `acme` or `uploaded`. */
            source: components["schemas"]["CertificateSource"];
        };
        /** @description Response of `GET /ingress/certificates`. */
        DomainCertificateList: {
            /** @description Oldest first. */
            items: components["schemas"]["DomainCertificate"][];
        };
        /** @description Response of `GET /domains`. */
        DomainList: {
            /** @description By name and path. */
            items: components["schemas"]["Domain"][];
        };
        /** @enum {string} */
        DomainProtocol: "http" | "h2c";
        /** @description The rules that were set for a name and path. They cover all longer paths, and for a wildcard all names that it matches. */
        DomainRules: {
            /** @description CIDR ranges of the clients that are admitted; empty for all. */
            allow: string[];
            /** @description The version of what can be edited, for `If-Match`. Present where the item is listed. */
            etag?: string;
            forward_auth: components["schemas"]["ForwardAuth"] | null;
            /** @description Headers that are set on responses. An empty value removes the header. */
            headers: {
                [key: string]: string;
            };
            /** @description Whether rule types that are not set here are inherited from shorter paths and the wildcard. */
            inherit: boolean;
            /** @description The DNS name. */
            name: string;
            /** @description Path prefix; `/` for all paths. */
            path: string;
            /** @description The URL that requests are redirected to, with their path and query appended. */
            redirect: string | null;
            /** @description User names of basic authentication. */
            users: string[];
            /** @description Warnings about rules that are not enforced or do not work as intended. */
            warnings: string[];
        };
        /** @description Body of `PATCH /domain-rules/{name}`. An omitted rule keeps its value, and an empty one is removed. */
        DomainRulesChange: {
            /** @description IP addresses or CIDR ranges. */
            allow?: string[] | null;
            forward_auth?: components["schemas"]["ForwardAuth"] | null;
            /** @description All response headers. */
            headers?: {
                [key: string]: string;
            } | null;
            /** @description Whether rule types that are not set here are inherited from shorter paths and the wildcard. Initially `true`. */
            inherit?: boolean | null;
            /** @description A DNS name or URL. */
            redirect?: string | null;
            /** @description All users of basic authentication. */
            users?: components["schemas"]["BasicAuthUser"][] | null;
        };
        /** @description Response of `GET /domain-rules`. */
        DomainRulesList: {
            /** @description By name and path. */
            items: components["schemas"]["DomainRules"][];
        };
        /** @enum {string} */
        DomainSource: "compose" | "manual";
        /** @description A side of `POST /configs/diff`. */
        Draft: {
            /** @description The files. */
            files: components["schemas"]["NewFile"][];
        };
        /** @description Body of `POST /configs/diff`. */
        DraftDiff: {
            /** @description Use a stored revision of this configuration as the old side. */
            config?: string | null;
            from?: components["schemas"]["Draft"] | null;
            /**
             * Format: int32
             * @description The revision of `config`. Default: the latest.
             */
            revision?: number | null;
            /** @description The new files. */
            to: components["schemas"]["Draft"];
        };
        /** @description The plan and progress of a host's drain. */
        Drain: {
            /** @description Whether all replicas that must move or stop have done so. */
            drained: boolean;
            /** @description The host's name. */
            host: string;
            /** @description The replicas still on the host; those that cannot move come first. */
            items: components["schemas"]["DrainItem"][];
            /** @description `normal`, `cordoned`, `draining` or `maintenance`. */
            mode: components["schemas"]["HostMode"];
        };
        /** @enum {string} */
        DrainAction: "move" | "restart" | "stay";
        /** @description A replica on a host. */
        DrainItem: {
            /** @description `move`, `restart` (it stops before it starts elsewhere) or `stay`. */
            action: components["schemas"]["DrainAction"];
            /** @description Whether it stays because of its data, and another host could take it with that data. */
            movable: boolean;
            /**
             * Format: int32
             * @description Its number.
             */
            number: number;
            /** @description Its project. */
            project: string;
            /** @description Why it stays or restarts, or what its move waits for. */
            reason: string | null;
            /** @description Whether its container runs. */
            running: boolean;
            /** @description Its service. */
            service: string;
        };
        /** @description Starts a drain. */
        DrainRequest: {
            /**
             * @description Also stop the replicas that are still on the host, dependents first.
             * @default false
             */
            stop?: boolean;
        };
        /** @description A difference between an agent's effective and offered configurations. */
        Drift: {
            /** @description The effective value; `null` if missing. */
            effective: string | null;
            /** @description The offered value, with secrets masked. */
            offered: string;
            /** @description Key path, such as `exporters.otlp.endpoint`, or a file name. */
            path: string;
        };
        /** @enum {string} */
        EffectKind: "invalid merge" | "undefined component" | "lost pipeline" | "lost exporter" | "lost receiver" | "lost layer" | "lost queue" | "waits for queue" | "dropped records" | "removed attribute" | "more series" | "unknown configuration" | "more records" | "changed values" | "lost masking" | "lost state" | "changed destination" | "lost protection";
        /** @description An agent's effective configuration. */
        EffectiveConfig: {
            /** @description Its files. */
            files: components["schemas"]["ConfigFile"][];
            /** @description SHA-256 of the report, hex. */
            hash: string;
        };
        /** @enum {string} */
        Encoding: "utf8" | "base64";
        /** @description What changes in one signal of one exporter. */
        ExporterDiff: {
            /** @description What changes in the records that both sides have. */
            attributes: components["schemas"]["AttributeDiff"][];
            bytes: components["schemas"]["BeforeAfter"];
            /** @description Its ID, or `OLD → NEW` if the draft replaces it. */
            exporter: string;
            /**
             * Format: int64
             * @description Number of pairs that are not listed.
             */
            omitted: number;
            /** @description The records side by side: changed ones first, then dropped, added and unchanged ones. */
            pairs: components["schemas"]["RecordPair"][];
            records: components["schemas"]["BeforeAfter"];
            series: components["schemas"]["BeforeAfter"] | null;
            /** @description Most severe first. */
            severities: components["schemas"]["SeverityDiff"][];
            signal: string;
        };
        /** @description An exporter that does not deliver, according to the Collector's own metrics. */
        FailingExporter: {
            /** @description Such as `otlp/backend`. */
            id: string;
            /** @description Whether it queues or drops its data. */
            message: string;
            /** @description Such as `logs`. */
            signal: string;
            /** @description When it began to fail (RFC 3339). */
            since: string;
        };
        /** @description The failover timers, and the hosts that they are running for. */
        Failover: {
            /**
             * Format: int64
             * @description How long a host may be offline before its stateless replicas fail over.
             */
            failover_after_seconds: number;
            /**
             * @description When the hold on rescheduling expires, RFC 3339. Set while so many hosts are unresponsive that failover is
             *     suspended.
             */
            held_until: string | null;
            /** @description The unresponsive hosts. */
            hosts: components["schemas"]["HostOutage"][];
            /**
             * Format: int64
             * @description How long a host may be unresponsive before it is removed from routes and DNS.
             */
            offline_after_seconds: number;
        };
        /** @description A reason why configurations failed. */
        Failure: {
            /**
             * Format: int64
             * @description Number of agents that reported it.
             */
            agents: number;
            /** @description The reported error. */
            error: string;
            /** @description The instance_uid of one of them. */
            example: string;
        };
        /** @description Declares an offline host dead. */
        FenceRequest: {
            /**
             * @description Also move services that have data, onto new, empty volumes.
             * @default false
             */
            empty_volumes?: boolean;
            /**
             * @description Only move the replicas of this project.
             * @default null
             */
            project?: string | null;
        };
        /** @description A file of a configuration, as it is stored. */
        File: {
            /** @description File content. */
            body: string;
            /** @description MIME type. */
            content_type: string;
            /** @description File name; empty for a single unnamed file. */
            name: string;
        };
        /** @description The diff of one file. */
        FileDiff: {
            /** @description `added`, `removed` or `changed`. */
            change: components["schemas"]["ChangeKind"];
            /** @description Every line of both sides, in order. */
            lines: components["schemas"]["DiffLine"][];
            /** @description File name. */
            name: string;
        };
        /** @description The restore of one file or directory into a volume that is in use. */
        FileRestore: {
            /** @description The backup that it restores from. */
            backup: string;
            /** @description Why it failed. */
            error?: string | null;
            /** @description Its ID. */
            id: string;
            /** @description The file or directory. */
            path: string;
            /** @description The backup that is taken first, and has what the restore replaces. Absent if the volume was empty. */
            previous_backup?: string | null;
            /** @description The project. */
            project: string;
            /** @description Its state. */
            state: components["schemas"]["FileRestoreState"];
            /** @description The volume's name. */
            volume: string;
        };
        /**
         * @description The state of a file restore.
         * @enum {string}
         */
        FileRestoreState: "saving" | "restoring" | "succeeded" | "failed";
        /** @description A file without its text. */
        FileSummary: {
            /** @description MIME type. */
            content_type: string;
            /** @description File name. */
            name: string;
            /**
             * Format: int64
             * @description Size in bytes.
             */
            size: number;
        };
        /** @description Body of `POST /imports/{id}/finish`. */
        FinishImport: {
            /**
             * Format: int64
             * @description The size of the whole file.
             */
            size_bytes: number;
        };
        /** @description Response of `GET /throughput`: the total export rate of all Collectors over the last six hours. */
        FleetThroughput: {
            /**
             * Format: int64
             * @description The time between points.
             */
            interval_seconds: number;
            /** @description Oldest first. There are none for times at which no agent reported its own metrics. */
            points: components["schemas"]["ThroughputPoint"][];
        };
        /** @enum {string} */
        ForgeKind: "github" | "gitlab" | "gitea";
        /** @description How a source works with the forge that hosts its repository. */
        ForgeSettings: {
            /** @default null */
            kind?: components["schemas"]["ForgeKind"] | null;
            /**
             * @description The checks that must pass; a final `*` stands for any text. Default: all that the commit has.
             * @default []
             */
            required_checks?: string[];
            /**
             * @description The forge's home page. Default: the repository's host.
             * @default null
             */
            url?: string | null;
            /**
             * @description Deploy a commit only once its checks have passed.
             * @default false
             */
            wait_for_ci?: boolean;
        };
        /** @description Body of `POST /agents/forget`. Connected agents are never forgotten. */
        ForgetAgents: {
            /** @description Agents by instance_uid. Conflicts with `selector`. */
            agents?: string[] | null;
            /**
             * Format: int64
             * @description Only agents that have been disconnected for at least this many seconds.
             */
            disconnected_seconds?: number;
            /** @description Only count the agents. */
            dry_run?: boolean;
            /** @description Agent selector; empty matches every agent. Conflicts with `agents`. */
            selector?: string | null;
        };
        /** @description Response of `POST /agents/forget`. */
        ForgottenAgents: {
            /** @description The instance_uids of the agents that were forgotten, or would be. */
            forgotten: string[];
            /**
             * Format: int64
             * @description Matching agents that were kept, because they are connected or disconnected too recently.
             */
            kept: number;
        };
        /** @description A service that approves a request by answering with status 2xx. */
        ForwardAuth: {
            /** @description `NAME/PATH` on a domain that Muster serves, such as `auth.example.com/oauth2/auth`. */
            address: string;
            /** @description Headers of its response that are passed to the application. Clients cannot send them. */
            copy_headers?: string[];
            /** @description Sign-in URL that browsers are redirected to on status 401, with the requested URL in the parameter `rd`. */
            sign_in?: string | null;
        };
        /**
         * @description The number of agents that each gate of a rollout covers. `null` means that the gate is disabled; 0, that it covers
         *     no agents.
         */
        GateCoverage: {
            /**
             * Format: int64
             * @description In a preview, the connected agents that would get the revision. Later, the agents released so far.
             */
            agents: number;
            /**
             * Format: int64
             * @description Those that report the health of their components.
             */
            components: number | null;
            /**
             * Format: int64
             * @description Those that report health and were healthy before.
             */
            health: number;
            /**
             * Format: int64
             * @description Those whose delivery is checked using their own metrics.
             */
            telemetry: number | null;
            /** @description Why the telemetry gate covers no agent, if it is on and does not. */
            telemetry_gap?: string | null;
            /**
             * Format: int64
             * @description In a preview, the agents that can validate the revision before the first stage. Later, those that accepted it.
             */
            validation: number | null;
        };
        /** @description The health of a component and its subcomponents. */
        Health: {
            /** @description Attributes of the component. */
            attributes: components["schemas"]["Attribute"][];
            /** @description Subcomponents. */
            components: {
                [key: string]: components["schemas"]["Health"];
            };
            /** @description Whether the component is healthy. */
            healthy: boolean;
            /** @description The last error; may be empty. */
            last_error: string;
            /** @description When the component started. */
            start_time: string | null;
            /** @description Human-readable status; may be empty. */
            status: string;
            /** @description When the status was observed. */
            status_time: string | null;
        };
        /** @description A credential that still works after its agent is revoked, because only its destination can revoke it. */
        HeldCredential: {
            /** @description Host and port of the destination. */
            host: string | null;
            /** @description Its part, such as `own_metrics` or `exporters.otlp`. */
            name: string;
            /** @description How to give the other agents a new credential. */
            next_step: string;
            /** @description The configuration or connection profile. */
            resource: string;
            /** @description The stored secrets that it uses; empty if the credential is written in the revision. */
            secrets: string[];
        };
        /** @description A change that waits for a person, because no confirmed plan covers its effects. */
        Hold: {
            /** @description The effects that a release confirms. */
            effects: string[];
            /** @description The kind and the subject, such as `project:shop`. */
            id: string;
            /** @description What is held. */
            kind: components["schemas"]["HoldKind"];
            /** @description What discarding it does; null if it cannot be discarded. */
            on_discard: string | null;
            /** @description What releasing it does. */
            on_release: string;
            /** @description When it began (RFC 3339), if that is known. */
            since: string | null;
            /** @description The name of the affected object. */
            subject: string;
            /** @description Why it is held, in one sentence. */
            summary: string;
        };
        /** @description Releases or discards a hold. */
        HoldAnswer: {
            /** @description The hold's effects, as they were reviewed. The request fails with 409 if the hold has any others. */
            effects: string[];
        };
        /** @enum {string} */
        HoldKind: "project" | "host" | "agents" | "source" | "history" | "exposure";
        /** @description A list of holds. */
        HoldList: {
            /** @description The holds. */
            items: components["schemas"]["Hold"][];
        };
        /** @description A host. */
        Host: {
            /** @description Remote address of its connection. */
            address: string | null;
            /**
             * @description Whether removals are suspended after the server was restored from a backup. The host only creates and
             *     updates until an operator clears this.
             */
            adopting: boolean;
            /** @description The agent's version. */
            agent_version: string;
            /** @description Host paths that containers may mount. */
            allowed_paths: string[];
            /** @description CPU architecture, such as `x86_64`. */
            arch: string;
            /**
             * Format: int64
             * @description Clock skew in milliseconds; positive if the host is ahead.
             */
            clock_skew_ms: number | null;
            /** @description Whether it works, the worst first. */
            conditions?: components["schemas"]["Condition"][];
            /**
             * Format: double
             * @description CPU utilization over the last interval, 0 to 1.
             */
            cpu_used: number | null;
            /**
             * Format: int32
             * @description Number of CPUs.
             */
            cpus: number;
            /**
             * Format: int64
             * @description Free space on that disk in bytes.
             */
            disk_free_bytes: number;
            /**
             * Format: int64
             * @description Size of the container engine's disk in bytes.
             */
            disk_total_bytes: number;
            /** @description Container engine version; `null` if the engine is not responding. */
            engine: string | null;
            /**
             * Format: int64
             * @description Generation of the last applied state.
             */
            generation: number;
            /** @description Permanent ID. */
            id: string;
            /** @description Whether it has applied the latest desired state. */
            in_sync: boolean;
            /** @description RFC 3339. */
            joined_at: string;
            /** @description The kernel's release. */
            kernel: string;
            /** @description Set by operators. */
            labels: {
                [key: string]: string;
            };
            /** @description When it was last seen, RFC 3339. */
            last_seen: string | null;
            /** @description `/etc/machine-id`; matches the `host.id` of OpAMP agents on this host. */
            machine_id: string;
            /** @description Whether the caller may change or drain it. A scope may not while the host runs a project outside it. */
            may_change?: boolean;
            /**
             * Format: int64
             * @description Available memory in bytes.
             */
            memory_available_bytes: number | null;
            /**
             * Format: int64
             * @description Memory in bytes.
             */
            memory_bytes: number;
            /** @description Its address in the mesh. */
            mesh_ip: string;
            /** @description What the host lacks because its agent speaks the published wire format; absent for other hosts. */
            missing_features?: string[];
            /** @description `normal`, `cordoned` (no new replicas), `draining` or `maintenance`. */
            mode: components["schemas"]["HostMode"];
            /** @description Display name. */
            name: string;
            /** @description Operating system name and version. */
            os: string;
            /** @description Current problems, one sentence each, most severe first. */
            problems: string[];
            /**
             * Format: int32
             * @description Number of replicas known to be ready; 0 while the host is offline or its engine is not responding.
             */
            ready: number;
            /**
             * Format: int32
             * @description Desired number of replicas.
             */
            replicas: number;
            /** @description When it entered this state, RFC 3339; `null` if it never connected. */
            since: string | null;
            /** @description `online`, `offline` or `joining` (never connected). */
            state: components["schemas"]["HostState"];
            /**
             * Format: int64
             * @description Incremented on each operator change; the host's `ETag`.
             */
            version: number;
        };
        /** @description Response of `GET /hosts`. */
        HostList: {
            /** @description Every host, by name. */
            items: components["schemas"]["Host"][];
        };
        /** @description Response of `GET /hosts/{host}/log`. */
        HostLog: {
            /** @description The last lines, oldest first. */
            items: components["schemas"]["HostLogLine"][];
        };
        /** @enum {string} */
        HostLogLevel: "error" | "warn" | "deploy" | "unknown";
        /** @description A line of the host agent's log. */
        HostLogLine: {
            /** @description RFC 3339. */
            at: string;
            /** @description `error`, `warn`, `deploy`. */
            level: components["schemas"]["HostLogLevel"];
            /** @description `agent`, `docker`, `net`, `replica`. */
            source: components["schemas"]["HostLogSource"];
            /** @description The message. */
            text: string;
        };
        /** @enum {string} */
        HostLogSource: "agent" | "docker" | "net" | "replica" | "unknown";
        /** @enum {string} */
        HostMode: "normal" | "cordoned" | "draining" | "maintenance";
        /** @description An unresponsive host. */
        HostOutage: {
            /** @description When its stateless replicas fail over, RFC 3339. */
            failover_at: string | null;
            /** @description Its ID. */
            id: string;
            /** @description Its name. */
            name: string;
            /** @description `silent`, `held`, `offline` or `failed_over`. */
            state: components["schemas"]["OutageStage"];
        };
        /** @description What the recovery of a host has started. */
        HostRecovery: {
            /** @description Whether the host runs, so that it was not fenced. */
            is_running?: boolean;
            /** @description One for each project with backups on the host. */
            restores: components["schemas"]["Restore"][];
            /** @description A sentence for each service or project that stays on the host, with the reason. */
            stranded: string[];
        };
        /** @enum {string} */
        HostState: "online" | "offline" | "joining";
        /** @description An upgrade of several hosts. */
        HostUpgrade: {
            /** @description The binaries. */
            binaries: components["schemas"]["AgentBinary"][];
            /** @description When it started (RFC 3339). */
            created_at: string;
            /** @description Who started it. */
            created_by: string;
            /** @description When it ended (RFC 3339). */
            finished_at: string | null;
            /** @description Its hosts, in order. */
            hosts: components["schemas"]["UpgradedHost"][];
            /**
             * Format: int64
             * @description Upgrade ID; 0 in a dry run.
             */
            id: number;
            /** @description `running`, `done`, `failed` or `cancelled`. */
            state: components["schemas"]["UpgradeState"];
        };
        /** @description A list of upgrades. */
        HostUpgradeList: {
            /** @description The last 20, newest first. */
            items: components["schemas"]["HostUpgrade"][];
        };
        /** @enum {string} */
        HostUpgradeState: "pending" | "downloading" | "restarting" | "upgraded" | "unchanged" | "skipped" | "failed" | "rolled_back";
        /** @description A project's volume on one host. */
        HostVolume: {
            /** @description Whether it exists, has one writer and is backed up, the worst first. */
            conditions?: components["schemas"]["Condition"][];
            /** @description When it was created, RFC 3339. */
            created_at: string;
            /** @description The ID of its data. A restore or a move keeps it, and an empty start changes it. */
            data_set?: string;
            /** @description The database that Muster can dump from it, such as `PostgreSQL`. */
            database?: string | null;
            /** @description Its name in Docker. */
            docker_name: string;
            /** @description The version of what can be edited, for `If-Match`. Present where the item is listed. */
            etag?: string;
            /** @description Its host's name. */
            host: string;
            /** @description Whether that host is connected. */
            host_online: boolean;
            /** @description Volume ID. */
            id: string;
            last_backup: components["schemas"]["Backup"] | null;
            last_restore_test?: components["schemas"]["RestoreTest"] | null;
            /** @description Whether that was a restore test, which left the volume as it was. */
            last_restore_was_test?: boolean;
            /** @description When a restore or a restore test of it last succeeded, RFC 3339. */
            last_restored_at?: string | null;
            /** @description When its most recent successful backup started, or the end of its log, RFC 3339. */
            last_success_at: string | null;
            /** @description Its name in the project. */
            name: string;
            policy?: components["schemas"]["BackupSchedule"] | null;
            /** @description Its project. */
            project: string;
            /** @description The periods in which continuous backups can restore any time, the oldest first. */
            restorable_periods?: components["schemas"]["RestorablePeriod"][];
            schedule: components["schemas"]["BackupSchedule"] | null;
            /** @description The services that mount it. */
            services: string[];
            /** @description `in_use`, `unused`, `restoring`, `replaced` (by a restore) or `deleting`. */
            state: components["schemas"]["VolumeState"];
            /** @description Whether its schedule can be continuous. */
            supports_continuous?: boolean;
        };
        /** @description An image or a multi-platform index. */
        Image: {
            /** @description The manifest's digest. */
            digest: string;
            /** @description When it was pushed, RFC 3339. */
            pushed_at: string;
            /** @description The user, API token or build host that pushed it. */
            pushed_by: string;
            /** @description The releases that use it, as `PROJECT/SERVICE#NUMBER`. */
            releases: string[];
            /** @description The repository, such as `shop/web`. */
            repository: string;
            /**
             * Format: int64
             * @description Compressed size of its layers, over all platforms.
             */
            size_bytes: number;
            /** @description Its tags. */
            tags: string[];
        };
        /** @description Response of `GET /images`. */
        ImageList: {
            /** @description The registry's host and port, for `docker login`. */
            address: string;
            /** @description By repository, newest first. */
            items: components["schemas"]["Image"][];
            /**
             * Format: int64
             * @description Disk space in use. Shared layers count once.
             */
            size_bytes: number;
        };
        /** @description A service's image, compared with its tag. */
        ImageUpdate: {
            /** @description Its `x-muster.image_updates`. */
            action: components["schemas"]["ImageUpdateAction"];
            /** @description The digest that the tag has moved to. */
            available: string | null;
            /** @description RFC 3339. */
            checked_at: string | null;
            /** @description Why the check failed. */
            error: string | null;
            /** @description Its image. */
            image: string;
            /** @description The registry digest that it runs. */
            running: string | null;
            /** @description The service's name. */
            service: string;
            /** @description The result of the comparison. */
            state: components["schemas"]["ImageUpdateState"];
        };
        /** @enum {string} */
        ImageUpdateAction: "off" | "notify" | "deploy";
        /** @description Response of `GET /projects/{project}/image-updates`. */
        ImageUpdateList: {
            /** @description Sorted by service. */
            items: components["schemas"]["ImageUpdate"][];
        };
        /** @enum {string} */
        ImageUpdateState: "not checked" | "up to date" | "update available" | "check failed" | "no registry tag";
        /** @description The plan of a change to what agents run. */
        Impact: {
            /**
             * Format: int64
             * @description Number of agents that would be offered another configuration, at once or in a later stage.
             * @default 0
             */
            changed_agents: number;
            /**
             * @description Settings that the configuration and another layer, or the base, set differently.
             * @default []
             */
            conflicts: components["schemas"]["LayerConflict"][];
            /**
             * @description What the effects on the data were measured on, what was not compared, and what any restart loses.
             * @default []
             */
            data_notes: string[];
            /**
             * @description Kubernetes resources that an OpAMP Bridge would delete. `detail` is `NAMESPACE/NAME`. Never truncated.
             * @default {
             *       "items": [],
             *       "total": 0
             *     }
             */
            deleted_resources: components["schemas"]["ImpactList"];
            /**
             * @description What agents would lose, most serious first. Making the change confirms these, except for `invalid merge`,
             *     which is never sent, and `waits for queue`.
             * @default []
             */
            effects: components["schemas"]["PlannedEffect"][];
            /**
             * @description Collectors that would stop collecting. `detail` is the reason.
             * @default {
             *       "items": [],
             *       "total": 0
             *     }
             */
            stopped_collectors: components["schemas"]["ImpactList"];
            /**
             * @description One sentence about the agents that change.
             * @default
             */
            summary: string;
            /**
             * @description Agents that would be offered nothing, because the configuration is not for their kind or they lack one of its
             *     values. `detail` is the reason.
             * @default {
             *       "items": [],
             *       "total": 0
             *     }
             */
            withheld: components["schemas"]["ImpactList"];
        };
        /** @description One effect on one agent. */
        ImpactItem: {
            /** @description Whether it is connected. */
            connected: boolean;
            /** @description The resource or the reason. */
            detail: string;
            /** @description `host.name`. */
            host: string | null;
            /** @description The agent. */
            instance_uid: string;
            /** @description `service.name`. */
            name: string | null;
        };
        /** @description The effects of one kind. */
        ImpactList: {
            /** @description The first effects, with connected agents first. */
            items: components["schemas"]["ImpactItem"][];
            /**
             * Format: int64
             * @description Total number of effects.
             */
            total: number;
        };
        /** @description A dump that is checked, and ready to be loaded. */
        Import: {
            /** @description Its databases, each with the name that it gets. */
            databases: components["schemas"]["ImportedDatabase"][];
            /** @description To load it, pass this ID in the `backups` of `POST /restores`. */
            id: string;
        };
        /** @description A database of an uploaded dump. */
        ImportedDatabase: {
            /** @description Its name in the dump, if that states one. */
            source?: string | null;
            /** @description Its new name. */
            target: string;
        };
        /** @description Response of `GET /ingress`. */
        Ingress: {
            /** @description The hosts that serve domains. */
            hosts: components["schemas"]["IngressHost"][];
            /** @description The settings. */
            settings: components["schemas"]["IngressSettings"];
            /** @description Request counts of services with domains. */
            traffic: components["schemas"]["IngressTraffic"][];
        };
        /** @description Body of `PATCH /ingress`. Omitted settings keep their values. */
        IngressChange: {
            /** @description Whether hosts log requests. */
            access_log?: boolean | null;
            /** @description Root certificates for the directory URL. If empty, the host's trust store is used. */
            acme_ca_pem?: string | null;
            /** @description The CA's directory URL. */
            acme_directory?: string | null;
            /** @description Contact address of the ACME account; may be empty. */
            acme_email?: string | null;
            /** @description Whether a name must reach an ingress host before the CA is contacted. */
            dns_check?: boolean | null;
            /**
             * Format: int32
             * @description Port for plain HTTP.
             */
            http_port?: number | null;
            /**
             * Format: int32
             * @description Port for HTTPS.
             */
            https_port?: number | null;
            /** @description CIDR ranges whose forwarded headers are trusted. */
            trusted_proxies?: string[] | null;
        };
        /** @description A host that serves domains. */
        IngressHost: {
            /** @description Its public addresses, or its private ones if it has none. */
            addresses: string[];
            /** @description Why its proxy is not serving. */
            error: string | null;
            /** @description Host ID. */
            id: string;
            /** @description Host name. */
            name: string;
            /** @description Whether it is online. */
            online: boolean;
            /** @description Whether it obtains the certificates. */
            primary: boolean;
        };
        /** @description Settings of all ingress hosts. */
        IngressSettings: {
            /** @description Whether hosts log requests. */
            access_log: boolean;
            /** @description Root certificates for the directory URL. If empty, the host's trust store is used. */
            acme_ca_pem: string;
            /** @description The CA's directory URL. */
            acme_directory: string;
            /** @description Contact address of the ACME account; may be empty. */
            acme_email: string;
            /** @description Whether a name must reach an ingress host before the CA is contacted. */
            dns_check: boolean;
            /**
             * Format: int32
             * @description Port for plain HTTP.
             */
            http_port: number;
            /**
             * Format: int32
             * @description Port for HTTPS.
             */
            https_port: number;
            /** @description CIDR ranges whose forwarded headers are trusted. */
            trusted_proxies: string[];
        };
        /** @description Requests for a service, summed over the ingress hosts since each proxy started. */
        IngressTraffic: {
            /**
             * Format: int64
             * @description Responses with status 4xx.
             */
            client_errors: number;
            /**
             * Format: int64
             * @description Responses with status 5xx.
             */
            errors: number;
            /** @description The project. */
            project: string;
            /**
             * Format: int64
             * @description All requests.
             */
            requests: number;
            /** @description The service. */
            service: string;
        };
        /** @enum {string} */
        IssuedCredential: "certificate" | "token" | "none";
        /** @description A job of a service's current release. */
        Job: {
            /** @description `latest` or `none`. */
            catch_up: components["schemas"]["CatchUp"];
            /** @description Whether it works, the worst first. */
            conditions?: components["schemas"]["Condition"][];
            last_run: components["schemas"]["Task"] | null;
            /** @description The job's name. */
            name: string;
            /** @description The next scheduled run (RFC 3339). */
            next_run_at: string | null;
            /** @description `skip`, `queue`, `replace` or `allow`. */
            overlap: components["schemas"]["Overlap"];
            /** @description Whether it runs before each release. */
            pre_deploy: boolean;
            /** @description The project's name. */
            project: string;
            /** @description Its cron expression. */
            schedule: string | null;
            /** @description The service's name. */
            service: string;
            /** @description The time zone of the schedule. */
            timezone: string;
        };
        /** @description A list of jobs. */
        JobList: {
            /** @description Sorted by project, service and name. */
            items: components["schemas"]["Job"][];
        };
        /** @description A join token, without its secret. */
        JoinToken: {
            /** @description RFC 3339. */
            created_at: string;
            /** @description Who created it. */
            created_by: string;
            /** @description RFC 3339. */
            expires_at: string;
            /** @description The host to replace. */
            for_host: string | null;
            /** @description Name for the new host; if empty, its hostname. */
            host_name: string;
            /** @description Token ID. */
            id: string;
            /** @description `waiting`, `used`, `expired`, `revoked`. */
            state: components["schemas"]["JoinTokenState"];
            /** @description RFC 3339. */
            used_at: string | null;
            /** @description The host that joined with it. */
            used_by: string | null;
        };
        /** @description Response of `GET /join-tokens`. */
        JoinTokenList: {
            /** @description Newest first. */
            items: components["schemas"]["JoinToken"][];
        };
        /** @enum {string} */
        JoinTokenState: "waiting" | "used" | "expired" | "revoked";
        /** @description Body of `POST /backup-key/import`, and response of `POST /backup-key/recovery-file`. */
        KeyFile: {
            /** @description A recovery file, or an exported backup key. */
            text: string;
        };
        /** @description Body of `POST /labels`: changes the labels of agents given by selector or by list. */
        LabelChange: {
            /** @description Agents by instance_uid. Conflicts with `selector`. */
            agents?: string[] | null;
            /** @description Keys to remove. */
            remove?: string[];
            /** @description Agent selector; empty matches every agent. Conflicts with `agents`. */
            selector?: string | null;
            /** @description Labels to set. */
            set?: {
                [key: string]: string;
            };
        };
        /** @description Response of `POST /labels`. */
        LabelOutcome: {
            /**
             * Format: int64
             * @description Number of agents whose labels changed.
             */
            changed: number;
            /** @description In the response to a change, the effects of its plan. */
            effects?: components["schemas"]["PlannedEffect"][];
            /**
             * Format: int64
             * @description Number of agents left unchanged because they would exceed 64 labels.
             */
            full: number;
            /**
             * Format: int64
             * @description Number of matching agents.
             */
            matched: number;
        };
        /** @description Body and response of `PUT /agents/{uid}/labels`: all labels of one agent. */
        Labels: {
            /** @description At most 64. Keys: `[A-Za-z0-9][A-Za-z0-9._/-]{0,62}`; values: at most 63 bytes. */
            labels: {
                [key: string]: string;
            };
        };
        /** @description A setting or file that one part of a configuration overrides in another. */
        LayerConflict: {
            /**
             * Format: int64
             * @description Number of agents that receive both.
             */
            agents: number;
            /** @description The setting's path, and the overriding and overridden configurations. */
            detail: string;
            /** @description Identifies the conflict in every plan that has it. Opaque. */
            id?: string;
        };
        /** @description A backup from before a deployment that may migrate data. */
        LinkedBackup: {
            /** @description Why it could not be taken. */
            error: string | null;
            /** @description The backup's ID, once it has started. */
            id: string | null;
            /** @description The service whose data it holds. */
            service: string;
            /** @description The time of its data, once it can be restored, RFC 3339. */
            taken_at: string | null;
            /** @description The volume's name. */
            volume: string;
        };
        /** @description A replica's log line. */
        LogLine: {
            /** @description RFC 3339 with microseconds. */
            at: string;
            /** @description The host's name. */
            host: string;
            /**
             * Format: int32
             * @description The number of the last release that its container ran.
             */
            release?: number | null;
            /** @description The replica as `web-1`. */
            replica: string;
            /** @description `out` or `err`. */
            stream: components["schemas"]["OutputStream"];
            /** @description The text, with invalid UTF-8 replaced. */
            text: string;
        };
        /** @description Body of `POST /session`. */
        Login: {
            /** @description The plaintext password; used only for verification. */
            password: string;
            /** @description The user's name, such as `admin`. */
            username: string;
            /** @description Whether to return a bearer token (for the CLI). */
            want_token?: boolean;
        };
        /**
         * @description Response of `GET /services/{project}/{service}/logs`; with `follow`, one JSON object per line
         *     (`application/x-ndjson`).
         */
        Logs: {
            /** @description Whether lines that may exist could not be read. */
            incomplete?: boolean;
            /** @description In chronological order. */
            items: components["schemas"]["LogLine"][];
            /** @description Why lines are missing, or why there are none. */
            missing: string[];
        };
        /** @description The last object of `GET /projects/{project}/logs`. */
        LogsEnd: {
            /** @description Whether lines that may exist could not be read. */
            incomplete: boolean;
            /** @description Why lines are missing, or why there are none. */
            missing: string[];
        };
        /** @description What became of records in a range. */
        LossFigures: {
            /**
             * Format: int64
             * @description Lost from a queue in memory when a Collector died. An estimate.
             */
            abandoned: number;
            /** @description How most of them were lost, for people; `null` if none were. */
            cause: string | null;
            /**
             * Format: int64
             * @description Lost in a backend's partial successes.
             */
            discarded: number;
            /**
             * Format: int64
             * @description Lost because a receiver without a sender, such as a scraper, could not pass them on.
             */
            dropped: number;
            /**
             * Format: int64
             * @description Lost because a backend rejected them, or the retries ran out.
             */
            failed: number;
            /** @description The start of a sustained loss that goes on now, whatever the range, RFC 3339. */
            losing_since: string | null;
            /**
             * Format: int64
             * @description The sum of `failed`, `overflowed`, `discarded`, `abandoned` and `dropped`.
             */
            lost: number;
            /** @description The start of the first step with a loss, RFC 3339. */
            lost_from: string | null;
            /**
             * Format: double
             * @description The part that was lost, from 0 to 1.
             */
            lost_share: number;
            /** @description The end of the last step with a loss, or the present time if that is earlier, RFC 3339. */
            lost_until: string | null;
            /**
             * Format: int64
             * @description Lost because a queue was full.
             */
            overflowed: number;
            /**
             * Format: int64
             * @description The longest queue of any one exporter, in the unit of its `sizer`.
             */
            queued: number;
            /**
             * Format: int64
             * @description Accepted by receivers.
             */
            received: number;
            /**
             * Format: int64
             * @description Refused by receivers. Apart from `dropped`, their senders were told, and may have sent them again.
             */
            refused: number;
            /**
             * Format: int64
             * @description Handed back by exporters, to be sent again.
             */
            returned: number;
            /**
             * Format: int64
             * @description Accepted by backends.
             */
            sent: number;
        };
        /** @description The mesh. */
        Mesh: {
            /** @description Every host, by name. */
            hosts: components["schemas"]["MeshHost"][];
            /**
             * Format: int32
             * @description The MTU of all tunnels.
             */
            mtu: number;
            /** @description The CIDR range from which hosts' mesh addresses are allocated. */
            range: string;
        };
        /** @description A host in the mesh. */
        MeshHost: {
            /** @description Its mesh address. */
            address: string;
            /** @description `kernel` or `userspace`. */
            backend: string | null;
            /** @description The version of what can be edited, for `If-Match`. Present where the item is listed. */
            etag?: string;
            /** @description The host's id. */
            id: string;
            /** @description Its tunnels, as it reports them. */
            links: components["schemas"]["MeshLink"][];
            /** @description The number of its tunnels, also if `links` is left empty. */
            links_total: number;
            /** @description How many of them are up. */
            links_up: number;
            /** @description The host's name. */
            name: string;
            /** @description Its networks. */
            networks: components["schemas"]["MeshNetwork"][];
            /** @description Problems of the host itself, each with its fix. */
            problems: string[];
            /** @description Its WireGuard public key in base64. */
            public_key: string;
            /** @description An operator's overrides. */
            settings: components["schemas"]["MeshSettings"];
            /** @description `healthy`, `connecting`, `degraded`, `failed`, `offline`, `standalone` (no peers) or `unsupported` (old agent). */
            state: components["schemas"]["MeshHostState"];
        };
        /** @enum {string} */
        MeshHostState: "healthy" | "connecting" | "degraded" | "failed" | "offline" | "standalone" | "unsupported";
        /** @description A tunnel to a peer. */
        MeshLink: {
            /** @description Where packets are sent. */
            endpoint: string | null;
            /** @description The peer's name. */
            peer: string;
            /** @description The peer's id. */
            peer_id: string;
            /** @description The cause and the fix, if it is degraded or down. */
            problem: string | null;
            /**
             * Format: double
             * @description Round-trip time in milliseconds.
             */
            rtt_ms: number | null;
            /**
             * Format: int64
             * @description Bytes received.
             */
            rx_bytes: number;
            /** @description `up`, `connecting`, `degraded` (large packets are lost) or `down`. */
            state: components["schemas"]["MeshLinkState"];
            /**
             * Format: int64
             * @description Bytes sent.
             */
            tx_bytes: number;
        };
        /** @enum {string} */
        MeshLinkState: "up" | "connecting" | "degraded" | "down";
        /** @description A network on one host. */
        MeshNetwork: {
            /** @description The subnet by which other hosts reach it. */
            mesh_subnet: string | null;
            /** @description Its name across hosts. */
            name: string;
            /** @description Its subnet on this host. */
            subnet: string;
        };
        /** @description Overrides for one host; `null` means detected. */
        MeshSettings: {
            /** @description The IP address, with an optional port, that other hosts try first. */
            endpoint?: string | null;
            /**
             * Format: int32
             * @description The largest tunnel MTU that reaches the host, from 1280 to 1420.
             */
            mtu?: number | null;
        };
        /** @enum {string} */
        MessageDirection: "from agent" | "to agent";
        /** @description Response of `GET /agents/{uid}/messages`. */
        Messages: {
            /** @description Up to 20 messages, newest first. */
            items: components["schemas"]["AgentMessage"][];
            /** @description When message capture ends, RFC 3339. Each request starts or extends it. */
            kept_until: string;
        };
        /** @description Agents whose build lacks a component that a Collector configuration declares. */
        MissingComponents: {
            /** @description The first agents, up to the preview's limit. */
            agents: components["schemas"]["AgentMissingComponents"][];
            /**
             * Format: int64
             * @description Number of affected agents.
             */
            total: number;
            /**
             * Format: int64
             * @description How many agents do not report their components and were not checked.
             */
            unchecked: number;
        };
        /** @enum {string} */
        MoveState: "copying" | "finishing" | "starting" | "succeeded" | "failed" | "cancelled";
        /** @description Body of `POST /users`. */
        NewAccount: {
            /** @description `[a-z0-9][a-z0-9._@-]{0,62}`. */
            name: string;
            /** @description At least 12 characters; generated if omitted. */
            password?: string | null;
            /** @description `viewer`, `operator` or `admin`. */
            role: components["schemas"]["Role"];
            scope?: components["schemas"]["Scope"] | null;
        };
        /** @description Body of `POST /restarts`. */
        NewAgentRestart: {
            /** @description Agents by instance_uid. Conflicts with `selector`. */
            agents?: string[] | null;
            /**
             * Format: int32
             * @description The share of the agents in each stage: 1 to 100. Default: 10 with `selector`, and 100 with `agents`.
             */
            batch_percent?: number | null;
            /** @description Restart even if that loses data queued for a failing exporter. Otherwise such a request fails with 409. */
            lose_queues?: boolean;
            /** @description Agent selector; empty matches every agent. Conflicts with `agents`. */
            selector?: string | null;
            /**
             * Format: int64
             * @description Time allowed for a stage's agents to reconnect: 1 to 3600 seconds. Default: 120.
             */
            timeout_seconds?: number | null;
        };
        /** @description Body of `POST /alert-channels`. */
        NewAlertChannel: {
            /** @description Address and credentials of the channel. */
            destination: components["schemas"]["ChannelDestination"];
            /** @description Channel kind. */
            kind: components["schemas"]["AlertChannelKind"];
            /** @description Up to 63 letters, digits, `-` and `_`. */
            name: string;
            /** @description Which alerts it receives; omitted: all. */
            route?: components["schemas"]["AlertRoute"];
        };
        /** @description Body of `POST /api-tokens`. */
        NewApiToken: {
            /** @description Lifetime, such as `90s`, `15m`, `12h` or `90d`. Omitted or `null`: no expiry. */
            expires_in?: string | null;
            /** @description 1 to 100 characters. */
            label: string;
            /** @description `viewer`, `operator` or `admin`; cannot exceed the caller's role. */
            role: components["schemas"]["Role"];
            scope?: components["schemas"]["Scope"] | null;
        };
        /** @description Body of `POST /projects/{project}/app-files`. It has either `image` or `files`. */
        NewApp: {
            /**
             * @description What to add.
             * @default {
             *       "backup_target": null,
             *       "databases": [],
             *       "domain": null,
             *       "port": null,
             *       "service": null
             *     }
             */
            app?: components["schemas"]["App"];
            /**
             * @description Store nothing, and return the new databases' passwords.
             * @default false
             */
            dry_run?: boolean;
            /**
             * @description Compose files to add to.
             * @default []
             */
            files?: components["schemas"]["TextFile"][];
            /**
             * @description The image to run.
             * @default null
             */
            image?: string | null;
            /**
             * @description Values of the variables that the files use, in addition to the project's. They are not stored.
             * @default {}
             */
            variables?: {
                [key: string]: string;
            };
        };
        /** @description Body of `POST /assignments`. */
        NewAssignment: {
            /**
             * Format: int32
             * @description 1 to 100. Default: 10.
             */
            batch_percent?: number | null;
            /** @description A configuration's name, `layer/NAME` to add it as a layer, `package/NAME` or `connection/NAME`. */
            config: string;
            /** @description For a package, the configurations that move with its build. */
            configs?: components["schemas"]["CarriedConfig"][];
            /**
             * Format: int32
             * @description Default: 0.
             */
            priority?: number | null;
            /**
             * Format: int32
             * @description Default: the latest.
             */
            revision?: number | null;
            /** @description Agent selector; empty matches every agent. */
            selector: string;
            /** @description For this rollout, and the default for later ones. */
            strategy?: components["schemas"]["RolloutStrategy"];
        };
        /** @description Body of `POST /backups`. */
        NewBackup: {
            /** @description Backup mode and target. */
            options?: components["schemas"]["BackupOptions"];
            /** @description The project. */
            project: string;
            /** @description The volume's name, or its ID if several hosts have a volume of that name. */
            volume: string;
        };
        /** @description Body of `POST /configs`. */
        NewConfig: {
            /** @description Description. */
            description?: string | null;
            /** @description 1 to 64 files, at most 1 MiB in total. */
            files: components["schemas"]["NewFile"][];
            /** @description Message for the first revision. */
            message?: string | null;
            /** @description Its name: `[a-z0-9][a-z0-9._-]{0,62}`. */
            name: string;
        };
        /** @description Body of `POST /agents/{uid}/custom-messages`. */
        NewCustomMessage: {
            /** @description A custom capability that the agent announced. */
            capability: string;
            /** @description The payload, base64; at most 256 KiB decoded. */
            content?: string;
            /** @description The message type, at most 256 bytes. */
            type: string;
        };
        /** @description Body of `PUT /ingress/dns-provider`. */
        NewDnsProvider: {
            /** @description The provider. */
            provider: components["schemas"]["DnsProvider"];
            /** @description The TSIG key in base64, the API token, or the hook's bearer token or password. It is never returned. */
            secret: string;
        };
        /** @description Body of `POST /domains`. Omitted options have the defaults of `x-muster.domains`. */
        NewDomain: {
            /** @description Whether it gets a certificate and HTTP redirects to HTTPS. */
            https?: boolean | null;
            /**
             * Format: int64
             * @description Maximum request body size; 0 for no limit.
             */
            max_body_bytes?: number | null;
            /** @description The DNS name. */
            name: string;
            /** @description Path prefix; `/` for all paths. */
            path?: string | null;
            /**
             * Format: int32
             * @description Container port.
             */
            port?: number | null;
            /** @description The path that probes request from the container, or `tcp` to only connect. Defaults to the domain's own path. */
            probe?: string | null;
            /** @description The project. */
            project: string;
            protocol?: components["schemas"]["DomainProtocol"] | null;
            /** @description The service. */
            service: string;
            /** @description Whether the prefix is removed from forwarded requests. */
            strip_path?: boolean | null;
            /**
             * Format: int64
             * @description Timeout for response headers, in milliseconds.
             */
            timeout_ms?: number | null;
        };
        /** @description Body of `POST /domain-rules`. */
        NewDomainWithRules: {
            /** @description The domain. */
            domain: components["schemas"]["NewDomain"];
            /** @description Its rules. */
            rules: components["schemas"]["DomainRulesChange"];
        };
        /** @description A file of a configuration, as it is sent to the server. */
        NewFile: {
            /** @description File content. */
            body: string;
            /** @description MIME type. Default: inferred from the name. */
            content_type?: string | null;
            /** @description File name: at most 255 bytes, relative, without `..`. At most one file may have an empty name. */
            name?: string;
        };
        /** @description Body of `POST /file-restores`. */
        NewFileRestore: {
            /** @description The backup's ID. */
            backup: string;
            /** @description A file or directory, as `GET /backups/{id}/files` lists it. */
            path: string;
        };
        /** @description Body of `POST /host-upgrades`. */
        NewHostUpgrade: {
            /**
             * Format: int32
             * @description Maximum number of hosts per wave. Default: 50.
             * @default null
             */
            batch_size?: number | null;
            /**
             * @description One binary per architecture.
             * @default []
             */
            binaries?: components["schemas"]["AgentBinary"][];
            /**
             * @description Returns the plan and changes nothing. The binaries need not be uploaded.
             * @default false
             */
            dry_run?: boolean;
            /**
             * @description Host names or IDs, in the order to upgrade them. Default: all hosts, by name.
             * @default []
             */
            hosts?: string[];
            /**
             * Format: int32
             * @description Time allowed for a new agent to connect before its host rolls back, 10 to 3600 seconds. Default: 120.
             * @default null
             */
            timeout_seconds?: number | null;
        };
        /** @description Body of `POST /imports`. */
        NewImport: {
            /** @description The database to load the dump into. Default: the one that the app uses. */
            database?: string | null;
            /** @description The project. */
            project: string;
            /** @description Which of the dump's databases that is, if it has several. The others keep their names. */
            source_database?: string | null;
            /** @description The name of its database's volume. */
            volume: string;
        };
        /** @description Body of `POST /join-tokens`. */
        NewJoinToken: {
            /**
             * Format: int64
             * @description Lifetime in seconds. Default: one hour; maximum: one week.
             */
            expires_in_seconds?: number | null;
            /** @description The host that a rebuilt machine replaces. Its name and workloads are kept. */
            for_host?: string | null;
            /** @description Name for the new host. Default: its hostname. */
            host_name?: string | null;
            /** @description Whether the machine may bring the projects of a lost server. Requires the admin role. */
            take_over?: boolean;
        };
        /** @description Body of `POST /services/{project}/{service}/move`. */
        NewMove: {
            /**
             * @description The host to leave. Required only if the service has data on several.
             * @default null
             */
            from?: string | null;
            /**
             * @description The new host. By default, one that can run the service and has room for its data.
             * @default null
             */
            to?: string | null;
        };
        /** @description Body of `PUT /agents/{uid}/config`: pins one agent to a revision. */
        NewOverride: {
            /** @description The configuration's name. */
            config: string;
            /**
             * Format: int32
             * @description Default: the latest.
             */
            revision?: number | null;
        };
        /** @description A new password for another user. */
        NewPassword: boolean | string;
        /** @description Body of `POST /previews`. */
        NewPreview: {
            /** @description A branch of its repository. */
            branch: string;
            /** @description A source that has previews turned on. */
            source: string;
        };
        /** @description Body of `POST /projects`. It has either `deploy` or `source`. */
        NewProject: {
            deploy?: components["schemas"]["Deploy"] | null;
            login?: components["schemas"]["SiteLogin"] | null;
            /** @description The name of the project, and of its source. */
            name: string;
            source?: components["schemas"]["SetSource"] | null;
            /** @description The project's variables. */
            variables?: {
                [key: string]: string;
            };
        };
        /** @description Body of `POST /project-backups`. */
        NewProjectBackup: {
            /** @description The project. */
            project: string;
            /** @description The target's name. Default: that of each volume's policy. */
            target?: string | null;
        };
        /** @description Body of `POST /restores`. */
        NewRestore: {
            /**
             * @description Restore all the data of this project, to `at` or to its latest point. The server chooses the backups, and
             *     refuses if `backups` names others.
             * @default null
             */
            all_of?: string | null;
            /**
             * @description Restore the volumes of `backups` to this time, RFC 3339, from whichever of their continuous backups covers it.
             * @default null
             */
            at?: string | null;
            /**
             * @description Backup IDs, one per volume. The services switch to all of the new volumes at once.
             * @default []
             */
            backups?: string[];
            /**
             * @description Check the request and return the plan, and change nothing.
             * @default false
             */
            dry_run?: boolean;
            /**
             * @description When a service moves, start it with empty copies of the volumes that are not restored.
             * @default false
             */
            empty_volumes?: boolean;
            /**
             * @description The host to restore on. Default: the volume's host if it is online, else any eligible host.
             * @default null
             */
            host?: string | null;
            /**
             * @description Require only the space of the backups themselves, and not what their data occupied.
             * @default false
             */
            ignore_space?: boolean;
            /** @default null */
            kind?: components["schemas"]["SettableProjectKind"] | null;
            /**
             * @description The project to restore into. Default: the one that was backed up.
             * @default null
             */
            project?: string | null;
            /**
             * @description Overrides the command that loads a dump.
             * @default null
             */
            restore_command?: string | null;
        };
        /** @description Body of `POST /restore-tests`. */
        NewRestoreTest: {
            /** @description The ID of one of its backups. Default: the latest. */
            backup?: string | null;
            /** @description A shell command that must succeed in the service's container. Default: that of the schedule. */
            check?: string | null;
            /** @description The project. */
            project: string;
            /** @description The volume's name. */
            volume: string;
        };
        /** @description Body of `POST /configs/{name}/revisions`. */
        NewRevision: {
            /**
             * Format: int32
             * @description The base revision. The request is rejected if it is no longer the latest.
             */
            based_on?: number | null;
            /** @description All files, including unchanged ones. */
            files: components["schemas"]["NewFile"][];
            /** @description Revision message. */
            message?: string | null;
        };
        /** @description Body of `POST /attestation/chain`. */
        NewSigningChain: {
            /** @description The certificates below the root, PEM, in any order. */
            chain: string;
            /** @description Import it even if agents may then refuse the server. Otherwise such a request fails with 409. */
            force?: boolean;
            /** @description The private key, PEM, of a signing certificate, or of a CA from which the server then issues its own. */
            key: string;
            /** @description The root certificate, PEM. */
            root: string;
        };
        /** @description Body of `POST /attestation/names`. */
        NewSigningName: {
            /** @description A DNS name or IP address, without a port or wildcard. */
            name: string;
        };
        /** @description Body of `POST /alert-silences`. Without filters, it matches every alert in the caller's scope. */
        NewSilence: {
            /** @description Reason for the silence. */
            comment?: string;
            /**
             * Format: int64
             * @description How long it lasts, at most 366 days.
             */
            duration_seconds: number;
            /** @description Only alerts of this project. A final `*` matches any ending. */
            project?: string | null;
            rule?: components["schemas"]["AlertRuleName"] | null;
            /** @description Only alerts with this subject. A final `*` matches any ending. */
            subject?: string | null;
        };
        /** @description Body of `POST /tokens`, including the settings that the token applies to its agents. */
        NewToken: {
            /**
             * Format: int64
             * @description Seconds after which a disconnected agent is forgotten. Omitted or `null`: the server's `--agent-expiry`.
             */
            agent_expiry_seconds?: number | null;
            /** @description Labels that each agent gets when it enrols. */
            agent_labels?: {
                [key: string]: string;
            };
            /**
             * Format: int64
             * @description Seconds until it stops enrolling new agents. Omitted or `null`: never.
             */
            expires_in_seconds?: number | null;
            /** @description 1 to 100 characters. */
            label: string;
        };
        /** @description Body of `POST /views`. */
        NewView: {
            /** @description 1 to 100 characters. */
            name: string;
            /** @description The saved query. */
            query: components["schemas"]["ViewQuery"];
        };
        /** @description Body of `POST /webhooks`. */
        NewWebhook: {
            /** @description The event types to send; empty means all. */
            events?: string[];
            /** @description Up to 63 letters, digits, `-` and `_`. */
            name: string;
            /** @description An http or https URL. */
            url: string;
        };
        /** @enum {string} */
        ObjectHealth: "healthy" | "inactive" | "progressing" | "unknown" | "warning" | "critical";
        /** @enum {string} */
        ObjectKind: "agent" | "rollout" | "service" | "job" | "domain" | "volume" | "host" | "source" | "hold" | "channel" | "server" | "telemetry";
        /** @description The configuration offered to an agent. */
        Offered: {
            /** @description Its name. */
            config: string;
            /** @description Its files, secrets masked. */
            files: components["schemas"]["ConfigFile"][];
            /** @description The hash that the agent reports for it, hex. */
            hash: string;
            /**
             * Format: int32
             * @description Number of the revision.
             */
            revision: number;
        };
        /** @enum {string} */
        OnFailure: "pause" | "rollback";
        /** @enum {string} */
        OnFindings: "report" | "stop";
        /** @enum {string} */
        OutageStage: "silent" | "held" | "offline" | "failed_over";
        /** @enum {string} */
        OutputStream: "out" | "err";
        /** @enum {string} */
        Overlap: "skip" | "queue" | "replace" | "allow";
        /** @description Response of `PUT /agents/{uid}/config`. */
        Override: {
            /** @description The configuration's name. */
            config: string;
            /** @description RFC 3339 timestamp. */
            created_at: string;
            /** @description Who pinned it. */
            created_by: string;
            /** @description In the response to a change, the effects of its plan. */
            effects?: components["schemas"]["PlannedEffect"][];
            /**
             * Format: int32
             * @description The revision that the agent is pinned to.
             */
            revision: number;
        };
        /** @enum {string} */
        OverrideKind: "rolled back" | "stopped" | "scaled" | "edited" | "removed";
        /** @description Response of `GET /overview`. */
        Overview: {
            /** @description Agent counts by state. */
            agents: components["schemas"]["AgentCounts"];
            /** @description The agents whose conditions need attention. */
            attention: components["schemas"]["Attention"];
            /** @description SHA-256 of the CA's public key (SPKI), hex; `null` without TLS or with a custom certificate. */
            ca_fingerprint: string | null;
            /** @description Agent counts by configuration state. */
            config: components["schemas"]["ConfigCounts"];
            /** @description Present and true if the server is `muster dev`. */
            development?: boolean;
            /**
             * @description The 10 most frequent errors of agents that failed in the last hour and are still failing. Reset when
             *     the server restarts.
             */
            failures: components["schemas"]["Failure"][];
            /** @description The URL that agents connect to. */
            opamp_endpoint: string;
            /** @description The URL of console and API. */
            public_url: string;
            /**
             * @description When the data was restored from a backup; `null` if never. Changes between the backup and the restore
             *     are unknown to the server.
             */
            restored_at: string | null;
            /** @description Assignments in progress: `rolling`, `paused` or `clearing`. */
            rollouts: components["schemas"]["Assignment"][];
            /**
             * Format: int64
             * @description Seconds since the server started.
             */
            uptime_seconds: number;
            /** @description The server's version. */
            version: string;
            /** @description The most frequent versions, at most 20. */
            versions: components["schemas"]["VersionCount"][];
        };
        /** @description A package with its versions. */
        Package: {
            /**
             * Format: int64
             * @description Number of assignments.
             */
            assignments: number;
            /** @description After an upload without a signature: BLAKE2b-512 of that file, in hexadecimal, which minisign signs. */
            blake2b?: string | null;
            /** @description The name that agents see. */
            name: string;
            /** @description `top-level` or `addon`. */
            type: components["schemas"]["PackageType"];
            /** @description Most recently created first. */
            versions: components["schemas"]["PackageVersion"][];
        };
        /** @description A version's file for one platform. */
        PackageFile: {
            /** @description `os/arch`, or `any`. */
            platform: string;
            /** @description SHA-256 of the content, in hexadecimal. */
            sha256: string;
            /** @description Whether it has a signature. Agents verify signatures; the server does not. */
            signed: boolean;
            /**
             * Format: int64
             * @description Size in bytes.
             */
            size: number;
        };
        /** @description The key that the console's install command makes a supervisor trust. The server never has its secret half. */
        PackageKey: {
            /** @description A minisign public key, or null if none is set. */
            public_key: string | null;
        };
        /** @description Response of `GET /packages`. */
        PackageList: {
            /** @description All packages, by name. */
            items: components["schemas"]["Package"][];
        };
        /** @description Body of `PUT /packages/{name}/versions/{version}/signature`. */
        PackageSignature: {
            /** @description The platform of the file, as the package lists it. */
            platform: string;
            /** @description The text of the detached signature, up to 32 KiB. */
            signature: string;
        };
        /** @enum {string} */
        PackageType: "top-level" | "addon";
        /** @description One version of a package. */
        PackageVersion: {
            /** @description Who created it. */
            author: string;
            /** @description When it was created, RFC 3339. */
            created_at: string;
            /** @description One file per platform. */
            files: components["schemas"]["PackageFile"][];
            /**
             * Format: int32
             * @description The revision number to use in assignments.
             */
            revision: number;
            /** @description The version that agents see. */
            version: string;
        };
        /** @description A revision that an assignment gives only to the agents that have certain builds. */
        PairedRevision: {
            /** @description The package and its first version that has the revision, such as `otelcol 0.167.0`; `null` for all other agents. */
            build: string | null;
            /**
             * Format: int32
             * @description The revision's number.
             */
            revision: number;
        };
        /** @description Response of `POST /variables/parse`. */
        ParsedVariables: {
            /** @description The first error, with its line. */
            error: string | null;
            /** @description Values by name; empty after an error. */
            values: {
                [key: string]: string;
            };
        };
        /** @description Body of `POST /session/password`. */
        PasswordChange: {
            /** @description The current password. */
            current: string;
            /** @description The new password: at least 12 characters, at most 1,024 bytes. */
            new: string;
        };
        /** @description Body of `PUT /sign-in/password`. */
        PasswordLogin: {
            /** @description Whether local users can log in with a password; omitted: unchanged. */
            enabled?: boolean | null;
            /** @description Whether they need a second factor; omitted: unchanged. One who has none can log in only to add it. */
            require_totp?: boolean | null;
        };
        /** @description Why a rollout is paused. */
        Pause: {
            /** @description The instance_uid of the agent that stopped it. */
            agent: string | null;
            /** @description `service.name` of that agent. */
            agent_name: string | null;
            /** @description `host.name` of that agent. */
            host: string | null;
            /**
             * @description `failed`, `health lost`, `no answer`, `left`, `restart loop`, `disconnected`, `telemetry`, `no canary` or
             *     `operator`.
             */
            kind: components["schemas"]["PauseKind"];
            /** @description Human-readable reason. */
            text: string;
        };
        /** @enum {string} */
        PauseKind: "failed" | "health lost" | "no answer" | "left" | "operator" | "restart loop" | "disconnected" | "telemetry" | "no canary";
        /** @description Data flows from every receiver through the processors, in order, to every exporter. */
        Pipeline: {
            change: components["schemas"]["ChangeKind"] | null;
            /** @description Exporters, and connectors to other pipelines. */
            exporters: components["schemas"]["PipelineNode"][];
            health: components["schemas"]["PipelineHealth"] | null;
            /** @description Such as `traces/backend`. */
            name: string;
            /** @description Processors. */
            processors: components["schemas"]["PipelineNode"][];
            /** @description Receivers, and connectors from other pipelines. */
            receivers: components["schemas"]["PipelineNode"][];
            /** @description Its name up to the slash, such as `traces`, `metrics` or `logs`. */
            signal: string;
        };
        /** @description Response of `GET /agents/{uid}/pipelines` and `GET /configs/{name}/pipelines`. */
        PipelineGraph: {
            /** @description When the agent last sent its own metrics to the server, RFC 3339; `null` if not in the last 10 minutes. */
            metrics_at: string | null;
            /** @description Up to 200 pipelines; empty unless this is a Collector configuration. */
            pipelines: components["schemas"]["Pipeline"][];
        };
        /** @description The health of a pipeline or component. */
        PipelineHealth: {
            /** @description The last error, with secrets masked. */
            error: string | null;
            /** @description Whether it is healthy. */
            healthy: boolean;
            /** @description The agent's own status text. */
            status: string;
        };
        /** @description A component in a pipeline. */
        PipelineNode: {
            change: components["schemas"]["ChangeKind"] | null;
            health: components["schemas"]["PipelineHealth"] | null;
            /** @description Such as `otlp/backend`. */
            id: string;
            /** @description `receiver`, `processor`, `exporter` or `connector`. */
            kind: components["schemas"]["Area"];
            throughput: components["schemas"]["Throughput"] | null;
        };
        /** @description What a deployment or another change would do. */
        Plan: {
            /** @description Volumes that start empty, files that are deleted and foreign containers that are stopped. `text` begins with these. */
            destructive: string[];
            /** @description Whether it only adds replicas or creates a project, without a warning, so that nobody needs to be asked. */
            is_harmless?: boolean;
            /** @description The project; empty for a change to a host. */
            project: string;
            /** @description Reasons the deployment would be rejected; empty if it can start. */
            refusals: string[];
            /** @description For a deletion, the index of the line in `text` that says how to restore from the trash. */
            restore_hint_line?: number | null;
            /** @description The same with their kinds, for programs. */
            risks?: components["schemas"]["PlannedRisk"][];
            /** @description Each service, by name. */
            services: components["schemas"]["PlannedService"][];
            /** @description The change in one sentence; empty for a deployment of Compose files. */
            summary?: string;
            /** @description Human-readable plan, one line per action. */
            text: string[];
            /** @description For a project's rollback or an undo: the oldest deployment that it undoes. */
            undoes?: string | null;
            /** @description Warnings, with the file position if available. */
            warnings: string[];
        };
        /** @description An effect that a change has on some agents. */
        PlannedEffect: {
            /**
             * Format: int64
             * @description Number of agents; 0 if it would affect only agents that arrive during the rollout.
             */
            agents: number;
            /** @description One line, such as `the pipeline logs stops`. A hold uses the same words. */
            detail: string;
            /** @description The names of up to three of them. */
            examples: string[];
            /** @description Identifies the effect in every plan that has it. Opaque. */
            id?: string;
            /** @description Such as `lost pipeline`. */
            kind: components["schemas"]["EffectKind"];
        };
        /** @description What a change puts at risk. */
        PlannedRisk: {
            /** @description Such as `empty_volume`. */
            kind: components["schemas"]["RiskKind"];
            /** @description The names of what it concerns, such as a service and its volume. */
            subject: string[];
            /** @description Its line in the plan, whose wording can change. */
            text: string;
        };
        /** @description What a deployment would do to a service. */
        PlannedService: {
            /** @description `new`, `changed`, `scaled`, `unchanged`, `removed`. */
            change: components["schemas"]["ServiceChange"];
            /** @description Human-readable changes, such as `image nginx:1 → nginx:2`. */
            changes: string[];
            /** @description Where its replicas would run. */
            hosts: string[];
            /** @description Service name. */
            name: string;
            /**
             * Format: int32
             * @description The existing release that it keeps or returns to; absent for a new one.
             */
            release?: number | null;
            /**
             * Format: int32
             * @description Replicas after.
             */
            replicas_after: number;
            /**
             * Format: int32
             * @description Replicas before.
             */
            replicas_before: number;
            /** @description Human-readable update strategy. */
            update: string;
        };
        /** @description Response of `POST /assignments/preview`. */
        Preview: {
            /** @description The first agents; those that would change come first. */
            agents: components["schemas"]["PreviewAgent"][];
            /**
             * Format: int32
             * @description For an existing assignment, the revision that its agents run, and so the one to compare with.
             */
            base_revision?: number | null;
            /**
             * Format: int32
             * @description How many batches the rollout would have.
             */
            batches: number;
            build_check?: components["schemas"]["BuildCheck"] | null;
            /**
             * Format: int64
             * @description Of those, how many do not have it yet.
             */
            changes: number;
            gates?: components["schemas"]["GateCoverage"] | null;
            /**
             * Format: int64
             * @description How many would get this revision from this assignment.
             */
            gets: number;
            /** @description What the rollout would delete, stop or withhold. */
            impact: components["schemas"]["Impact"];
            /**
             * Format: int64
             * @description How many match and cannot be configured.
             */
            incapable: number;
            /** @description For an existing assignment, the agents that it would no longer govern. `detail` says what becomes of each. */
            leaving: components["schemas"]["ImpactList"];
            /**
             * Format: int64
             * @description Number of agents that match the selector.
             */
            matched: number;
            /** @description The agents that lack components to run it. */
            missing_components: components["schemas"]["MissingComponents"];
            /**
             * Format: int64
             * @description Of those, how many are disconnected and get it on reconnect.
             */
            offline: number;
            /**
             * Format: int64
             * @description How many match but have a higher-priority assignment.
             */
            outranked: number;
            /**
             * Format: int64
             * @description How many match and are pinned to a revision.
             */
            overridden: number;
            /** @description The number of agents in each stage. */
            stages: number[];
            /** @description The strategy that the rollout would have, with every field. */
            strategy: components["schemas"]["RolloutStrategy"];
            /**
             * Format: int64
             * @description Total count.
             */
            total: number;
            /** @description Connection settings that agents would keep against expectation. */
            warnings?: string[];
        };
        /** @description The previewed outcome for one agent. */
        PreviewAgent: {
            /** @description `connected`, `silent` or `disconnected`. */
            connection: components["schemas"]["ConnectionState"];
            /** @description `host.name`. */
            host: string | null;
            /** @description The agent's instance_uid. */
            instance_uid: string;
            /** @description `service.name`. */
            name: string | null;
            now: components["schemas"]["RevisionRef"] | null;
            /** @description `gets`, `has it`, `offline`, `not configurable`, `outranked` or `overridden`. */
            outcome: components["schemas"]["PreviewEffect"];
            /** @description Explanation of the outcome, if needed. */
            reason: string | null;
            state: components["schemas"]["ConfigState"] | null;
        };
        /** @description The copy of production's data in a preview. */
        PreviewCopy: {
            /** @description Whether a job has masked it, and the result has passed the check. */
            is_masked: boolean;
            /** @description The ID of the masking job's run, whose log says what it did. */
            masking_task: string | null;
            /** @description The longest successful run of each pre-deploy job on this data. */
            migrations: components["schemas"]["PreviewMigration"][];
            /** @description That user's password; `null` for viewers. */
            password: string | null;
            /** @description When it was taken (RFC 3339). */
            taken_at: string;
            /** @description The user that the preview's domains ask for. */
            user: string;
        };
        /**
         * @description What the databases of a preview start with.
         * @enum {string}
         */
        PreviewData: "empty" | "masked" | "unmasked";
        /** @enum {string} */
        PreviewEffect: "gets" | "has it" | "offline" | "not configurable" | "outranked" | "overridden";
        /** @description A list of previews. */
        PreviewList: {
            /** @description Sorted by name. */
            items: components["schemas"]["ProjectPreview"][];
        };
        /** @description How long a pre-deploy job took. */
        PreviewMigration: {
            /**
             * Format: int64
             * @description From its start to its end.
             */
            duration_ms: number;
            /** @description `SERVICE/JOB`. */
            name: string;
        };
        /** @description Body of `POST /assignments/preview`: a dry run of creating or updating an assignment. */
        PreviewRequest: {
            /** @description The assignment to update. Omit to preview a new one. */
            assignment?: string | null;
            /**
             * Format: int32
             * @description 1 to 100. Default: 10.
             */
            batch_percent?: number | null;
            /**
             * @description For a top-level package: one supervisor for each distinct configuration downloads the build and validates that
             *     with it. Requires the operator role.
             */
            check_build?: boolean;
            /** @description A configuration's name, `layer/NAME` to add it as a layer, `package/NAME` or `connection/NAME`. */
            config: string;
            /** @description For a package, the configurations that move with its build. */
            configs?: components["schemas"]["CarriedConfig"][];
            /** @description Plan these files as the next revision, without saving them. Conflicts with `revision` and `with`. */
            files?: components["schemas"]["NewFile"][];
            /**
             * Format: int32
             * @description Maximum number of agents to list, 0 to 500. Default: 100.
             */
            limit?: number | null;
            /**
             * Format: int32
             * @description Default: 0.
             */
            priority?: number | null;
            /**
             * Format: int32
             * @description Default: the latest.
             */
            revision?: number | null;
            /** @description Agent selector; empty matches every agent. */
            selector: string;
            /** @description As in the request that starts the rollout. */
            strategy?: components["schemas"]["RolloutStrategy"];
            /** @description Up to 500 other rollouts that start together with this one. `impact` judges their merge. */
            with?: components["schemas"]["Companion"][];
        };
        /** @description How a source runs previews of its pull requests. */
        PreviewSettings: {
            /**
             * @description What a preview's databases start with. Those of forks always start empty.
             * @default empty
             */
            data?: components["schemas"]["PreviewData"];
            /**
             * @description A preview's domain, with `{number}` in its first label. Empty turns previews off, and removes them.
             * @default
             */
            domain?: string;
            /**
             * Format: int32
             * @description For how long after its last push a preview runs, 1 to 2160.
             * @default 72
             */
            expiry_hours?: number;
            /**
             * Format: int32
             * @description How many can run at once, 1 to 50.
             * @default 5
             */
            limit?: number;
            /**
             * @description For masked data: `SERVICE/JOB`, a job of production's that masks an isolated copy.
             * @default null
             */
            masking_job?: string | null;
            /**
             * @description For masked data: the columns that may keep production's values, as `TABLE.COLUMN`. `*` stands for any text.
             * @default []
             */
            public_columns?: string[];
        };
        /** @description Problem details of a failed request. */
        Problem: {
            /** @description Explanation of this occurrence, with the fix if known. */
            detail: string;
            /** @description The invalid query parameter, path segment or body field. */
            field?: string | null;
            /** @description Per-file problems, when configuration files were rejected. */
            problems?: components["schemas"]["ConfigProblem"][];
            /**
             * Format: int32
             * @description The HTTP status.
             */
            status: number;
            /** @description Short summary of the problem type, the same for every occurrence. */
            title: string;
            /** @description A stable name for the kind of problem: `urn:muster:problem:<word>`. */
            type: string;
        };
        /** @description Agent counts of an assignment. */
        Progress: {
            /**
             * Format: int64
             * @description Agents running the target revision.
             */
            applied: number;
            /**
             * Format: int64
             * @description Agents that have not responded to the offer, or are applying it.
             */
            applying: number;
            /**
             * Format: int64
             * @description Matching agents that are configurable and not assigned anything else.
             */
            eligible: number;
            /**
             * Format: int64
             * @description Agents that failed to apply it.
             */
            failed: number;
            /**
             * Format: int64
             * @description Agents that do not accept remote configuration.
             */
            incapable: number;
            /**
             * Format: int64
             * @description Agents that match the selector.
             */
            matched: number;
            /**
             * Format: int64
             * @description Disconnected agents.
             */
            offline: number;
            /**
             * Format: int64
             * @description Agents with a higher-priority assignment or an override.
             */
            outranked: number;
            /**
             * Format: int64
             * @description Eligible agents released for the target revision.
             */
            released: number;
            /**
             * Format: int64
             * @description Connected agents not yet released.
             */
            waiting: number;
        };
        /** @description A project. */
        Project: {
            /** @description The conditions of its services, the worst first. A type that is true for all of them is listed once. */
            conditions?: components["schemas"]["Condition"][];
            /** @description RFC 3339. */
            created_at: string;
            deployment: components["schemas"]["Deployment"] | null;
            /** @description Whether it is in the trash. It is listed until its hosts have removed its containers and set its volumes aside. */
            in_trash?: boolean;
            /** @description `production`, `staging`, `preview` or `copy`. */
            kind?: components["schemas"]["ProjectKind"];
            lock?: components["schemas"]["ProjectLock"] | null;
            /** @description Project name. */
            name: string;
            origin?: components["schemas"]["ProjectOrigin"] | null;
            /** @description The project that a staging or a preview belongs to. */
            production?: string | null;
            /** @description Its services. */
            services: components["schemas"]["Service"][];
            /** @description Volumes with the hosts that they are on. */
            volumes: components["schemas"]["Volume"][];
            /** @description The volumes and directories with data that the default backup cannot copy, and no other schedule covers. Lists leave it out. */
            without_backup?: string[];
        };
        /** @description Where one project sends its telemetry. */
        ProjectBackend: {
            /** @description The backend's OTLP/HTTP URL. */
            endpoint: string;
            /** @description Names of the headers that are sent to the backend. */
            headers: string[];
            /** @description The project. */
            project: string;
        };
        /** @description One backup of each of a project's volumes: the databases first, and then the files. */
        ProjectBackup: {
            /** @description Whether every backup is at its target, or has an error. */
            finished: boolean;
            /** @description Its ID. */
            id: string;
            /** @description The project. */
            project: string;
            /** @description In the order in which they are taken. */
            volumes: components["schemas"]["ProjectBackupVolume"][];
        };
        /** @description One volume of a project's backup. */
        ProjectBackupVolume: {
            backup: components["schemas"]["Backup"] | null;
            /** @description Why it has no backup at its target. */
            error: string | null;
            /** @description The volume's name. */
            volume: string;
        };
        /** @enum {string} */
        ProjectKind: "production" | "staging" | "preview" | "copy";
        /** @description Response of `GET /projects`. */
        ProjectList: {
            /** @description Sorted by name. */
            items: components["schemas"]["Project"][];
        };
        /**
         * @description The login of a project that holds production's data without being production. Such a project has no cron jobs,
         *     outbound traffic or published ports.
         */
        ProjectLock: {
            /** @description `null` for viewers. */
            password: string | null;
            /** @description The user that its domains ask for. */
            user: string;
        };
        /** @description What a project was deployed from. */
        ProjectOrigin: {
            commit: components["schemas"]["Commit"] | null;
            /** @description Where it differs from that commit or its files. */
            overrides: components["schemas"]["ServiceOverride"][];
        };
        /** @description A state of a whole project, in which no files are older than a database. */
        ProjectPoint: {
            /** @description The time to give to `POST /restores`, RFC 3339. */
            at: string;
            /** @description The project. */
            project: string;
            /** @description What each volume returns to. */
            volumes: components["schemas"]["ProjectPointVolume"][];
            /** @description The volumes that have no backup for this point, and keep their data. */
            without_backup: string[];
        };
        /** @description Response of `GET /restore-points`. */
        ProjectPointList: {
            /** @description By project, and then newest first. */
            items: components["schemas"]["ProjectPoint"][];
        };
        /** @description One volume of a point. */
        ProjectPointVolume: {
            /** @description The backup's ID. */
            backup: string;
            /** @description Whether it comes from a continuous backup, which also has the times around it. */
            continuous: boolean;
            /** @description The time that the volume returns to, RFC 3339. */
            restores_to: string;
            /** @description The volume's name. */
            volume: string;
        };
        /** @description A preview. */
        ProjectPreview: {
            data: components["schemas"]["PreviewCopy"] | null;
            /** @description Why it no longer runs, to show to people. A push or a reset brings it back while its request is open. */
            ended: string | null;
            /** @description When it is removed, unless a commit is pushed (RFC 3339). */
            expires_at: string;
            /** @description Whether it is from a fork or a bot, so that each commit needs approval. */
            is_fork: boolean;
            /** @description What its commit would have changed in production when it was deployed. Empty for viewers. */
            merge_plan: string[];
            /** @description The names of production's variables that previews have no value for. */
            missing_variables: string[];
            /** @description The name of its project, and of the source that deploys it. */
            name: string;
            /** @description The source whose preview it is. */
            parent: string;
            /** @description The project of that source. */
            production?: string;
            /**
             * Format: int64
             * @description The number of its pull request; `null` for a branch.
             */
            request: number | null;
            /** @description The title of its pull request; `null` for a branch. */
            request_title?: string | null;
            /** @description The page of its pull request on the forge; `null` for a branch. */
            request_url?: string | null;
            /** @description Its commit and its state. */
            source: components["schemas"]["Source"];
            /** @description Where it answers. */
            url: string;
        };
        /** @description Body of `POST /projects/{project}/rollback`. */
        ProjectRollback: {
            /**
             * @description Also return volumes to their backups from before the change.
             * @default false
             */
            data?: boolean;
            /**
             * @description The successful deployment to return to, with its replica counts. Default: the last state that worked and has
             *     other code, with today's replica counts.
             * @default null
             */
            to?: string | null;
            /**
             * @description The `undoes` of the plan that was confirmed. The rollback is refused if its target has changed since.
             * @default null
             */
            undoes?: string | null;
        };
        /** @description Response of `GET /projects/{project}/source`. The contents of secrets are never included. */
        ProjectSource: {
            /**
             * @description False if an older server version deployed it. In that case only the Compose files are stored, which is not
             *     enough to redeploy.
             */
            complete: boolean;
            /** @description Contents of the files that `configs:` names, by path, in base64. */
            config_files: {
                [key: string]: string;
            };
            /** @description The deployment that these files started; `null` if they changed no service. */
            deployment: string | null;
            /** @description Texts of the files that `env_file:`, `include:` and `extends:` name, by path. */
            env_files: {
                [key: string]: string;
            };
            /** @description Compose files; later files override earlier ones. */
            files: components["schemas"]["TextFile"][];
            /** @description What is stored for a redeployment but not returned: secrets, uploads and build contexts. */
            omitted: string[];
            /** @description Enabled profiles. */
            profiles: string[];
            /** @description The project. */
            project: string;
            /** @description The values that the files were read with, including those of project variables. */
            variables: {
                [key: string]: string;
            };
        };
        /** @description A project variable. It overrides a variable of the same name that is sent with the Compose files. */
        ProjectVariable: {
            /** @description Variable name. */
            name: string;
            /** @description RFC 3339. */
            updated_at: string;
            /** @description Who set it. */
            updated_by: string;
            /** @description Its value; `null` for viewers. */
            value: string | null;
        };
        /** @description Response of `GET /projects/{project}/variables`. */
        ProjectVariableList: {
            /** @description Sorted by name. */
            items: components["schemas"]["ProjectVariable"][];
        };
        /** @description Body of `POST /sources/{name}/promote`. */
        PromoteCommit: {
            /** @description Build the commit's images for production, instead of using staging's. */
            build?: boolean;
            /** @description The staging's `synced_commit`. The request fails if the staging runs another by now. */
            commit: string;
        };
        /** @description Body of `POST /images/prune`. */
        PruneImages: {
            /**
             * @description Report what would be deleted, and delete nothing.
             * @default false
             */
            dry_run?: boolean;
            /**
             * Format: int32
             * @description Keep the images of only this many releases per service, besides those that run. Default: all.
             * @default null
             */
            keep_releases?: number | null;
            /**
             * Format: int64
             * @description Keep anything pushed within this many seconds. Default: one day.
             * @default null
             */
            older_than_seconds?: number | null;
        };
        /** @description Response of `POST /images/prune`. */
        PrunedImages: {
            /**
             * Format: int64
             * @description Size of the deleted layers.
             */
            freed_bytes: number;
            /** @description The deleted manifests, as `REPOSITORY@DIGEST`. */
            manifests: string[];
        };
        /** @description Body of `POST /assignments/{id}/pause` and `/abort`. */
        Reason: {
            /** @description The reason to record. */
            reason?: string | null;
        };
        /** @description One record as each side exports it. */
        RecordPair: {
            after: components["schemas"]["TelemetryRecord"] | null;
            before: components["schemas"]["TelemetryRecord"] | null;
        };
        /** @description Starts a dead host's services elsewhere, from their latest backups. */
        RecoverHost: {
            /**
             * @description Also start services that have data without a backup. Only that data starts empty.
             * @default false
             */
            empty_volumes?: boolean;
            /**
             * @description Only recover this project.
             * @default null
             */
            project?: string | null;
            /**
             * @description The host for the restored volumes. Default: the least loaded one that can run their services.
             * @default null
             */
            to?: string | null;
        };
        /** @description Response of `POST /session/totp/confirm`. */
        RecoveryCodes: {
            /** @description Each replaces the authenticator for one login. Shown only once. */
            recovery_codes: string[];
        };
        /** @description Deploys a project's stored source instead of uploaded files, with its uploads, built images and host access. */
        Redeploy: {
            /**
             * @description The deployment whose source to use. Default: the latest one that was not rolled back.
             * @default null
             */
            deployment?: string | null;
            /**
             * @description End the overrides: services that were rolled back, stopped, scaled or removed run as the files say.
             * @default false
             */
            reset?: boolean;
            /**
             * @description Project variables to change; `null` removes one. A deployment saves them, and a plan does not.
             * @default {}
             */
            variables?: {
                [key: string]: string | null;
            };
        };
        /** @description A credential for a registry, without its password. */
        Registry: {
            /** @description RFC 3339. */
            created_at: string;
            /** @description Who set it. */
            created_by: string;
            /** @description The version of what can be edited, for `If-Match`. Present where the item is listed. */
            etag?: string;
            /** @description Host and port as written in image references; `docker.io` for images without a registry. */
            registry: string;
            /** @description Registry username. */
            username: string;
        };
        /** @description The hosts and projects that may use a registry credential. */
        RegistryGrant: {
            /** @description The version of what can be edited, for `If-Match`. Present where the item is listed. */
            etag?: string;
            /** @description Host names, `@admin` for hosts that joined with an admin's token, or `@all`. */
            hosts: string[];
            /** @description Project names, `@unscoped` for the projects that are in no scope, or `@all`. */
            projects: string[];
            /** @description The credential's registry. */
            registry: string;
        };
        /** @description Body of `PATCH /registry-grants/{registry}`. A list replaces the current one; an omitted list is unchanged. */
        RegistryGrantChange: {
            /**
             * @description Host names or IDs, `@admin` or `@all`.
             * @default null
             */
            hosts?: string[] | null;
            /**
             * @description Project names, `@unscoped` for the projects that are in no scope, or `@all`.
             * @default null
             */
            projects?: string[] | null;
        };
        /** @description Response of `GET /registry-grants`. */
        RegistryGrantList: {
            /** @description One for each registry credential, sorted by registry. */
            items: components["schemas"]["RegistryGrant"][];
        };
        /** @description Response of `GET /registries`. */
        RegistryList: {
            /** @description Sorted by registry. */
            items: components["schemas"]["Registry"][];
        };
        /** @description A rehearsal of a change. */
        Rehearsal: {
            /** @description The name of the hidden project, until it is removed. */
            copy: string | null;
            /** @description RFC 3339. */
            created_at: string;
            created_by: string;
            /** @description The number of the deployment that waits for it, if the project requires rehearsals. */
            deployment: string | null;
            /** @description Why it did not pass. For operators, any further lines are the end of the log. */
            error: string | null;
            /** @description RFC 3339. */
            finished_at: string | null;
            id: string;
            /** @description The runs of pre-deploy jobs, once it has ended. */
            jobs: components["schemas"]["RehearsalJob"][];
            /** @description How the copy differs from the project, such as an older backup or a service that is left out. */
            notes: string[];
            /** @description The project's name. */
            project: string;
            /** @description The services that the change affects. */
            services: string[];
            state: components["schemas"]["RehearsalState"];
            /** @description The steps so far, in order. */
            steps: components["schemas"]["RehearsalStep"][];
        };
        /** @description A run of a pre-deploy job in a rehearsal. */
        RehearsalJob: {
            /** Format: int64 */
            duration_ms: number;
            /** @description `SERVICE/JOB`. */
            name: string;
            state: components["schemas"]["TaskState"];
            /** @description The ID of its task, which has the log. */
            task: string;
        };
        /** @description A list of rehearsals. */
        RehearsalList: {
            /** @description The latest 20, newest first. */
            items: components["schemas"]["Rehearsal"][];
        };
        /** @enum {string} */
        RehearsalState: "running" | "passed" | "failed" | "cancelled";
        /** @description A step of a rehearsal. */
        RehearsalStep: {
            /**
             * Format: int64
             * @description Absent while it runs.
             */
            duration_ms: number | null;
            name: components["schemas"]["RehearsalStepName"];
        };
        /** @enum {string} */
        RehearsalStepName: "queue" | "backup" | "restore" | "start" | "deploy" | "check";
        /** @description A release of a service. */
        Release: {
            /** @description Who created it. */
            author: string;
            /** @description Human-readable changes from the previous release. */
            changes: string[];
            /** @description RFC 3339. */
            created_at: string;
            /** @description Whether this is the service's current release. */
            current: boolean;
            /** @description The image. */
            image: string;
            /** @description Deployment message. */
            message: string;
            /**
             * Format: int32
             * @description Release number.
             */
            number: number;
            /**
             * Format: int32
             * @description How many replicas it has.
             */
            replicas: number;
            /** @description Whether a rollback returns to it if it names no release. */
            rollback_target?: boolean;
            /** @description Whether it was ever deployed successfully with at least one replica. */
            served: boolean;
        };
        /** @description Response of `GET /services/{project}/{service}/releases`. */
        ReleaseList: {
            /** @description Newest first. */
            items: components["schemas"]["Release"][];
        };
        /** @description The requests for one release. */
        ReleaseTraffic: {
            /**
             * Format: int64
             * @description Number of requests with a 5xx status, or without a response from the first replica that was tried.
             */
            errors: number;
            /**
             * Format: int64
             * @description An upper bound of the 95th percentile of the time to the response headers.
             */
            p95_ms: number | null;
            /**
             * Format: int64
             * @description Number of requests.
             */
            requests: number;
        };
        /** @description An agent's reported remote configuration status. */
        RemoteConfig: {
            /** @description Why it failed. */
            error: string | null;
            /** @description `unset`, `applied`, `applying` or `failed`. */
            status: components["schemas"]["RemoteConfigState"];
        };
        /** @enum {string} */
        RemoteConfigState: "unset" | "applied" | "applying" | "failed";
        /** @description The full remote configuration status. */
        RemoteConfigStatus: {
            /** @description Why it failed. */
            error: string | null;
            /** @description Hash of the configuration that this status refers to, hex. */
            hash: string;
            /** @description `unset`, `applied`, `applying` or `failed`. */
            status: components["schemas"]["RemoteConfigState"];
        };
        /** @description Response of `DELETE /domains/{name}`, if something is left to do. */
        RemovedDomain: {
            /** @description Why the variables that refer to its service's address have their old values. */
            warning: string;
        };
        /** @description Response of `GET /agents/{uid}/config/rendered`. */
        RenderedConfig: {
            /** @description The settings that one part overrides in another. */
            conflicts: string[];
            /** @description The files as they are offered, with secrets as references or masked. A Bridge also gets its other resources. */
            files: components["schemas"]["ConfigFile"][];
            /** @description The hash that the agent reports for these files, hex; `null` if it is offered nothing. */
            hash: string | null;
            /** @description The base, then the layers in merge order. Later ones win. */
            parts: components["schemas"]["RenderedPart"][];
            /** @description The variables that the files use. */
            variables: components["schemas"]["RenderedVariable"][];
            /** @description Why a new configuration is withheld from the agent. */
            withheld: string | null;
        };
        /** @description The base or one layer. */
        RenderedPart: {
            /** @description The assignment's id; `null` for a pinned revision. */
            assignment: string | null;
            /** @description The configuration's name. */
            config: string;
            /** @description Whether it is a layer. */
            layer: boolean;
            /** @description What it contributes: components such as `receivers.otlp`, pipelines, variables and other files. */
            provides: string[];
            /** @description Why the agent cannot take its revision, or the one that is being rolled out. */
            reason: string | null;
            /**
             * Format: int32
             * @description The revision in `files`; `null` if it adds nothing at the moment.
             */
            revision: number | null;
        };
        /** @description One agent's value of a variable. */
        RenderedVariable: {
            /** @description The key in `${var:KEY}` or `${attr:KEY}`. */
            key: string;
            /** @description `file`, `label`, `attribute` or `default`. */
            source: components["schemas"]["VariableSource"];
            /** @description The value, masked if it looks like a secret. */
            value: string;
        };
        /** @description A replica. */
        Replica: {
            /** @description Its addresses within the project. */
            addresses: string[];
            /** @description Container ID. */
            container: string | null;
            /**
             * Format: int64
             * @description Exit code.
             */
            exit_code: number | null;
            /** @description The host's name. */
            host: string;
            /** @description Whether its host is connected; if not, other fields keep their last known values. */
            host_online: boolean;
            /** @description Replica ID. */
            id: string;
            /** @description Its last log lines, if it failed. */
            last_lines: string[];
            /** @description The TCP sockets that it listens on, such as `0.0.0.0:3000`, if its host reports them. */
            listeners?: string[];
            /** @description Its container's name. */
            name: string;
            /**
             * Format: int32
             * @description Its number within the service.
             */
            number: number;
            /** @description Lifecycle phase: `preparing`, `starting`, `serving`, `draining` or `removing`. */
            phase: components["schemas"]["ReplicaPhase"];
            /** @description The project. */
            project: string;
            /** @description Description of the current problem, if any. */
            reason: string | null;
            /**
             * Format: int32
             * @description The number of its release.
             */
            release: number;
            /**
             * Format: int64
             * @description Number of restarts by the engine.
             */
            restarts: number;
            /** @description The service. */
            service: string;
            /** @description When it was started, RFC 3339. */
            started_at: string | null;
            /**
             * @description `starting`, `healthy`, `running` (no health check), `unhealthy`, `stopped`, `completed`, `failed`,
             *     `replaced` (by a copy on another host) or `stranded`. A replica is stranded if its host is offline, has not
             *     connected since the server started, or has no reachable engine; other fields keep their last known values.
             */
            state: components["schemas"]["ReplicaStatus"];
        };
        /** @enum {string} */
        ReplicaPhase: "preparing" | "starting" | "serving" | "draining" | "removing";
        /** @description A replica's host and the reason for its placement. */
        ReplicaPlacement: {
            /** @description Its host's name. */
            host: string;
            /** @description Its ID. */
            id: string;
            /**
             * Format: int32
             * @description Its number.
             */
            number: number;
            /** @description Why it does not fail over; absent if it does. */
            pinned_by: string | null;
            /** @description The placement rule that applies to it. */
            reason: string;
        };
        /** @enum {string} */
        ReplicaStatus: "starting" | "healthy" | "running" | "unhealthy" | "stopped" | "completed" | "failed" | "replaced" | "stranded";
        /** @enum {string} */
        RestartState: "requested" | "executing" | "restarted" | "failed" | "reconnected" | "unhealthy" | "timed out" | "offline" | "unsupported" | "unapproved" | "waiting" | "skipped";
        /** @description One agent of a restart. */
        RestartedAgent: {
            /** @description The error that the agent reported, or what the state is inferred from. */
            detail: string | null;
            /** @description `host.name`. */
            host: string | null;
            /** @description The agent. */
            instance_uid: string;
            /** @description `service.name`. */
            name: string | null;
            /** @description Whether the agent reports the result of the command. */
            reports_result?: boolean;
            /**
             * @description `waiting` until its stage, and then `requested`. An agent that reports the result goes on to `executing`, and `restarted`, `failed` or
             *     `unsupported`. For other agents the server infers `restarted`, `reconnected` or `unhealthy`. Without either it is
             *     `timed out`. An agent that was not sent the command is `offline`, `unsupported`, `unapproved` or `skipped`.
             */
            state: components["schemas"]["RestartState"];
        };
        /** @description The times from one to another, RFC 3339, by the database's clock. */
        RestorablePeriod: {
            /** @description The first time. */
            from: string;
            /** @description The last time. */
            until: string;
        };
        /** @description A restore into new volumes, and the switch to them. */
        Restore: {
            /** @description The host that it waits for, because that may have switched before the server's database lost history. */
            awaited_host?: string | null;
            /** @description The backups' IDs; none for an undo. */
            backups: string[];
            /** @description Whether someone has cancelled it. It then ends as `failed`. */
            cancelled?: boolean;
            /** @description When it started, RFC 3339. */
            created_at: string;
            /** @description Who started it. */
            created_by: string;
            /** @description Why it failed. */
            error: string | null;
            /** @description When it ended, RFC 3339. */
            finished_at: string | null;
            /** @description The host of the new volumes. */
            host: string;
            /** @description Restore ID. */
            id: string;
            progress?: components["schemas"]["RestoreProgress"] | null;
            /** @description The project. */
            project: string;
            /** @description The services that restart. */
            services: string[];
            /** @description `planned` (dry run), `copying`, `starting`, `loading` (a dump), `succeeded` or `failed`. */
            state: components["schemas"]["RestoreState"];
            /** @description Whether it has ended with other data in use, and has not been undone. */
            undoable?: boolean;
            /** @description The restore that it undoes. */
            undoes?: string | null;
            /** @description The volumes' names, in the same order. */
            volumes: string[];
        };
        /** @description Response of `GET /restores`. */
        RestoreList: {
            /** @description Newest first. */
            items: components["schemas"]["Restore"][];
        };
        /** @description How far a restore has read its backups. */
        RestoreProgress: {
            /**
             * Format: int64
             * @description What the hosts have read.
             */
            done_bytes: number;
            /**
             * Format: int64
             * @description For how long the target has not answered, if that is more than a few seconds.
             */
            stalled_seconds: number | null;
            /**
             * Format: int64
             * @description The size of the backups. A dump counts with its compressed size.
             */
            total_bytes: number;
        };
        /** @enum {string} */
        RestoreState: "planned" | "copying" | "starting" | "loading" | "succeeded" | "failed";
        /** @description A restore of a backup into an isolated copy of its service, and a check of the result. */
        RestoreTest: {
            /** @description The backup's ID. */
            backup: string;
            /** @description When it started, RFC 3339. */
            created_at: string;
            /** @description Who started it. */
            created_by: string;
            /** @description Why it did not pass. */
            error: string | null;
            /** @description When it ended, RFC 3339. */
            finished_at: string | null;
            /** @description Restore test ID. */
            id: string;
            /** @description The last line that the check printed. */
            output: string | null;
            /** @description The project. */
            project: string;
            /** @description `running`, `passed`, `failed` or `cancelled`. */
            state: components["schemas"]["RestoreTestState"];
            /** @description The volume. */
            volume: string;
        };
        /** @description Response of `GET /restore-tests`. */
        RestoreTestList: {
            /** @description Newest first. */
            items: components["schemas"]["RestoreTest"][];
        };
        /** @description When a volume's latest backup is restored in isolation and checked. */
        RestoreTestSchedule: {
            /** @description A shell command that must succeed in the service's container. Default: read every table of a recognised database. */
            check?: string | null;
            /** @description A cron expression, in the time zone of the backup schedule. In a request, `off` ends the tests. */
            cron: string;
        };
        /** @enum {string} */
        RestoreTestState: "running" | "passed" | "failed" | "cancelled";
        /** @description The rules of a retention to set. The others stay as they are, or are 0 in a new schedule. */
        RetentionChange: {
            /**
             * Format: int32
             * @description The last backup of each of this many days (UTC) that have one.
             * @default null
             */
            daily?: number | null;
            /**
             * Format: int32
             * @description The most recent backups.
             * @default null
             */
            last?: number | null;
            /**
             * Format: int32
             * @description The last backup of each of this many months that have one.
             * @default null
             */
            monthly?: number | null;
            /**
             * Format: int32
             * @description The last backup of each of this many weeks that have one.
             * @default null
             */
            weekly?: number | null;
        };
        /** @description Body of `POST /assignments/{id}/retry`: another rollout of the assignment's current revision. */
        Retry: {
            /**
             * @description For `traces`, `metrics`, `logs` or `profiles`, the percentage by which this revision may send less, 0 to 100.
             *     Omitted signals keep what an earlier retry of the revision accepted.
             * @default {}
             */
            accept_drop?: {
                [key: string]: number;
            };
            /**
             * @description Accepts the findings and the drop in volume that stopped the rollout, for this revision.
             * @default false
             */
            accept_findings?: boolean;
            /**
             * Format: int32
             * @description 1 to 100. Default: the batch size or stages of the last rollout.
             * @default null
             */
            batch_percent?: number | null;
            /**
             * Format: int32
             * @description The revision that the assignment must be at; otherwise the response is 409.
             * @default null
             */
            revision?: number | null;
            /**
             * @description For this rollout only.
             * @default {}
             */
            strategy?: components["schemas"]["RolloutStrategy"];
        };
        /** @description A revision in full. */
        Revision: {
            /** @description The author. */
            author: string;
            /** @description The configuration's name. */
            config: string;
            /** @description RFC 3339 timestamp. */
            created_at: string;
            /** @description Its files, by name. */
            files: components["schemas"]["File"][];
            /** @description The hash that agents report for it, hex. */
            hash: string;
            /** @description Message; may be empty. */
            message: string;
            /**
             * Format: int32
             * @description Revision number, starting at 1.
             */
            number: number;
        };
        /** @description Response of `GET /configs/{name}/revisions`. */
        RevisionList: {
            /** @description Every revision, newest first. */
            items: components["schemas"]["RevisionSummary"][];
        };
        /** @description A reference to a revision. */
        RevisionRef: {
            /** @description The configuration's name. */
            config: string;
            /**
             * Format: int32
             * @description The revision's number.
             */
            revision: number;
        };
        /** @description Summary of a revision. */
        RevisionSummary: {
            /**
             * Format: int64
             * @description Number of assignments that use this revision.
             */
            assignments: number;
            /** @description The author. */
            author: string;
            /** @description RFC 3339 timestamp. */
            created_at: string;
            /** @description Its files without their text. */
            files: components["schemas"]["FileSummary"][];
            /** @description The hash that agents report for it, hex. */
            hash: string;
            /** @description Message; may be empty. */
            message: string;
            /**
             * Format: int32
             * @description Revision number, starting at 1.
             */
            number: number;
        };
        /** @description Response of `GET /tokens/{id}/revoke-preview`. */
        RevocationPreview: {
            /** @description The other destinations whose credentials the token's agents hold. */
            destinations: components["schemas"]["HeldCredential"][];
        };
        /** @enum {string} */
        RiskKind: "empty_volume" | "namesake_volume" | "unused_data" | "earlier_data" | "deleted_data" | "deleted_files" | "second_writer" | "major_version" | "fewer_backups" | "credentials" | "replaced_files" | "missing_input" | "foreign_containers" | "secret_in_image" | "removed_service" | "host_access" | "open_domain" | "outside_scope" | "telemetry" | "unchecked_commit" | "fork_commit" | "shared_with_production";
        /** @enum {string} */
        Role: "viewer" | "operator" | "admin";
        /** @description Body of `POST /services/{project}/{service}/rollback`. */
        Rollback: {
            /** @description Deployment message. */
            message?: string;
            /**
             * Format: int32
             * @description Target release. Default: the latest earlier successful release that differs from the current one.
             */
            to?: number | null;
        };
        /** @description A change in the data that a plan or a stage has shown. */
        RolloutFinding: {
            /** @description Whether a person has accepted it, or it needs nobody to. */
            accepted: boolean;
            /** @description Such as `drops all logs of service cart for otlp`. */
            detail: string;
            /** @description What a strategy's `accept` takes, such as `dropped/logs/service cart`. */
            id?: string;
            /** @description Such as `dropped records`. */
            kind: components["schemas"]["EffectKind"];
            /** @description `traces`, `metrics`, `logs` or `profiles`. */
            signal: string;
        };
        /** @description A sample of a rollout's progress. */
        RolloutPoint: {
            /** @description RFC 3339 timestamp. */
            at: string;
            /**
             * Format: int64
             * @description Of those, how many failed a gate.
             */
            failed: number;
            /**
             * Format: int64
             * @description Of those, how many run the revision and have passed every gate so far.
             */
            healthy: number;
            /**
             * Format: double
             * @description The same for the assignment's other agents.
             */
            others_sent_per_second: number | null;
            /**
             * Format: int64
             * @description Agents that were released.
             */
            released: number;
            /**
             * Format: int64
             * @description Of those, how many are back on their previous revision.
             */
            reverted: number;
            /**
             * Format: int32
             * @description How many stages were released.
             */
            stage: number;
            /** @description The assignment's state. */
            state: components["schemas"]["AssignmentState"];
            /**
             * Format: double
             * @description Mean items sent per second by a released agent; `null` without own metrics.
             */
            updated_sent_per_second: number | null;
        };
        /** @description Body and response of `/rollout-policy`. */
        RolloutPolicy: {
            /** @description Whether a rollout will `stop` for a finding that nobody has accepted, or only `report` it. */
            on_findings: components["schemas"]["OnFindings"];
        };
        /** @description Progress of the current or last rollout. */
        RolloutStage: {
            /** @description The drop in volume that a retry accepted, as a percentage by signal. */
            accepted_drop?: {
                [key: string]: number;
            };
            /** @description What was compared, and what was not. */
            data_notes?: string[];
            /**
             * Format: int64
             * @description Agents that failed a gate and count against the failure budget.
             */
            failures: number;
            /**
             * Format: int64
             * @description How many the budget allows for the agents released so far.
             */
            failures_allowed: number;
            /** @description What the revision does to the data, most serious first. */
            findings?: components["schemas"]["RolloutFinding"][];
            /**
             * Format: int64
             * @description Agents that cannot be rolled back, because the server does not have their previous configuration.
             */
            not_reverted: number;
            /**
             * Format: int32
             * @description How many stages were released.
             */
            number: number;
            /** @description The drop in volume that stopped the rollout. A retry can accept it. */
            observed_drop?: {
                [key: string]: number;
            };
            phase: components["schemas"]["StagePhase"] | null;
            /**
             * Format: int64
             * @description Agents that an automatic rollback returns to their previous revision.
             */
            reverted: number;
            /** @description While `soaking`, when that ends at the earliest, RFC 3339. */
            soak_ends_at: string | null;
            /** @description When the rollout started, RFC 3339. */
            started_at: string;
            /**
             * Format: int64
             * @description Released agents that the telemetry gate watches.
             */
            telemetry_agents: number;
            /** @description Up to ten sources whose next records the stage waits for, each with its host. */
            waiting_for?: string[];
        };
        /** @description How a rollout proceeds. In a request, omitted fields keep the assignment's value or the default. */
        RolloutStrategy: {
            /**
             * @description Up to 64 IDs of findings that are intended, such as `dropped/logs/service cart`. A final `*` stands for any text.
             *     They hold for one revision, so only a request that starts a rollout takes them.
             * @default []
             */
            accept?: string[];
            /** @default null */
            approval?: components["schemas"]["StageApproval"] | null;
            /**
             * @description A selector for the agents of an extra first stage. Empty: none.
             * @default null
             */
            canary?: string | null;
            /**
             * @description How many agents may fail: a count such as `2`, or a share of the released agents such as `5%`. Default: `0`.
             * @default null
             */
            failure_budget?: string | null;
            /**
             * Format: int64
             * @description The same for later stages. Default: a quarter of `soak_seconds`.
             * @default null
             */
            later_soak_seconds?: number | null;
            /** @default null */
            on_failure?: components["schemas"]["OnFailure"] | null;
            /**
             * Format: int64
             * @description How long the first stage must stay healthy, up to 7 days. Default: 60, or 0 for a single batch of 100%.
             * @default null
             */
            soak_seconds?: number | null;
            /**
             * @description Up to 20 increasing, cumulative percentages, such as `[1, 10, 50]`; a final 100 is implied. Empty: equal
             *     batches of `batch_percent`.
             * @default null
             */
            stages?: number[] | null;
            /**
             * @description Whether to check by their own metrics that Collectors deliver. Default: true.
             * @default null
             */
            telemetry_gate?: boolean | null;
        };
        /** @description Response of `GET /assignments/{id}/timeline`. */
        RolloutTimeline: {
            /**
             * @description Samples of the current or last rollout, oldest first: one at each change of stage or state, and one every
             *     2 seconds or 1% of the rollout's age.
             */
            points: components["schemas"]["RolloutPoint"][];
        };
        /** @description Response of `POST /tokens/{id}/rotate`. */
        RotatedToken: {
            /** @description The rotation. */
            rotation: components["schemas"]["TokenRotation"];
            /** @description The new token, shown only once. */
            token: string;
        };
        /** @enum {string} */
        RotationState: "rotating" | "done" | "cancelled";
        /** @description Body of `POST /projects/{project}/services/{service}/runs`. */
        RunJob: {
            /**
             * @description A command to run instead of the job's or the service's.
             * @default null
             */
            command?: string[] | null;
            /**
             * @description A job that the service defines.
             * @default null
             */
            job?: string | null;
            /**
             * Format: int64
             * @description Timeout in seconds. Default: the job's timeout, or one hour.
             * @default null
             */
            timeout_seconds?: number | null;
        };
        /** @description What entered one pipeline during a capture. */
        Sample: {
            /** @description The agent's instance_uid. */
            agent: string;
            /**
             * Format: int64
             * @description Their size in OTLP.
             */
            bytes: number;
            /**
             * Format: int64
             * @description The time in which they arrived.
             */
            duration_ms: number;
            /** @description When it is deleted; `null` if it is saved. */
            expires_at: string | null;
            id: string;
            pipeline: string;
            /** @description The receivers that delivered its records. */
            receivers: string[];
            /**
             * Format: int64
             * @description The number of log records, data points or spans.
             */
            records: number;
            /** @description `logs`, `metrics` or `traces`. */
            signal: string;
            taken_at: string;
            taken_by: string;
        };
        /** @description Body of `PATCH /agents/{uid}/samples/{id}`. */
        SampleChange: {
            /** @description A saved sample is kept as long as its agent. Any other is deleted after 24 hours. */
            saved: boolean;
        };
        /** @description A sample with its records. Stored secrets are masked. */
        SampleContent: {
            records: components["schemas"]["TelemetryRecord"][];
            sample: components["schemas"]["Sample"];
            /** @description The sources that make up its volume. */
            volume: components["schemas"]["VolumeSource"][];
        };
        /** @description Samples, newest first. */
        SampleList: {
            items: components["schemas"]["Sample"][];
            /** @description After a capture: what it did not get, and why. */
            notes: string[];
        };
        /** @description What a capture would do. */
        SamplePlan: {
            /** @description The plan as text. */
            lines: string[];
            /** @description What those restarts can lose. */
            losses: string[];
            /** @description Whether the Collector must restart, before and after the capture. */
            restart: boolean;
            /** @description The receivers that can be sampled without them. */
            without_restart: string[];
        };
        /** @description Body of `POST /agents/{uid}/samples` and of its plan. */
        SampleRequest: {
            /** @description Confirms the plan's `losses`. */
            accept_loss?: boolean;
            /** @description Default: every pipeline that has a receiver. */
            pipeline?: string | null;
            /**
             * Format: int32
             * @description The most records of each pipeline: 1 to 10,000. Default: 1,000. A sample also ends at 1 MiB.
             */
            records?: number | null;
            /** @description Confirms the plan's restart. Otherwise only the receivers in `without_restart` are sampled. */
            restart?: boolean;
            /**
             * Format: int32
             * @description How long to wait for them: 1 to 30. Default: 10.
             */
            seconds?: number | null;
        };
        /** @enum {string} */
        SaveOutcome: "created" | "changed" | "unchanged";
        /** @description A channel that was created or changed. */
        SavedAlertChannel: {
            /** @description The channel. */
            item: components["schemas"]["AlertChannel"];
            /** @description For a new destination of the kind `webhook`: the signing secret, which is shown only once. */
            secret: string | null;
        };
        /** @description Response of `PUT /sources/{name}`. */
        SavedSource: {
            /** @description The secret of the push hook, if it is new. It is not shown again. */
            secret: string | null;
            /** @description The source. */
            source: components["schemas"]["Source"];
        };
        /** @description Body of `POST /services/{project}/{service}/scale`. */
        Scale: {
            /**
             * Format: int32
             * @description Desired number of replicas.
             */
            replicas: number;
        };
        /** @description The part of the installation to which a role applies. Each list is a union; an empty one allows nothing of its kind. */
        Scope: {
            /**
             * @description Agent labels, in the same form. Attributes that agents report do not count.
             * @default []
             */
            agents?: string[];
            /**
             * @description Configuration names, or prefixes such as `shop-*`.
             * @default []
             */
            configs?: string[];
            /**
             * @description The domains that its projects may add, such as `shop.example.com` or `*.shop.example.com`; omitted: any.
             * @default null
             */
            domains?: string[] | null;
            /**
             * @description Host labels, such as `team=shop,env=prod`, or `*` for all hosts.
             * @default []
             */
            hosts?: string[];
            /**
             * @description Project names, or prefixes such as `shop-*`.
             * @default []
             */
            projects?: string[];
        };
        /** @description A secret of a project, without its content. */
        Secret: {
            /** @description RFC 3339. */
            created_at: string;
            /** @description Who set it. */
            created_by: string;
            /** @description The version of what can be edited, for `If-Match`. Present where the item is listed. */
            etag?: string;
            /** @description Secret name. */
            name: string;
            /** @description Those of them that keep an earlier version until their next deployment. */
            outdated_in: string[];
            /**
             * Format: int64
             * @description Length of the content in bytes.
             */
            size_bytes: number;
            /** @description Services that mount any version of it, or are being deployed with it. */
            used_by: string[];
            /**
             * Format: int32
             * @description Content version, starting at 1.
             */
            version: number;
        };
        /** @description Response of `GET /projects/{project}/secrets`. */
        SecretList: {
            /** @description Sorted by name. */
            items: components["schemas"]["Secret"][];
        };
        /** @description Response of `GET /server-backup`. */
        ServerBackup: {
            /** @description The latest backup on the server's disk, and on each host that has confirmed a copy. */
            copies?: components["schemas"]["ServerBackupCopy"][];
            /** @description Why the last attempt failed. */
            error: string | null;
            /** @description The installation that this server's backups name. */
            installation?: string | null;
            /** @description Whether a backup has been asked for, and has not ended. */
            pending: boolean;
            /** @description The installation that it was restored or recovered from. */
            predecessor?: string | null;
            /** @description Whether someone has fetched the recovery file since the target was last set. */
            recovery_file_saved: boolean;
            /** @description When the latest backup there was taken, RFC 3339. Without a target, that of the one on the server's disk. */
            taken_at: string | null;
            /** @description The off-site target's name. */
            target: string | null;
        };
        /** @description A backup of the server on a disk. */
        ServerBackupCopy: {
            /** @description Whether the disk also had room for all images, packages and older backups. */
            complete: boolean;
            /** @description The host's name, or null for the server's own disk. */
            host: string | null;
            /** @description When the backup was taken, RFC 3339. */
            taken_at: string;
        };
        /** @description A service. */
        Service: {
            /** @description Where other machines reach its published TCP ports, such as `203.0.113.7:8080`. */
            addresses?: string[];
            /** @description Whether it works, the worst first. */
            conditions?: components["schemas"]["Condition"][];
            /** @description Service ID. */
            id: string;
            /** @description The image. */
            image: string;
            /** @description Service name. */
            name: string;
            /** @description Published ports, such as `8080/tcp → 80`. */
            ports: string[];
            /** @description The project. */
            project: string;
            /**
             * Format: int32
             * @description Replicas known to be ready. Excludes hosts that are offline or whose engine is not responding.
             */
            ready: number;
            /**
             * Format: int32
             * @description The number of the release that it runs; `null`: none yet.
             */
            release: number | null;
            /** @description Its replicas. */
            replicas: components["schemas"]["Replica"][];
            /**
             * @description `healthy`, `running` (no health check), `degraded` (some replicas are failing), `failed` (all are
             *     failing), `stranded` (no replica's host can report), `updating`, `completed` (exited with 0) or
             *     `stopped`.
             */
            state: components["schemas"]["ServiceState"];
            /** @description Volumes shared by its replicas; all replicas run on the volumes' host. */
            volumes: string[];
            /** @description What it is waiting for, if not all replicas are ready. */
            waits_for: string | null;
            /**
             * Format: int32
             * @description Desired number of replicas.
             */
            wanted: number;
        };
        /** @enum {string} */
        ServiceChange: "new" | "changed" | "scaled" | "unchanged" | "removed";
        /** @description Response of `GET /services`. */
        ServiceList: {
            /** @description Sorted by project and name. */
            items: components["schemas"]["Service"][];
        };
        /** @description A move of a service and its volumes. */
        ServiceMove: {
            /** @description When it started, RFC 3339. */
            created_at: string;
            /** @description Who started it. */
            created_by: string;
            /**
             * Format: int64
             * @description From stopping the services until they were ready on the new host.
             */
            downtime_ms: number | null;
            /** @description Why it did not succeed, and where the services are. */
            error: string | null;
            /** @description When it ended, RFC 3339. */
            finished_at: string | null;
            /** @description The host that the data is copied from. */
            from: string;
            /** @description Its ID. */
            id: string;
            /**
             * Format: int32
             * @description The latest pass over the data, from 1. Later passes send only changes.
             */
            pass: number;
            /** @description The project. */
            project: string;
            /** @description Whether the services are on their way back, which swaps `from` and `to`. */
            returning: boolean;
            /**
             * Format: int64
             * @description The compressed bytes of that pass so far.
             */
            sent_bytes: number;
            /** @description The service that was named. */
            service: string;
            /** @description All services that move. */
            services: string[];
            /**
             * Format: int64
             * @description The size of the volumes when the move began.
             */
            size_bytes: number;
            /**
             * @description `copying` while the services run, `finishing` while they are stopped, `starting`, `succeeded`, `failed` or
             *     `cancelled`.
             */
            state: components["schemas"]["MoveState"];
            /** @description The host that it is copied to. */
            to: string;
            /** @description The volumes that move. */
            volumes: string[];
            /** @description What keeps it from its next step, other than the copy. */
            waiting_for: string | null;
        };
        /** @description Response of `GET /moves`. */
        ServiceMoveList: {
            /** @description Newest first. */
            items: components["schemas"]["ServiceMove"][];
        };
        /** @description An operator's change to a service. It holds until the service is deployed anew. */
        ServiceOverride: {
            commit: components["schemas"]["Commit"] | null;
            /** @description Such as `rolled back`. */
            kind: components["schemas"]["OverrideKind"];
            /** @description Service name. */
            service: string;
            /** @description All this as one sentence. */
            text: string;
        };
        /** @description Explains the placement of a service's replicas. */
        ServicePlacement: {
            /** @description Why a host cannot take another replica, by host name. */
            refusals: {
                [key: string]: string;
            };
            /** @description Its replicas. */
            replicas: components["schemas"]["ReplicaPlacement"][];
        };
        /** @enum {string} */
        ServiceState: "healthy" | "running" | "degraded" | "failed" | "stranded" | "updating" | "completed" | "stopped";
        /** @description Response of `POST` and `GET /session`. */
        Session: {
            /** @description The `x-csrf-token` value for cookie-authenticated writes. */
            csrf: string;
            /** @description When the session expires, RFC 3339. */
            expires_at: string;
            /** @description The bearer token; returned only by a login that requested it. */
            token?: string | null;
            /** @description The logged-in user. */
            user: components["schemas"]["User"];
        };
        /** @description Response of `GET /session/scope`. */
        SessionScope: {
            scope: components["schemas"]["Scope"] | null;
        };
        /** @description Body of `PATCH /app-telemetry`. Omitted or `null` fields are unchanged. */
        SetAppTelemetry: {
            /** @description The backend's OTLP/HTTP URL, without `/v1/traces`. Required the first time. */
            endpoint?: string | null;
            /** @description The token that the Collectors enrol with. Required the first time. */
            enrolment_token?: string | null;
            /** @description The Collector's path in that image. */
            executable?: string | null;
            /** @description All headers for the backend. */
            headers?: {
                [key: string]: string;
            } | null;
            /** @description The Collector's image. */
            image?: string | null;
            /**
             * @description Change the settings of this project alone. It never gets the server's headers or token. A project in a team's scope
             *     needs such settings.
             */
            project?: string | null;
        };
        /** @description Body of `PUT /backup-schedules`. It sets the volume's schedule, and keeps what it does not name. */
        SetBackupSchedule: {
            /** @description When a continuous backup takes its bases. Default: `daily`. */
            base_schedule?: string | null;
            /** @description A cron expression such as `0 3 * * *`, or `hourly`, `daily`, `weekly`, `monthly` or `continuous`. */
            cron: string;
            /** @description Backup mode and target. Default: those of the volume's policy. */
            options?: components["schemas"]["BackupOptions"];
            /** @description The project. */
            project: string;
            restore_test?: components["schemas"]["RestoreTestSchedule"] | null;
            retention?: components["schemas"]["RetentionChange"] | null;
            /** @description An IANA time zone. Default: that of the current schedule, or UTC. */
            time_zone?: string | null;
            /** @description The volume's name. */
            volume: string;
        };
        /** @description Body of `PUT /backup-targets/{name}`. The server writes, reads and deletes a test object before it saves the target. */
        SetBackupTarget: {
            /** @description The access key's ID. */
            access_key_id: string;
            /** @description A CA certificate to trust for the endpoint, in PEM. */
            ca_pem?: string | null;
            /** @description The URL of an S3-compatible service. Default: AWS. */
            endpoint?: string | null;
            /** @description `s3://BUCKET` or `s3://BUCKET/PREFIX`. */
            location: string;
            /** @description Whether it is the off-site target. Default: it becomes that if there is none. */
            offsite?: boolean | null;
            /** @description Default: `us-east-1`. */
            region?: string | null;
            /** @description The secret key. It is never returned. */
            secret_access_key: string;
        };
        /** @description Body of `PUT /projects/{project}/kind`. */
        SetKind: {
            /** @description `production` or `staging`. */
            kind: components["schemas"]["SettableProjectKind"];
            /** @description For a staging, the project whose access rules it inherits. Default: the one that it has. */
            production?: string | null;
        };
        /** @description Body of `PUT /registries`. */
        SetRegistry: {
            /** @description The password or token. */
            password: string;
            /** @description Host and port. */
            registry: string;
            /** @description Registry username. */
            username: string;
        };
        /** @description Body of `POST /assignments/{id}/revision`: a rollout to another revision, newer or older. */
        SetRevision: {
            /**
             * Format: int32
             * @description 1 to 100. Default: the assignment's batch size or stages, the last rollout's for the current revision, or 100
             *     for an older one that has run.
             */
            batch_percent?: number | null;
            /** @description For a package, the configurations that move with its build. */
            configs?: components["schemas"]["CarriedConfig"][];
            /**
             * Format: int32
             * @description The revision's number.
             */
            revision: number;
            /** @description For this rollout only. */
            strategy?: components["schemas"]["RolloutStrategy"];
        };
        /** @description Body of `PUT /projects/{project}/secrets/{name}`. */
        SetSecret: {
            /** @description The content (at most 512 KiB), base64-encoded. */
            content: string;
        };
        /** @description Body of `PUT /sources/{name}`. Omitted credentials are kept unless the URL changes; empty ones are removed. */
        SetSource: {
            app?: components["schemas"]["App"] | null;
            forge?: components["schemas"]["ForgeSettings"] | null;
            /** @description A token for the forge's API. With one, commits get a status. It also fetches over HTTPS if there is no `token`. */
            forge_token?: string | null;
            /** @description Replace the secret of the push hook. */
            new_hook_secret?: boolean;
            previews?: components["schemas"]["PreviewSettings"] | null;
            scope?: components["schemas"]["Scope"] | null;
            /** @description The settings, which replace the previous ones. */
            settings: components["schemas"]["SourceSettings"];
            /** @description A private SSH key without a passphrase. */
            ssh_key?: string | null;
            /**
             * @description Makes it the staging of this source, with the same URL: it starts with that source's credentials, and replaces
             *     the domains, published ports and fixed names in the files with its own. Omitted: kept.
             */
            staging_of?: string | null;
            /** @description An access token or password for HTTPS. */
            token?: string | null;
            /** @description `true` lets the source deploy whatever an operator without a scope can. */
            unscoped?: boolean;
            /** @description Paths in the app's container that get a volume with every commit. Omitted: as for `app`. */
            volumes?: string[] | null;
        };
        /** @enum {string} */
        SettableHostMode: "normal" | "cordoned";
        /** @enum {string} */
        SettableProjectKind: "production" | "staging";
        /** @description Body of `PUT /setup/{name}`. */
        SetupChange: {
            /** @description Whether to do without the item. */
            dismissed: boolean;
        };
        /** @description Something that only the user can supply. */
        SetupItem: {
            /** @description Whether an admin has chosen to do without it. */
            dismissed: boolean;
            /** @description Whether it has been supplied. */
            done: boolean;
            /** @description What is at risk without it. */
            message: string;
            /** @description `bucket`, `recovery-file` or `alert-channel`. */
            name: string;
            /** @description The command that supplies it or shows how to. */
            next_step: string;
            /** @description The path of its page in the console. */
            path: string;
        };
        /** @description Response of `GET /setup`. */
        SetupList: {
            /** @description Those that cannot matter yet are left out. */
            items: components["schemas"]["SetupItem"][];
            /** @description Whether the server has run for a day, after which an open item is a warning in the status. */
            overdue: boolean;
        };
        /** @enum {string} */
        Severity: "error" | "warning";
        /** @description The records of one severity. */
        SeverityDiff: {
            bytes: components["schemas"]["BeforeAfter"];
            /**
             * Format: int64
             * @description Records that have this severity today and are not exported by the draft.
             */
            dropped: number;
            records: components["schemas"]["BeforeAfter"];
            severity: string;
        };
        /** @description Response of `GET /sign-in`. */
        SignInMethods: {
            /** @description Whether local users can log in with a password. */
            password: boolean;
            sso: components["schemas"]["SsoMethod"] | null;
        };
        /** @description Response of `GET /sign-in/settings`. */
        SignInSettings: {
            /** @description The groups that grant access, sorted by name. */
            groups: components["schemas"]["SsoGroup"][];
            /** @description Whether local users can log in with a password. */
            password_login: boolean;
            provider: components["schemas"]["SsoProvider"] | null;
            /** @description The redirect URI to register at the provider. */
            redirect_uri: string;
            /** @description Whether local users need a second factor. */
            require_totp?: boolean;
            /** @description Sign-in details of each user, sorted by name. */
            users: components["schemas"]["SignInUser"][];
        };
        /** @description How a user signs in. */
        SignInUser: {
            /** @description The user's name. */
            name: string;
            sso: components["schemas"]["SsoIdentity"] | null;
            /** @description Whether the user has a second factor. */
            totp: boolean;
        };
        /** @description Suppresses notifications for alerts that match all of its filters. */
        Silence: {
            /** @description Reason for the silence. */
            comment: string;
            /** @description Start time. */
            created_at: string;
            /** @description User who created the silence. */
            created_by: string;
            /**
             * Format: int64
             * @description Silence ID.
             */
            id: number;
            /** @description Only alerts of this project. */
            project: string | null;
            rule: components["schemas"]["AlertRuleName"] | null;
            scope: components["schemas"]["Scope"] | null;
            /** @description Only alerts with this subject. */
            subject: string | null;
            /** @description End time. */
            until: string;
        };
        /** @description The silences that have not ended. */
        SilenceList: {
            /** @description Oldest first. */
            items: components["schemas"]["Silence"][];
        };
        /** @description The user and password that a site asks its visitors for. */
        SiteLogin: {
            /** @description A name with an optional path. Nothing may serve it yet. */
            domain: string;
            /** @description 8 to 256 characters. */
            password: string;
            user: string;
        };
        /** @description A Git source and the state of its latest commit. */
        Source: {
            app?: components["schemas"]["App"] | null;
            /** @description The assignments that the commit describes. */
            assignments: string[];
            /** @description Time of the last successful repository check since this server started, RFC 3339. */
            checked_at: string | null;
            /** @description The checks of `commit`, if it has waited for them. */
            checks?: components["schemas"]["CommitCheck"][];
            /** @description The commit that `state` refers to. */
            commit: string | null;
            /** @description Whether it works, the worst first. */
            conditions?: components["schemas"]["Condition"][];
            /** @description The deployment that the commit started. */
            deployment: string | null;
            /** @description The version of what can be edited, for `If-Match`. Present where the item is listed. */
            etag?: string;
            forge?: components["schemas"]["ForgeSettings"] | null;
            /** @description When the forge's token expires, RFC 3339. Omitted: the forge has not said so. */
            forge_token_expires_at?: string | null;
            /** @description Where the Git server should send push events. */
            hook_url: string;
            /** @description Why a forge may be unable to call `hook_url`, and what to do about it. */
            hook_warning?: string | null;
            /** @description Source name. */
            name: string;
            /** @description The tip of the branch, if that is not `commit`: it has not passed CI, or the source is paused. */
            newest_commit?: string | null;
            /** @description The admin who answers for it. It is suspended while that user is removed, disabled or demoted. */
            owner?: string | null;
            pause?: components["schemas"]["SourcePause"] | null;
            /** @description The state in more detail, to show to people, such as `waiting for CI` or `building`. */
            phase?: components["schemas"]["SourcePhase"];
            previews?: components["schemas"]["PreviewSettings"] | null;
            /** @description For a commit without a Compose file, a summary of the app and a line for each part, with its reason. Empty for viewers. */
            proposal?: string[];
            /** @description Why it failed, or what needs approval. Empty for viewers. */
            reasons: string[];
            scope?: components["schemas"]["Scope"] | null;
            /** @description Its settings. */
            settings: components["schemas"]["SourceSettings"];
            /** @description The source whose staging it is. */
            staging_of?: string | null;
            /**
             * @description `syncing` (fetching, waiting for CI or building), `waiting` (for approval), `deploying`, `synced`, `failed`, or `superseded`
             *     (by someone else's deployment or rollout, discarded, or paused).
             */
            state: components["schemas"]["SourceState"];
            /** @description The first line of its message. */
            subject: string | null;
            /** @description The last commit that was deployed completely. */
            synced_commit: string | null;
            /** @description The paths that get a volume with every commit. */
            volumes?: string[];
            /** @description Warnings about the commit. Empty for viewers. */
            warnings: string[];
        };
        /** @description Body of `POST /sources/{name}/domain`. */
        SourceDomain: {
            /** @description As in `App`. `null` removes the domain. */
            domain: string | null;
            /** @description The password that the site asks for. Without one, the domain's access rules stay as they are. */
            password?: string | null;
            /** @description The user of `password`. */
            user?: string | null;
        };
        /** @enum {string} */
        SourceKind: "project" | "configs";
        /** @description Response of `GET /sources`. */
        SourceList: {
            /** @description Sorted by name. */
            items: components["schemas"]["Source"][];
        };
        /** @description Why a source does not follow its branch. */
        SourcePause: {
            /** @description Who paused it. */
            by: string;
            /** @description The commit that it was given; `null` if it deploys nothing. */
            commit: string | null;
            /** @description The staging that this commit was promoted from. */
            promoted_from: string | null;
            /** @description RFC 3339. */
            since: string;
        };
        /** @enum {string} */
        SourcePhase: "fetching" | "waiting for CI" | "CI failed" | "building" | "copying data" | "waiting for a deployment" | "waiting for approval" | "deploying" | "synced" | "failed" | "rolled back" | "superseded" | "paused";
        /** @description One source before a rollout and after it. */
        SourceSavings: {
            /**
             * Format: double
             * @description Estimated bytes per day that are no longer sent. Negative if more is sent.
             */
            bytes_per_day: number;
            /** @description The source's name. */
            name: string;
            /**
             * Format: double
             * @description Records per day after it.
             */
            records_after: number;
            /**
             * Format: double
             * @description Records per day before the rollout.
             */
            records_before: number;
            /** @description `logs`, `traces` or `metrics`. */
            signal: string;
        };
        /** @description The location and kind of a source's files. */
        SourceSettings: {
            /**
             * @description The branch. Default: `main`, or the repository's default branch if it has no `main`.
             * @default main
             */
            branch?: string;
            /**
             * @description The CA certificates to trust for HTTPS instead of the system's, in PEM.
             * @default null
             */
            ca?: string | null;
            /**
             * @description Compose files, relative to `path`. Default: those that `muster deploy` finds.
             * @default []
             */
            files?: string[];
            /**
             * @description `project` (default) for a Compose project, or `configs` for the configurations that `muster.yaml` lists.
             * @default project
             */
            kind?: components["schemas"]["SourceKind"];
            /**
             * @description The SSH host keys to accept, as lines of a `known_hosts` file. Required for SSH.
             * @default null
             */
            known_hosts?: string | null;
            /**
             * @description The directory in the repository. Default: its root.
             * @default
             */
            path?: string;
            /**
             * Format: int32
             * @description Polling interval for new commits, 5 to 86400 seconds; 0 relies on the push hook. Default: 60.
             * @default 60
             */
            poll_seconds?: number;
            /**
             * @description Compose profiles to enable.
             * @default []
             */
            profiles?: string[];
            /**
             * @description The project to deploy. Default: the source's name.
             * @default null
             */
            project?: string | null;
            /**
             * @description `https://HOST/PATH`, `ssh://USER@HOST/PATH` or `USER@HOST:PATH`. Plain HTTP works on loopback only.
             * @default
             */
            url?: string;
            /**
             * @description The user name that goes with the token. Default: `git`.
             * @default null
             */
            username?: string | null;
        };
        /** @enum {string} */
        SourceState: "syncing" | "waiting" | "deploying" | "synced" | "failed" | "superseded";
        /** @description Body of `POST /sign-in/sso/token`. */
        SsoCode: {
            /** @description The code that the browser received. */
            code: string;
            /** @description The text whose SHA-256 was the `challenge` of the sign-in. */
            verifier: string;
        };
        /** @description The role and scope granted to a group's members. Body of `PUT /sign-in/groups`. */
        SsoGroup: {
            /** @description The name in the groups claim. */
            name: string;
            /** @description The role. */
            role: components["schemas"]["Role"];
            scope?: components["schemas"]["Scope"] | null;
        };
        /** @description A user's identity at the provider. */
        SsoIdentity: {
            /** @description When access ends without another confirmation, RFC 3339; `null` if it has ended. */
            access_until: string | null;
            /** @description When the provider last confirmed the user, RFC 3339. */
            confirmed_at: string;
            /** @description Why access has ended or cannot be confirmed. */
            error: string | null;
            /** @description The groups at the last confirmation. */
            groups: string[];
            /** @description The provider. */
            issuer: string;
            /** @description The provider's ID of the user. */
            subject: string;
        };
        /** @description Where single sign-on starts. */
        SsoMethod: {
            /** @description The provider's name, for the button. */
            label: string;
            /** @description The URL to navigate to. Add `?next=PATH` to return to a page of the console. */
            url: string;
        };
        /** @description The OpenID Connect provider. Body of `PUT /sign-in/provider`. */
        SsoProvider: {
            /** @description How often users are checked with the provider. Default: `5m`. */
            check_every?: string | null;
            /** @description The client ID. */
            client_id: string;
            /** @description The claim that lists a user's groups; dots select a nested claim. Default: `groups`. */
            groups_claim?: string | null;
            /** @description The issuer URL, exactly as in the provider's tokens. */
            issuer: string;
            /** @description The name on the sign-in button. Default: the issuer's host. */
            label?: string | null;
            /** @description OAuth scopes. Default: those of `openid profile email groups offline_access` that the provider supports. */
            oauth_scopes?: string[];
            /** @description How long access lasts after the provider last confirmed it. Default: `1h`. */
            outage_limit?: string | null;
            /**
             * @description Additional parameters of the authorization request, such as `prompt`. The ID token must confirm `hd`,
             *     `acr_values` and `max_age`.
             */
            parameters?: {
                [key: string]: string;
            };
            /**
             * @description The client secret; never returned. If omitted, it is kept while the issuer and client ID stay the same. Empty
             *     for a public client.
             */
            secret?: string | null;
        };
        /** @enum {string} */
        StageApproval: "none" | "first" | "every";
        /** @enum {string} */
        StagePhase: "applying" | "soaking" | "verifying" | "awaiting approval";
        /** @description The outcome of a secret's next value. */
        StagedValue: {
            /** @description Whether the value has passed, and is the secret's own. */
            is_adopted: boolean;
            /** @description Why it has stopped or was rolled back. */
            reason: string | null;
            /** @description The ID of the rollout that is furthest from passing. */
            rollout: string;
            /** @description That rollout's state. */
            state: components["schemas"]["AssignmentState"];
        };
        /** @description An upload that has begun. */
        StartedImport: {
            /** @description Its ID. */
            id: string;
        };
        /** @description Response of `POST /restores`. */
        StartedRestore: components["schemas"]["Restore"] & {
            lock?: components["schemas"]["ProjectLock"] | null;
        };
        /** @description What is wrong, across both products. */
        Status: {
            /** @description The worst health among the items, or `healthy` if there are none. */
            health: components["schemas"]["ObjectHealth"];
            /** @description The conditions in the caller's scope that are not true, the worst first. Inactive objects are left out. */
            items: components["schemas"]["StatusItem"][];
            /** @description Advice that does not affect the health, such as a database without a backup schedule. */
            notices?: components["schemas"]["StatusItem"][];
        };
        /** @description A condition that needs attention. */
        StatusItem: {
            /** @description The condition, which is false or unknown. */
            condition: components["schemas"]["Condition"];
            /**
             * Format: int64
             * @description The number of affected objects.
             */
            count: number;
            /** @description The kind of object. */
            kind: components["schemas"]["ObjectKind"];
            /** @description The path of the object's page in the console. */
            path: string;
            /** @description When the silence that covers it ends (RFC 3339). */
            silenced_until: string | null;
            /** @description The object's name, such as `shop/web`. For agents, the labels that they share. */
            subject: string;
        };
        /** @description Response of `GET /projects/{project}/choices`: what a client needs to propose an app for a directory without a Compose file. */
        StoredChoices: {
            /** @description The databases that were added to its files on the server. */
            added_databases: string[];
            /** @description The domain that was added to its files on the server. */
            added_domain: string | null;
            /** @description Whether a deployment of it has taken effect. */
            is_deployed: boolean;
            /** @description The `proposal` of the request that it runs. */
            proposal: string | null;
        };
        /** @description A text message from the server. */
        StreamEvent: {
            /** @description Its host's name. */
            host: string;
            /** @description The replica, such as `web-1`. */
            replica: string;
            /** @enum {string} */
            type: "opened";
        } | {
            /** @enum {string} */
            type: "eof";
        } | {
            /**
             * Format: int32
             * @description Its exit code; 128 + N after signal N.
             */
            code: number;
            /** @enum {string} */
            type: "exit";
        } | {
            /** @description The cause. */
            message: string;
            /**
             * Format: int32
             * @description The equivalent HTTP status.
             */
            status: number;
            /** @enum {string} */
            type: "error";
        };
        /** @description Response of `GET /supervisor/install`. */
        SupervisorInstall: {
            /**
             * @description A shell command that installs the supervisor and its systemd unit. Run it as root, with an enrolment token in
             *     the exported variable `OPAMP_TOKEN`.
             */
            command: string;
        };
        /** @description A build, a job run, a backup, a restore or a look at a schema. */
        Task: {
            /** @description Cancellation was requested, and the host has not confirmed it. */
            cancelling: boolean;
            /** @description A job's command; absent if it is the service's, and for viewers. */
            command: string[] | null;
            /** @description When it was created (RFC 3339). */
            created_at: string;
            /** @description Who started it. */
            created_by: string;
            /** @description Why it did not succeed. */
            error: string | null;
            /**
             * Format: int64
             * @description A job's exit code.
             */
            exit_code: number | null;
            /** @description When it ended. */
            finished_at: string | null;
            /** @description The host's name, once one is chosen. */
            host: string | null;
            /** @description Task ID. */
            id: string;
            /** @description The image that a build pushed, by digest. */
            image: string | null;
            /** @description `build`, `pre_deploy`, `cron`, `one_off`, `backup`, `restore` or `schema`. */
            kind: components["schemas"]["TaskKind"];
            /** @description The name of the job or volume; absent for builds and ad hoc commands. */
            name: string | null;
            /** @description The project's name. */
            project: string;
            /** @description The service's name. */
            service: string;
            /** @description When it was dispatched to its host. */
            started_at: string | null;
            /** @description `queued`, `running`, `succeeded`, `failed`, `cancelled`, `timed_out`, `lost` or `skipped`. */
            state: components["schemas"]["TaskState"];
        };
        /** @enum {string} */
        TaskKind: "build" | "pre_deploy" | "cron" | "one_off" | "backup" | "restore" | "schema";
        /** @description A list of tasks. */
        TaskList: {
            /** @description The tasks. */
            items: components["schemas"]["Task"][];
            /** @description The `before` value for the next page. */
            next: string | null;
        };
        /** @description A chunk of a task's log. */
        TaskLog: {
            /** @description The task has ended and this is the end of its log. */
            complete: boolean;
            /**
             * Format: int64
             * @description The `offset` value for the next chunk.
             */
            next_offset: number;
            /** @description The task. */
            task: components["schemas"]["Task"];
            /** @description The text from the requested offset; at most about 1 MiB. */
            text: string;
        };
        /** @enum {string} */
        TaskState: "queued" | "running" | "succeeded" | "failed" | "cancelled" | "timed_out" | "lost" | "skipped";
        /** @description Response of `GET /telemetry/loss`. The figures are records, from the Collectors' own metrics. */
        TelemetryLoss: {
            /** @description The agents, the worst first. At most `limit` are listed. */
            agents: components["schemas"]["AgentLoss"][];
            /** @description Their receivers and exporters, the worst first. At most `limit` are listed. */
            components: components["schemas"]["ComponentLoss"][];
            /** @description A Collector's mean CPU use in each step, in cores. */
            cpu_points: (number | null)[];
            /**
             * Format: int64
             * @description The length of a step.
             */
            interval_seconds: number;
            /** @description The records lost in each step; `null` for a step without figures. */
            lost_points: (number | null)[];
            /** @description The largest resident set of a Collector in each step, in bytes. */
            memory_points: (number | null)[];
            /**
             * Format: int64
             * @description The number of agents with figures in the range. With none, nothing is known about loss.
             */
            reporting: number;
            /**
             * Format: int64
             * @description Unix time in seconds at which the first step begins.
             */
            start: number;
            /** @description All of them together. A record that goes to two destinations is sent twice. */
            total: components["schemas"]["LossFigures"];
        };
        /** @description A log record, span or metric point, with every value as text. */
        TelemetryRecord: {
            attributes: {
                [key: string]: string;
            };
            /** @description A log's body, or the name of a span or metric. */
            body: string;
            /**
             * Format: int64
             * @description Its size in OTLP, without its resource.
             */
            bytes: number;
            /** @description Its other fields that are set, such as `trace_id` or `value`. */
            fields: {
                [key: string]: string;
            };
            /** @description The attributes of its resource. */
            resource: {
                [key: string]: string;
            };
            /** @description For logs `error`, `warn`, `info`, `debug` or `none`; for spans `error` or `none`; for points `none`. */
            severity: string;
            /** @description `logs`, `traces` or `metrics`. */
            signal: string;
            /** @description Nanoseconds since the Unix epoch, in decimal. */
            time: string;
        };
        /** @description Response of `GET /telemetry/usage`. Records are counted. Bytes are records times the size of those sampled then. */
        TelemetryUsage: {
            /** @description What a row stands for. */
            by: components["schemas"]["UsageDimension"];
            /**
             * Format: int64
             * @description How much of the range has counts. Rates per day are extrapolated from it. 0 if nothing was counted.
             */
            counted_seconds: number;
            /**
             * Format: int64
             * @description The length of a step.
             */
            interval_seconds: number;
            /** @description What the figures leave out, for people. */
            notes: string[];
            /**
             * Format: int64
             * @description How many more rows there are.
             */
            omitted: number;
            /** @description The rollouts to these agents that began in the range, oldest first. */
            rollouts: components["schemas"]["UsageRollout"][];
            /** @description The largest first, and then any that are silent or flooding. */
            rows: components["schemas"]["UsageRow"][];
            /**
             * Format: int64
             * @description Unix time in seconds at which the first step begins.
             */
            start: number;
            /** @description All rows together, the omitted ones too. */
            total: components["schemas"]["UsageAmount"];
            /** @description The total's estimated bytes per second in each step; `null` for a step without counts. */
            total_points: (number | null)[];
        };
        /** @description A file with its text. */
        TextFile: {
            /** @description The file name used in diagnostics. */
            name: string;
            /** @description The content. */
            text: string;
        };
        /** @description Spans, metric points or log records per second, between the agent's last two reports. */
        Throughput: {
            /**
             * Format: double
             * @description Taken in by a receiver or processor.
             */
            accepted: number;
            /**
             * Format: double
             * @description Dropped by an exporter.
             */
            failed: number;
            /**
             * Format: int64
             * @description The size of an exporter's queue, in the queue's own unit.
             */
            queued: number;
            /**
             * Format: double
             * @description Refused by a receiver.
             */
            refused: number;
            /**
             * Format: double
             * @description Passed on by a processor or exporter.
             */
            sent: number;
        };
        /** @description Items per second, averaged over a minute. An item counts once for each exporter that sends it. */
        ThroughputPoint: {
            /**
             * Format: int64
             * @description Unix time in seconds.
             */
            at: number;
            /**
             * Format: float
             * @description Log records sent.
             */
            logs: number;
            /**
             * Format: float
             * @description Items of any signal that receivers refused or exporters dropped.
             */
            lost: number;
            /**
             * Format: float
             * @description Metric points sent.
             */
            metrics: number;
            /**
             * Format: float
             * @description Spans sent.
             */
            traces: number;
        };
        /** @description Response of `GET /agents/{uid}/timeline`. */
        Timeline: {
            /**
             * @description Newest first. Changes by users and API clients come from the audit log; of the agent's own events,
             *     the latest of each kind is kept, and the last 50 changes of health.
             */
            items: components["schemas"]["TimelineItem"][];
        };
        /** @description An event in an agent's timeline, with its cause. */
        TimelineItem: {
            /**
             * @description What happened: an action of the audit log such as `agent.pin` or `assignment.set-revision`, or
             *     `agent.first-seen`, `agent.enrolled`, `agent.connected`, `agent.disconnected`, `agent.health`,
             *     `agent.failed` (it became unhealthy), `agent.recovered`, `agent.released`.
             */
            action: string;
            actor: components["schemas"]["AuditActor"] | null;
            /** @description Relevant values after the change. */
            after: unknown;
            /** @description RFC 3339 timestamp. */
            at: string;
            /** @description Relevant values before the change, as in the audit log. */
            before: unknown;
            /** @description What was changed: `agent/…`, `assignment/7`. */
            object: string;
            /** @description Human-readable details, if any. */
            text: string | null;
        };
        /** @description An enrolment token, without its secret. */
        Token: {
            /**
             * Format: int64
             * @description Seconds after which a disconnected agent is forgotten. `null`: the server's `--agent-expiry`.
             */
            agent_expiry_seconds?: number | null;
            /** @description Labels that each agent gets when it enrols. */
            agent_labels?: {
                [key: string]: string;
            };
            /**
             * Format: int64
             * @description How many agents are bound to it.
             */
            agents: number;
            /** @description RFC 3339. */
            created_at: string;
            /** @description When it stops enrolling new agents; enrolled agents are unaffected. `null`: never. */
            expires_at: string | null;
            /** @description Its id, shown in lists and used to revoke it. */
            id: string;
            /** @description Label chosen by the operator. */
            label: string;
            /** @description The last time that an agent was enrolled with it. */
            last_used_at: string | null;
            /** @description Revocation time; `null` if not revoked. */
            revoked_at: string | null;
        };
        /** @description Response of `GET /tokens`. */
        TokenList: {
            /** @description Every token, newest first. */
            items: components["schemas"]["Token"][];
        };
        /** @description The replacement of an enrolment token. */
        TokenRotation: {
            /** @description The label of both. */
            label: string;
            /**
             * Format: int64
             * @description Agents that last connected with the new token.
             */
            moved: number;
            /** @description ID of its successor. */
            new_token: string;
            /** @description ID of the token that is being replaced. */
            old_token: string;
            /**
             * Format: int64
             * @description Agents that last connected with the old token.
             */
            remaining: number;
            /**
             * Format: int64
             * @description Remaining agents that do not accept OpAMP connection settings.
             */
            remaining_incapable: number;
            /**
             * Format: int64
             * @description Remaining agents that are disconnected.
             */
            remaining_offline: number;
            /** @description When it started, RFC 3339. */
            started_at: string;
            /** @description `rotating`, `done` (the old token was revoked) or `cancelled` (the new one was). */
            state: components["schemas"]["RotationState"];
        };
        /** @description Response of `GET /token-rotations`. */
        TokenRotationList: {
            /** @description All rotations, newest first. */
            items: components["schemas"]["TokenRotation"][];
        };
        /** @description Body of `POST /session/totp/confirm` and `POST /session/totp/disable`. */
        TotpCode: {
            /** @description The current code. To disable, a recovery code also works. */
            code: string;
        };
        /** @description Body of `POST /sign-in/totp`. */
        TotpLogin: {
            /** @description The current code or a recovery code. */
            code: string;
            /** @description The user's password. */
            password: string;
            /** @description The user's name. */
            username: string;
            /** @description Whether to return a bearer token instead of setting the cookie. */
            want_token?: boolean;
        };
        /** @description Body of `POST /session/totp`. */
        TotpRequest: {
            /** @description The user's password. */
            password: string;
        };
        /** @description Response of `POST /session/totp`. */
        TotpSecret: {
            /** @description The same as an `otpauth://` URI, for a QR code. */
            otpauth_uri: string;
            /** @description The key for an authenticator app, in Base32. */
            secret: string;
        };
        /** @description Response of `GET /session/totp`. */
        TotpStatus: {
            /** @description Whether logins require a code. */
            enabled: boolean;
            /** @description Whether the user is local. Users of the provider have neither a password nor a second factor here. */
            local: boolean;
            /**
             * Format: int32
             * @description Unused recovery codes.
             */
            recovery_codes_left: number;
            /** @description Whether the server requires a second factor. Until it is enabled, only the routes under `/session` work. */
            required?: boolean;
        };
        /** @enum {string} */
        Transport: "websocket" | "http";
        /** @description A deleted volume, backup or project. */
        TrashEntry: {
            /** @description RFC 3339. */
            deleted_at: string;
            /** @description Who deleted it; empty if the server did. */
            deleted_by: string;
            /** @description The earliest time of its purge, RFC 3339; null if only a person purges it. */
            expires_at: string | null;
            /** @description The ID of the volume, backup or project. */
            id: string;
            /** @description `volume`, `backup` or `project`. */
            kind: components["schemas"]["TrashKind"];
            /** @description A volume's host, or a backup's target. */
            location: string | null;
            /** @description `PROJECT/VOLUME`, or the project's name. */
            name: string;
            /** @description The project's name. */
            project: string;
            /** @description Whether its host has yet to delete it. It can no longer be restored. */
            purging: boolean;
            /** @description Why it is in the trash. */
            reason: string;
            /**
             * Format: int64
             * @description The size of a backup.
             */
            size_bytes: number | null;
        };
        /** @enum {string} */
        TrashKind: "volume" | "backup" | "project";
        /** @description Response of `GET /trash`. */
        TrashList: {
            /** @description Newest first. */
            items: components["schemas"]["TrashEntry"][];
            /**
             * Format: int64
             * @description How long the trash keeps an entry; null if it keeps them until they are purged.
             */
            retention_seconds: number | null;
        };
        /** @enum {string} */
        TrustAction: "approve" | "reject" | "revoke" | "reset" | "rotate";
        /** @description Body of `POST /trust/decisions`. */
        TrustDecision: {
            /** @description `approve`, `reject`, `revoke`, `reset` or `rotate`. */
            action: components["schemas"]["TrustAction"];
            /** @description Agents by instance_uid. Conflicts with `selector`. */
            agents?: string[] | null;
            /** @description Act only on an agent whose waiting CSR has this fingerprint. */
            csr_fingerprint?: string | null;
            /** @description Count without changing anything. */
            dry_run?: boolean;
            /** @description Agent selector; empty matches every agent. Conflicts with `agents`. */
            selector?: string | null;
        };
        /** @enum {string} */
        TrustOrigin: "token" | "bootstrap" | "anonymous";
        /** @description Response of `POST /trust/decisions`. */
        TrustOutcome: {
            /**
             * Format: int64
             * @description Of those, the agents that the action applied to.
             */
            changed: number;
            /** @description For a revocation, the other destinations whose credentials these agents hold. */
            destinations?: components["schemas"]["HeldCredential"][];
            /**
             * Format: int64
             * @description Agents selected.
             */
            matched: number;
        };
        /** @description Who may connect, and which credentials the server issues. */
        TrustPolicy: {
            /** @description PEM of the CAs whose client certificates may enrol agents. Empty: none. */
            bootstrap_ca: string;
            /** @description The credential type offered to every approved agent: `none`, `certificate` or `token`. */
            issue: components["schemas"]["IssuedCredential"];
            /**
             * Format: int64
             * @description Lifetime of issued credentials. They are renewed after two thirds of it.
             */
            lifetime_seconds: number;
            /** @description New agents with an enrolment token or bootstrap certificate wait for approval too. */
            require_approval: boolean;
            /** @description Agents without any credential may connect and wait for approval. */
            trust_on_first_use: boolean;
        };
        /** @description Body of `PATCH /trust/policy`. Absent fields keep their value. */
        TrustPolicyChange: {
            /** @description PEM certificates; empty removes them. */
            bootstrap_ca?: string | null;
            issue?: components["schemas"]["IssuedCredential"] | null;
            /**
             * Format: int64
             * @description 10 seconds to 366 days.
             */
            lifetime_seconds?: number | null;
            /** @description Queue new authenticated agents too. */
            require_approval?: boolean | null;
            /** @description Accept agents without a credential into the approval queue. */
            trust_on_first_use?: boolean | null;
        };
        /** @enum {string} */
        TrustState: "pending" | "approved" | "rejected" | "revoked";
        /** @description Response of `GET /trust` and of every change to the policy, the rules or the client CA. */
        TrustStatus: {
            /** @description Client CAs, newest first. Empty until a certificate is needed. */
            authorities: components["schemas"]["ClientAuthority"][];
            /**
             * Format: int64
             * @description Of those, the agents that still use a credential that is being rotated out.
             */
            on_old_credential: number;
            /**
             * Format: int64
             * @description Length of the approval queue.
             */
            pending: number;
            /** @description The policy. */
            policy: components["schemas"]["TrustPolicy"];
            /**
             * Format: int64
             * @description Agents that use a valid credential of their own.
             */
            registered: number;
            /** @description Auto-approval rules, by name. */
            rules: components["schemas"]["ApprovalRule"][];
        };
        /** @description Body of `POST /projects/{project}/image-updates`. */
        UpdateImages: {
            /** @description The services to update, each with its `available` digest. */
            digests: {
                [key: string]: string;
            };
        };
        /** @enum {string} */
        UpgradeState: "running" | "done" | "failed" | "cancelled";
        /** @description One host in an upgrade. */
        UpgradedHost: {
            /** @description The agent's version when the upgrade started. */
            from_version: string;
            /** @description The host's ID. */
            id: string;
            /** @description The host's name. */
            name: string;
            /** @description Why it was skipped, failed or rolled back. */
            reason: string | null;
            /** @description `pending`, `downloading`, `restarting`, `upgraded`, `unchanged`, `skipped`, `failed` or `rolled_back`. */
            state: components["schemas"]["HostUpgradeState"];
            /** @description The version of the new binary, once the host has verified it. */
            to_version: string | null;
            /**
             * Format: int32
             * @description Its wave, from 1, once it has started.
             */
            wave: number | null;
        };
        /**
         * @description A file or directory as a tar archive whose only top-level entry is `root`. A FIFO entry marks a path to leave
         *     unchanged.
         */
        Upload: {
            /** @description SHA-256 of the blobs that form the archive, in order; at most 128. */
            chunks: string[];
            /**
             * Format: int64
             * @description How many files and symbolic links it has.
             */
            files: number;
            /**
             * Format: int64
             * @description Their total size.
             */
            size_bytes: number;
            /** @description Whether it is one text file, which two replicas can share during an update. */
            text_file?: boolean;
        };
        /** @description Resource usage over a range of time. */
        Usage: {
            /**
             * Format: int64
             * @description The time between points.
             */
            interval_seconds: number;
            /** @description Deployments, restarts and OOM kills, oldest first. */
            marks?: components["schemas"]["UsageMark"][];
            /** @description Oldest first. */
            points: components["schemas"]["UsagePoint"][];
        };
        /** @description An amount of telemetry. */
        UsageAmount: {
            /**
             * Format: double
             * @description Estimated bytes per day, before compression.
             */
            bytes_per_day: number;
            /**
             * Format: int64
             * @description Log records, spans or metric points in the range.
             */
            records: number;
            /**
             * Format: double
             * @description Records per day.
             */
            records_per_day: number;
        };
        /** @description How a row differs from its past. */
        UsageChange: {
            /**
             * Format: double
             * @description A flood's present rate, in estimated bytes per day.
             */
            bytes_per_day?: number | null;
            /**
             * Format: double
             * @description The present rate over the earlier one.
             */
            factor: number | null;
            /** @description The kind of change. */
            kind: components["schemas"]["UsageChangeKind"];
            /** @description Whether it is a problem that `GET /status` lists. A nightly pause or an intended cut is none. */
            needs_attention: boolean;
            /** @description The rollout that changed its pipeline when it began, such as `base revision 4`. */
            rollout: string | null;
            /** @description The severity of most of a flood's log records, such as `debug`. */
            severity: string | null;
            /**
             * Format: double
             * @description The part of them that has this severity, from 0 to 1.
             */
            severity_share: number | null;
            /** @description When it began, RFC 3339; `null` for a comparison with the period before the range. */
            since: string | null;
        };
        /** @enum {string} */
        UsageChangeKind: "silent" | "flood" | "new" | "grew" | "fell";
        /** @enum {string} */
        UsageDimension: "source" | "service" | "host" | "severity" | "exporter" | "receiver";
        /** @enum {string} */
        UsageKind: "service" | "container" | "file" | "receiver" | "host" | "exporter" | "input" | "severity" | "other";
        /** @description A service's deployment, or its restarts or OOM kills within one interval. */
        UsageMark: {
            /**
             * Format: int64
             * @description Unix time of the first event, in seconds.
             */
            at: number;
            /**
             * Format: int64
             * @description The number of events.
             */
            count: number;
            /** @description The deployment's ID. */
            deployment: string | null;
            /** @description `deployment`, `restart` or `oom_kill`. */
            kind: components["schemas"]["UsageMarkKind"];
            /** @description The project's name. */
            project: string;
            /** @description The service's name. */
            service: string;
        };
        /** @enum {string} */
        UsageMarkKind: "deployment" | "restart" | "oom_kill";
        /** @description Resource usage in the interval that begins at `at`: the peak of memory, and the mean of each rate. */
        UsagePoint: {
            /**
             * Format: int64
             * @description Unix time in seconds.
             */
            at: number;
            /**
             * Format: float
             * @description CPU cores in use.
             */
            cpu: number;
            /**
             * Format: float
             * @description Ingress responses with status 5xx per second.
             */
            errors: number;
            /**
             * Format: int64
             * @description Memory in use.
             */
            memory_bytes: number;
            /**
             * Format: float
             * @description Ingress requests per second.
             */
            requests: number;
        };
        /** @description A rollout on the usage chart. */
        UsageRollout: {
            /** @description The ID of its assignment, which may have been deleted or have had later rollouts. */
            assignment: string;
            /** @description When it ended, RFC 3339; `null` while it runs. */
            ended_at: string | null;
            /** @description Whether it has ended, and its savings may still appear. */
            is_measuring: boolean;
            /** @description Whether its assignment has been removed, as by the rollback of a first revision. It then has no savings. */
            is_removed: boolean;
            /** @description Whether a gate or an operator has rolled it back, so that it has no savings. */
            is_rolled_back: boolean;
            savings: components["schemas"]["UsageSavings"] | null;
            /** @description When it began, RFC 3339. */
            started_at: string;
            /** @description Such as `base revision 4`. */
            title: string;
        };
        /** @description One signal of a source, a host, a severity, an exporter or a receiver. */
        UsageRow: {
            /** @description The instance_uid of the agent that has lately sent the most of it, for a sample. */
            agent: string | null;
            /** @description What it sent. */
            amount: components["schemas"]["UsageAmount"];
            change: components["schemas"]["UsageChange"] | null;
            /** @description A source's deployment environment or Kubernetes namespace; empty if it has none. */
            environment: string;
            /** @description That agent's host. */
            host?: string | null;
            /** @description Whether its records were measured. If not, the bytes assume a typical record. */
            is_size_measured: boolean;
            /** @description What the name is the name of. */
            kind: components["schemas"]["UsageKind"];
            /** @description Text from the telemetry. For the kind `other`, it is `other`. */
            name: string;
            /** @description Its estimated bytes per second in each step. Empty after the first ten rows, unless it is silent or flooding. */
            points: number[];
            /**
             * @description A source's log records by severity: `error`, `warn`, `info`, `debug` or `none`. By default, a supervisor
             *     counts only `debug`, and the rest as `other`.
             */
            severities: {
                [key: string]: number;
            };
            /**
             * Format: double
             * @description Its part of the total's bytes, from 0 to 1.
             */
            share: number;
            /** @description `logs`, `traces` or `metrics`. */
            signal: string;
        };
        /** @description The rates before a rollout and after it. */
        UsageSavings: {
            /**
             * Format: double
             * @description The same in estimated bytes.
             */
            bytes_per_day: number;
            /**
             * Format: int32
             * @description The minutes that were compared on the shorter side, at most five.
             */
            minutes: number;
            /**
             * Format: double
             * @description The sum over `sources`. Negative if more is sent.
             */
            records_per_day: number;
            /**
             * Format: double
             * @description Those bytes as a part of what was sent before, from 0 to 1. Negative if more is sent.
             */
            share: number;
            /** @description The sources that it touched and that changed by more than they vary, the largest change first. At most ten. */
            sources: components["schemas"]["SourceSavings"][];
        };
        /** @description A user who can log in. */
        User: {
            /** @description Username. */
            name: string;
            /** @description Role: `viewer`, `operator` or `admin`. */
            role: components["schemas"]["Role"];
        };
        /** @description One of a user's sessions, in a browser or in the CLI. */
        UserSession: {
            /** @description When the user signed in (RFC 3339). */
            created_at: string;
            /** @description Whether this request was made with it. */
            current: boolean;
            /** @description When it ends by itself (RFC 3339). */
            expires_at: string;
            /** @description Identifies it for revocation. */
            id: string;
        };
        /** @description Response of `GET /users/{name}/sessions`. */
        UserSessionList: {
            /** @description The unexpired sessions, newest first. */
            items: components["schemas"]["UserSession"][];
        };
        /** @description Response of `POST /agents/validate-config`. */
        Validation: {
            /** @description The validation error, with secrets masked. */
            error: string | null;
            /** @description Its `host.name`. */
            host: string | null;
            /** @description The agent that validated. */
            instance_uid: string;
            /** @description Whether it accepts the configuration. */
            valid: boolean;
        };
        /** @description Body of `POST /agents/validate-config`. */
        ValidationRequest: {
            /** @description The configuration that the files are a draft of. If the agent gets it as its base or a layer, they replace it. */
            config?: string | null;
            /** @description A whole configuration, or a layer, which is merged with what the agent gets. */
            files: components["schemas"]["NewFile"][];
            /** @description Selects the candidate agents, one of which validates; empty matches every agent. */
            selector: string;
        };
        /** @enum {string} */
        VariableSource: "file" | "label" | "attribute" | "default";
        /** @description Body of `POST /variables/parse`. */
        VariablesText: {
            /** @description The text of a `.env` file. */
            text: string;
        };
        /** @description How many agents run a version. */
        VersionCount: {
            /**
             * Format: int64
             * @description Number of agents.
             */
            agents: number;
            /** @description `service.name`; may be empty. */
            name: string;
            /** @description `service.version`; may be empty. */
            version: string;
        };
        /** @description A saved view. */
        View: {
            /** @description RFC 3339 timestamp. */
            created_at: string;
            /** @description Who created it. */
            created_by: string;
            /** @description View ID. */
            id: string;
            /** @description Unique name. */
            name: string;
            /** @description The saved query. */
            query: components["schemas"]["ViewQuery"];
        };
        /** @description Response of `GET /views`. */
        ViewList: {
            /** @description Every view, by name. */
            items: components["schemas"]["View"][];
        };
        /** @description The fields of `AgentQuery` that a view stores. */
        ViewQuery: {
            /** @description Console column IDs, at most 32; empty for the default columns. */
            columns?: string[];
            /** @description A condition that is false or unknown. */
            condition?: string | null;
            /** @description Name of the configuration. */
            config?: string | null;
            /** @description State of the configuration. */
            config_state?: string | null;
            /** @description Health. */
            health?: string | null;
            /** @description Free text. */
            q?: string | null;
            /** @description Selector over attributes and labels. */
            selector?: string | null;
            /** @description Sort order. */
            sort?: string | null;
            /** @description State of the connection. */
            state?: string | null;
        };
        /** @description A volume. */
        Volume: {
            /** @description The host that it is on. */
            host: string;
            /** @description Its name in the project. */
            name: string;
            /** @description Whether a service uses it. */
            used: boolean;
        };
        /** @description Response of `GET /volumes`. */
        VolumeList: {
            /** @description By project and name. */
            items: components["schemas"]["HostVolume"][];
            /** @description Whether these volumes have backups, and nobody has exported the key that decrypts them. */
            key_needs_export?: boolean;
        };
        /** @description The records of one signal that come from one source. */
        VolumeSource: {
            /** Format: int64 */
            bytes: number;
            /** @description What tells the sources apart: an attribute such as `service.name`, or `severity`, `span` or `metric`. */
            key: string;
            /** Format: int64 */
            records: number;
            signal: string;
            /** @description Empty for the records without that attribute. */
            value: string;
        };
        /** @enum {string} */
        VolumeState: "in_use" | "unused" | "restoring" | "replaced" | "deleting";
        /** @description A webhook. Its URL may hold a credential, so only the origin is shown. */
        Webhook: {
            /** @description Whether it accepts deliveries. */
            conditions?: components["schemas"]["Condition"][];
            /** @description Creation time (RFC 3339). */
            created_at: string;
            /** @description User who created the webhook. */
            created_by: string;
            /** @description The event types that it receives; empty means all. */
            events: string[];
            last_delivery: components["schemas"]["WebhookDelivery"] | null;
            /** @description Webhook name. */
            name: string;
            /** @description Scheme, host and port of the URL. */
            origin: string;
        };
        /** @description The delivery of one event to one webhook. */
        WebhookDelivery: {
            /** @description The last attempt (RFC 3339). */
            attempted_at: string | null;
            /**
             * Format: int32
             * @description Attempts so far.
             */
            attempts: number;
            /** @description When the event happened (RFC 3339). */
            created_at: string;
            /** @description Why the last attempt failed, with the receiver's reason. */
            error: string | null;
            /** @description The event type. */
            event: string;
            /** @description The `webhook-id` header, the same for every attempt. */
            id: string;
            /** @description The next attempt (RFC 3339). */
            next_attempt_at: string | null;
            /** @description `pending`, `delivered` or `failed`. */
            state: components["schemas"]["DeliveryState"];
            /**
             * Format: int32
             * @description The HTTP status or SMTP reply code of the last attempt.
             */
            status: number | null;
            /** @description Description of the event. */
            text: string;
        };
        /** @description A webhook's latest 100 deliveries. */
        WebhookDeliveryList: {
            /** @description Newest first. */
            items: components["schemas"]["WebhookDelivery"][];
        };
        /** @description A list of webhooks. */
        WebhookList: {
            /** @description The event types that a webhook can subscribe to. */
            event_types: string[];
            /** @description Sorted by name. */
            items: components["schemas"]["Webhook"][];
        };
    };
    responses: never;
    parameters: never;
    requestBodies: never;
    headers: never;
    pathItems: never;
}
export type $defs = Record<string, never>;
export type operations = Record<string, never>;
