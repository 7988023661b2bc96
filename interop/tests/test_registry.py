"""The built-in registry against skopeo, and against the requests of the OCI distribution specification."""

import base64
import gzip
import hashlib
import json
import os
import shutil
import subprocess

from muster import Muster
from world import check, equal

MANIFEST, INDEX = "application/vnd.oci.image.manifest.v1+json", "application/vnd.oci.image.index.v1+json"


def unready():
    return None if shutil.which("skopeo") else "skopeo is not installed"


def digest(content):
    return "sha256:" + hashlib.sha256(content).hexdigest()


def describe(kind, content):
    return {"mediaType": kind, "digest": digest(content), "size": len(content)}


def image(architecture):
    """A manifest and its blobs."""
    tar = os.urandom(300_000)
    config = json.dumps({"architecture": architecture, "os": "linux", "rootfs": {"type": "layers", "diff_ids": [digest(tar)]}}).encode()
    layer = gzip.compress(tar)
    manifest = {
        "schemaVersion": 2, "config": describe("application/vnd.oci.image.config.v1+json", config),
        "layers": [describe("application/vnd.oci.image.layer.v1.tar+gzip", layer)],
    }
    return json.dumps(manifest).encode(), [config, layer]


def token(server, role):
    return server.api("POST", "/api/v1/api-tokens", {"label": role, "role": role})["token"]


def client(server, password, user="anyone"):
    def call(method, path, status, body=None, **headers):
        link = server.link()
        headers = {name.replace("_", "-"): value for name, value in headers.items()}
        if password:
            headers["authorization"] = "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()
        link.request(method, path, body, headers)
        response = link.getresponse()
        response.body = response.read()
        link.close()
        equal(response.status, status, f"{method} {path} ({response.body[:200]})")
        return response

    return call


def stored(server):
    return {f"sha256:{it.name}" for it in (server.data / "blobs/sha256").iterdir()}


def test_registry_skopeo_copies_a_multi_platform_image_in_and_out_and_deletes_it(world):
    server = Muster(world, tls=True)
    source, certificates = world.folder / "source", world.folder / "certificates"
    (source / "blobs/sha256").mkdir(parents=True)
    certificates.mkdir()
    shutil.copy(server.ca, certificates / "ca.crt")
    images = {architecture: image(architecture) for architecture in ("amd64", "arm64")}
    entries = [{**describe(MANIFEST, it[0]), "platform": {"os": "linux", "architecture": name}} for name, it in images.items()]
    index = json.dumps({"schemaVersion": 2, "mediaType": INDEX, "manifests": entries}).encode()
    for content in [index, *(part for manifest, blobs in images.values() for part in (manifest, *blobs))]:
        (source / "blobs" / digest(content).replace(":", "/")).write_bytes(content)
    (source / "oci-layout").write_text('{"imageLayoutVersion": "1.0.0"}')
    (source / "index.json").write_text(json.dumps({"schemaVersion": 2, "manifests": [describe(INDEX, index)]}))
    credentials, remote = f"ci:{token(server, 'operator')}", f"docker://{server.console.netloc}/team/tools/app"

    def skopeo(command, side, *argv):
        options = [f"--{side}creds", credentials, f"--{side}cert-dir", certificates]
        done = subprocess.run(["skopeo", "--insecure-policy", command, *options, *argv], capture_output=True, text=True, timeout=120, check=False)
        check(done.returncode == 0, f"skopeo {command}: {done.stderr}")
        return done.stdout

    skopeo("copy", "dest-", "--all", f"oci:{source}", f"{remote}:1")
    skopeo("copy", "dest-", "--all", "--format", "v2s2", f"oci:{source}", f"{remote}:docker")
    equal(json.loads(skopeo("list-tags", "", remote))["Tags"], ["1", "docker"], "the tags")
    skopeo("delete", "", f"{remote}:docker")
    equal(len(server.api("POST", "/api/v1/images/prune", {"older_than_seconds": 0})["manifests"]), 2, "pruned platform manifests")
    equal([(it["digest"], it["tags"]) for it in server.api("GET", "/api/v1/images")["items"]], [(digest(index), ["1"])], "the images")
    skopeo("copy", "src-", "--all", f"{remote}:1", f"oci:{world.folder}/copy")
    original, copy = ({it.name: it.read_bytes() for it in (folder / "blobs/sha256").iterdir()} for folder in (source, world.folder / "copy"))
    check(copy == original, f"the copy has {sorted(copy)}, the source {sorted(original)}")
    skopeo("delete", "", f"{remote}:1")
    equal(server.api("POST", "/api/v1/images/prune", {})["freed_bytes"], 0, "bytes freed of a recent push")
    server.api("POST", "/api/v1/images/prune", {"older_than_seconds": 0})
    equal(stored(server), set(), "files after the last image is gone")


def test_registry_uploads_in_chunks_serves_ranges_and_refuses_bad_input(world):
    server = Muster(world)
    call, viewer = client(server, token(server, "operator")), client(server, token(server, "viewer"))
    manifest, (config, layer) = image("amd64")
    uploads, typed = "/v2/a/blobs/uploads/", {"content_type": MANIFEST}
    equal(client(server, None)("GET", "/v2/", 401, cookie=f"muster_session={server.token}").getheader("www-authenticate"), 'Basic realm="Muster"', "the challenge")
    client(server, "wrong")("GET", "/v2/", 401)
    client(server, "wrong", "hst_1")("GET", "/v2/", 401)
    viewer("POST", uploads, 403)

    session = call("POST", uploads, 202).getheader("location")
    equal(call("PATCH", session, 202, layer[:1000], content_range="0-999").getheader("range"), "0-999", "the first chunk")
    call("PATCH", session, 416, b"x", content_range="5-5")
    equal(call("GET", session, 204).getheader("range"), "0-999", "the upload after a misplaced chunk")
    call("PATCH", session, 202, layer[1000:2000])
    blob = call("PUT", f"{session}?digest={digest(layer).replace(':', '%3A')}", 201, layer[2000:]).getheader("location")
    check(call("GET", blob, 200, accept_encoding="gzip").body == layer, "the layer differs")
    equal(call("GET", blob, 206, range="bytes=10-19").body, layer[10:20], "a range")
    equal(call("HEAD", blob, 200).getheader("content-length"), str(len(layer)), "the size")
    call("POST", f"/v2/b/blobs/uploads/?mount={digest(layer)}&from=a", 201)
    session = call("POST", f"{uploads}?mount={digest(config)}&from=b", 202).getheader("location")
    call("DELETE", session, 204)
    call("PATCH", session, 404, b"x")

    def code(*argv, **headers):
        return json.loads(call(*argv, **headers).body)["errors"][0]["code"]

    equal(code("POST", f"{uploads}?digest={digest(config)}", 400, b"other"), "DIGEST_INVALID", "a wrong digest")
    equal(code("PUT", "/v2/a/manifests/1", 400, manifest, **typed), "MANIFEST_BLOB_UNKNOWN", "a missing blob")
    equal((stored(server), os.listdir(server.data / "blobs/uploads")), ({digest(layer)}, []), "files after refused uploads")
    call("POST", f"{uploads}?digest={digest(config)}", 201, config)
    for path, body, kind, wanted in (
        ("a/manifests/1", b"{", MANIFEST, "MANIFEST_INVALID"),
        ("a/manifests/1", manifest, "text/html", "MANIFEST_INVALID"),
        ("a/manifests/-1", manifest, MANIFEST, "MANIFEST_INVALID"),
        ("a/manifests/1", manifest.replace(b'"size": ', b'"size": 1'), MANIFEST, "MANIFEST_BLOB_UNKNOWN"),
        (f"a/manifests/{digest(layer)}", manifest, MANIFEST, "DIGEST_INVALID"),
        ("A/manifests/1", manifest, MANIFEST, "NAME_INVALID"),
        ("a/../b/manifests/1", manifest, MANIFEST, "NAME_INVALID"),
    ):
        equal(code("PUT", f"/v2/{path}", 400, body, content_type=kind), wanted, path)

    for tag in ("b", "a", "c"):
        call("PUT", f"/v2/a/manifests/{tag}", 201, manifest, **typed)
    response = call("GET", "/v2/a/manifests/b", 200)
    equal((response.body, response.getheader("content-type"), response.getheader("docker-content-digest")), (manifest, MANIFEST, digest(manifest)), "the manifest")
    equal(call("HEAD", "/v2/a/manifests/b", 200).getheader("content-length"), str(len(manifest)), "its size")
    page = viewer("GET", "/v2/a/tags/list?n=2", 200)
    rest = viewer("GET", page.getheader("link").split(">")[0][1:], 200)
    equal([json.loads(it.body)["tags"] for it in (page, rest)], [["a", "b"], ["c"]], "the pages of tags")
    equal(json.loads(viewer("GET", "/v2/_catalog", 200).body), {"repositories": ["a"]}, "the catalog")
    viewer("GET", "/v2/a/manifests/b", 403)
    viewer("GET", blob, 403)
    viewer("DELETE", "/v2/a/manifests/b", 403)
    call("DELETE", "/v2/a/manifests/b", 202)
    equal(code("GET", "/v2/a/manifests/b", 404), "MANIFEST_UNKNOWN", "a deleted tag")
    call("GET", "/v2/a/manifests/a", 200)
    equal([it["object"] for it in server.api("GET", "/api/v1/audit?action=image.delete")["items"]], ["image/a:b"], "the audit log")
