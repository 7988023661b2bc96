"""The message types of the host protocol's published wire format, with a strict reader and a configurable writer.

The tables come from the format's description, not from Muster's translation, so that the two can disagree.
"""

import dataclasses
import re
from typing import Any

Json = dict[str, Any]

# A field is `name` or `name:type`, and `name?` may be absent. The default type is a string. `[T]` is a list, `{T}` a map,
# and `a|b` an enumeration. `any` stands where the format does not state a type.
TYPES = {
    "Envelope": "t id? ref? d?:any",
    "JoinRequest": "token hostname facts:Facts machineId wgPublicKey replaceHostId?",
    "JoinResponse": "hostId hostToken roles:[str] mesh:Self registryAddress epoch",
    "Facts": """version arch os kernel cpus:int memBytes:int docker publicIp egressIp dataDir disks:[Disk] wireguard:bool
        rebootRequired:bool""",
    "Disk": "mount used:int total:int",
    "Status": """replicaId deploymentId containerId state:pulling|starting|healthy|unhealthy|running|exited|crashed|stopped|removed
        exitCode?:int oomKilled:bool restarts:int diagnosis? listeningPorts?:[int] loopbackOnly?:[int] labels?:{str} image?
        startedAt?:int at:int""",
    "Record": "id ts:int svc dep rep stream:stdout|stderr|http|system level msg attrs?:any",
    "HostUsage": "cpuUsed:float cpus:int memUsed:int memTotal:int disks:[Disk] load1:float meshHandshakes?:{int}",
    "ContainerUsage": "replicaId cpu:float memBytes:int memLimit:int rxBytes:int txBytes:int txExternalBytes:int diskBytes:int",
    "HttpUsage": "serviceId req2xx:int req3xx:int req4xx:int req5xx:int p50Ms:float p90Ms:float p95Ms:float p99Ms:float",
    "CertState": "status:issuing|active|error error?",
    "Git": "url token? commit branch",
    "Query": "serviceIds:[str] deploymentId? streams?:[str] since:int until:int filter? limit:int around?",
    "Host": """roles:[str] registryPull:Registry registryPush?:Registry imageRetention:int logRetentionDays:int
        logMaxBytesPerService:int logMaxPctFs:int diskPruneAtPct:int drain:bool maintenance:bool tools:[any] images:{str} podCidr
        meshCidr buildTimeoutMin:int""",
    "Registry": "address username password insecure:bool",
    "Network": "environmentId name subnet gateway egress:allowed|blocked peerSubnets:[str] egressAllow?:[str] allowMetadata?:[str] mtu?:int",
    "Replica": """id deploymentId serviceId environmentId projectId serviceName image entrypoint?:[str] cmd?:[str] env:{str} port:int
        ip network aliases:[str] health:Health restart:Restart cpuLimit?:float memLimitMb?:int memoryReservation?:int
        memorySwap?:int cgroupParent shmSizeMb?:int user? processes:int clusterWrap:bool mounts?:[Mount] files?:[File]
        stopGraceSec:int labels:{str} probe?:[str] desired:running|stopped""",
    "Restart": "policy:on_failure|always|never maxRetries:int",
    "Health": "path? host? intervalSec:int timeoutSec:int deadlineSec:int graceSec:int exec?:[str]",
    "Mount": "kind:volume|tool|asset|tmpfs source target readOnly:bool",
    "File": "path content:base64 mode:int",
    "Volume": "name serviceId trash?:bool",
    "Ingress": """acmeEmail? acmeCa? acmePrimary:bool acmePrimaryAddr? certificates?:[Certificate] routes:[Route]
        upstreams:[Upstream] console?:any streamCloseDelaySec:int trustedProxies?:[str] private?:bool""",
    "Route": "domain upstreamName port:int tls:acme|internal|off|pending serviceId panic:bool",
    "Upstream": "name ips:[str]",
    "Certificate": "domain certPem keyPem notAfter:int",
    "TcpProxy": "hostPort:int upstreams:[str]",
    "Mesh": "enabled:bool self:Self peers:[Peer] mtu:int",
    "Peer": "hostId publicKey endpoint allowedIps:[str]",
    "Self": "index:int address listenPort:int hostSubnet",
    "Dns": "environmentId name aliases?:[str] ips:[str] draining?:[str]",
}
TO_SERVER = {
    "hello": "hostId machineId wgPublicKey facts:Facts epoch applied:int cached:bool replicas:[Status]",
    "state_applied": "generation:int epoch errors?:[str] unknown?:[Status]",
    "replica_status": TYPES["Status"],
    "metrics": "at:int host:HostUsage containers:[ContainerUsage] http?:[HttpUsage] db?:[any]",
    "event": "replicaId? kind:die|oom|restart|health_status|disk.high|disk.critical|mesh.unreachable|upgrade.failed text at:int",
    "build_log": "buildId lines:[str]",
    "job_log": "jobId lines:[str]",
    "build_result": """buildId ok:bool image? digest? provider? startCommand? isNode:bool diagnosis? configFile? notices?:[str]
        durationMs:int""",
    "job_result": "jobId exitCode:int timedOut:bool error? output? durationMs:int",
    "logs_result": "lines:[Record] truncated:bool",
    "log_lines": "subId lines:[Record] dropped?:int",
    "host_logs_tail": "lines:[Record]",
    "exec_exit": "streamId:int code:int",
    "cert_issued": TYPES["Certificate"],
    "cert_status": "domains:{CertState}",
    "ack": "ok:bool error?",
}
TO_AGENT = {
    "hello_ack": "hostId serverVersion protocolVersion:int epoch upgradeTo?",
    "desired_state": """generation:int epoch adopt:bool host:Host networks:[Network] replicas:[Replica] ingress?:Ingress
        tcpProxies?:[TcpProxy] mesh:Mesh dns:[Dns] volumes:[Volume]""",
    "token_rotate": "token",
    "build": """buildId serviceId git?:Git tarballUrl? sourceImage? sourceImageAuth?:any rootDir configPath?
        builder:auto|railpack|dockerfile|nixpacks railpackVersion? dockerfilePath? buildCommand? startCommand? env:{str}
        envFile:bool image cacheRef platform noCache:bool timeoutSec:int""",
    "job": """jobId kind:pre_deploy|cron|backup|restore|restore_test|retention|exec|maintenance image cmd:[str] env:{str} network?
        ip? mounts?:[Mount] files?:[File] volumes?:[any] user? timeoutSec:int memLimitMb?:int replicaId? stdin? labels:{str}""",
    "logs_query": TYPES["Query"],
    "logs_subscribe": "subId query:Query",
    "exec_open": "streamId:int replicaId cmd:[str] tty:bool cols:int rows:int session?",
    "exec_resize": "streamId:int cols:int rows:int",
    "tcp_open": "streamId:int target",
    "exec_close": "streamId:int error?",
    "tcp_close": "streamId:int error?",
    "upgrade": "version url sha256",
    "maintenance": "on:bool order:[str]",
    # The format gives these three no payload, so each gets the ID of what it ends.
    "build_cancel": "buildId",
    "job_cancel": "jobId",
    "logs_unsubscribe": "subId",
}
# Only a server sends these by the format's tables, but an agent has no other way to report a failed stream.
STREAM_ENDS = {kind: TO_AGENT[kind] for kind in ("exec_close", "tcp_close")}
PRIMITIVES: dict[str, tuple[type, ...]] = {"str": (str,), "int": (int,), "float": (int, float), "bool": (bool,)}


@dataclasses.dataclass(frozen=True)
class Style:
    """A peer's choices where the format leaves them open."""

    empties: str = "null"  # an empty list or map is `null`, `empty` or, like every other zero value, `omitted`
    units_per_second: int = 1000  # of timestamps
    deflate: bool = True
    fragment_bytes: int = 1 << 24
    results_have_ref: bool = True  # besides the ID of their build or job
    statuses_first: bool = True  # before `state_applied`


def fields(spec: str) -> dict[str, tuple[str, bool]]:
    """Each field's type, and whether it may be absent."""
    parsed = re.findall(r"(\w+)(\??)(?::(\S+))?", TYPES.get(spec, spec))
    return {name: (kind or "str", bool(optional)) for name, optional, kind in parsed}


def faults(value: object, spec: str, path: str) -> list[str]:
    """Everything in an object that its type does not allow."""
    if not isinstance(value, dict):
        return [f"{path} is not an object: {value!r}"]
    known = fields(spec)
    found = [f"{path}.{name} is unknown" for name in value.keys() - known.keys()]
    for name, (kind, optional) in known.items():
        if name in value:
            found += _value_faults(value[name], kind, f"{path}.{name}")
        elif not optional:
            found.append(f"{path}.{name} is missing")
    return found


def _value_faults(value: Any, kind: str, path: str) -> list[str]:
    if kind in TYPES:
        return faults(value, kind, path)
    if kind == "any" or (kind[0] in "[{" and value is None):
        return []
    if kind[0] in "[{" and isinstance(value, list if kind[0] == "[" else dict):
        items = value.items() if isinstance(value, dict) else enumerate(value)
        return [fault for key, item in items for fault in _value_faults(item, kind[1:-1], f"{path}[{key}]")]
    if kind == "base64":
        is_base64 = isinstance(value, str) and len(value) % 4 == 0 and re.fullmatch(r"[A-Za-z0-9+/]*={0,2}", value)
        return [] if is_base64 else [f"{path} is not base64: {value!r}"]
    valid = value in kind.split("|") if "|" in kind else type(value) in PRIMITIVES.get(kind, ())
    return [] if valid else [f"{path} is not {kind}: {value!r}"]


def complete(value: Json, spec: str, style: Style) -> Json:
    """Adds the zero value of every field that may not be absent, as a Go program would."""
    known = fields(spec)
    names = [*value, *(name for name, (_, optional) in known.items() if not optional and name not in value)]
    full = {name: _complete_value(value.get(name), known[name][0], style) for name in names}
    return {name: item for name, item in full.items() if item or style.empties != "omitted"}


def _complete_value(value: Any, kind: str, style: Style) -> object:
    if kind in TYPES:
        return complete(value or {}, kind, style)
    if kind[0] in "[{" and not value and style.empties == "null":
        return None
    if kind[0] == "[":
        return [_complete_value(item, kind[1:-1], style) for item in value or []]
    if kind[0] == "{":
        return {key: _complete_value(item, kind[1:-1], style) for key, item in (value or {}).items()}
    return PRIMITIVES.get(kind, (str,))[0]() if value is None else value
