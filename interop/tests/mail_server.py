"""A real SMTP server, Debian's aiosmtpd, that requires TLS and a login. As a program, it prints each mail as a JSON line."""

import asyncio
import email
import email.policy
import importlib
import json
import pathlib
import ssl
import subprocess
import sys
from collections.abc import Callable
from typing import Any

from world import World

PYTHON = "/usr/bin/python3"
USER, PASSWORD = "muster", "mail pass/word"


def unready() -> str | None:
    return None if pathlib.Path("/usr/lib/python3/dist-packages/aiosmtpd").exists() else "python3-aiosmtpd is not installed"


class MailServer:
    """`mode` is `starttls`, `tls` or `plain`. `wrap` turns a command into one that runs where the server belongs."""

    def __init__(self, world: World, mode: str, address: str = "127.0.0.1", wrap: Callable[..., list[Any]] = lambda *argv: list(argv)) -> None:
        self.ca, key = world.folder / f"smtp-{mode}.crt", world.folder / f"smtp-{mode}.key"
        request = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=smtp"]
        extensions = ["-addext", f"subjectAltName=IP:{address}", "-addext", "basicConstraints=CA:FALSE"]
        subprocess.run([*request, *extensions, "-out", str(self.ca), "-keyout", str(key)], check=True, capture_output=True)
        self.child = world.start(f"smtp-{mode}", wrap(PYTHON, "-B", __file__, mode, address, str(self.ca), str(key)))
        self.address = f"{address}:{self.child.event('listening')['port']}"

    def mails(self) -> list[dict[str, Any]]:
        return list(self.child.of("mail"))

    def refuse(self, replies: dict[str, str]) -> None:
        """From now on, answers RCPT for each of these addresses with its reply."""
        draft = self.ca.with_suffix(".draft")
        draft.write_text(json.dumps(replies))
        draft.replace(self.ca.with_suffix(".json"))


class Printer:
    def __init__(self, refusals: pathlib.Path) -> None:
        self.refusals = refusals

    async def handle_RCPT(self, _server: Any, _session: Any, envelope: Any, address: str, _options: Any) -> str:  # noqa: N802
        refusals: dict[str, str] = json.loads(self.refusals.read_text()) if self.refusals.exists() else {}
        if address not in refusals:
            envelope.rcpt_tos.append(address)
        return refusals.get(address, "250 OK")

    async def handle_DATA(self, _server: Any, _session: Any, envelope: Any) -> str:  # noqa: N802
        mail = email.message_from_bytes(envelope.content, policy=email.policy.default)
        headers = {name.lower(): str(value) for name, value in mail.items()}
        print(json.dumps({"event": "mail", "to": envelope.rcpt_tos, "headers": headers, "text": mail.get_content()}), flush=True)
        return "250 OK"


async def serve(mode: str, address: str, certificate: str, key: str) -> None:
    smtp = importlib.import_module("aiosmtpd.smtp")
    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    tls.load_cert_chain(certificate, key)

    def authenticate(*args: Any) -> Any:
        return smtp.AuthResult(success=tuple(args[-1]) == (USER.encode(), PASSWORD.encode()), handled=False)

    login = {"authenticator": authenticate, "auth_required": True}
    options: dict[str, dict[str, Any]] = {
        "starttls": {"tls_context": tls, "require_starttls": True, **login},
        # aiosmtpd recognizes only STARTTLS as TLS.
        "tls": {"auth_require_tls": False, **login},
        "plain": {},
    }
    server = await asyncio.get_running_loop().create_server(
        lambda: smtp.SMTP(Printer(pathlib.Path(certificate).with_suffix(".json")), hostname="smtp", **options[mode]), address, 0, ssl=tls if mode == "tls" else None,
    )
    print(json.dumps({"event": "listening", "port": server.sockets[0].getsockname()[1]}), flush=True)
    await server.serve_forever()


if __name__ == "__main__":
    asyncio.run(serve(*sys.argv[1:]))
