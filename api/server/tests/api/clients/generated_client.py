"""Generates clients from the server's OpenAPI v3 documents, and uses them for a built-in and a custom kind."""

import json
import ssl
import subprocess
import sys
from importlib import import_module
from pathlib import Path

import httpx
from kubernetes import client, config

# The `kubernetes` package only reads the kubeconfig.
settings = client.Configuration()
config.load_kube_config(client_configuration=settings)
tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
tls.load_verify_locations(settings.ssl_ca_cert)
tls.load_cert_chain(settings.cert_file, settings.key_file)
http = httpx.Client(base_url=settings.host, verify=tls, timeout=None)
sys.path.insert(0, str(Path.cwd()))


def adapt(node):
    """The generator supports neither objects as defaults nor the media type `*/*`. Kubernetes' own documents have both."""
    return {"application/json" if key == "*/*" else key: value for key, value in node.items() if (key, value) != ("default", {})}


def generate(package, group_version):
    url = http.get("/openapi/v3").json()["paths"][f"apis/{group_version}"]["serverRelativeURL"]
    Path("document.json").write_text(json.dumps(http.get(url).json(object_hook=adapt)))
    Path("generator.json").write_text('{"post_hooks": []}')
    flags = f"generate --path document.json --config generator.json --meta none --output-path {package}"
    subprocess.run([sys.executable, "-m", "openapi_python_client", *flags.split()], check=True)
    return import_module(package).Client(settings.host).set_httpx_client(http), import_module(f"{package}.models")


def create_read_list_delete(package, group_version, kind, model_name, spec):
    """Returns the object as it was read. The names of modules and classes come from the document, and are those of Kubernetes."""
    connection, models = generate(package, group_version)
    model = getattr(models, model_name)

    def call(verb, **arguments):
        (file,) = Path(package).glob(f"api/*/{verb}_{package}_namespaced_{kind.lower()}.py")
        operation = import_module(".".join(file.with_suffix("").parts))
        return operation.sync(client=connection, namespace="default", **arguments)

    body = model.from_dict({"apiVersion": group_version, "kind": kind, "metadata": {"name": "a"}, "spec": spec})
    created = call("create", body=body, field_manager="generated")
    assert created.metadata.managed_fields[0].manager == "generated", created
    read = call("read", name="a")
    assert read == created, read
    assert [item.spec for item in call("list", field_selector="metadata.name=a").items] == [read.spec]
    assert call("delete", name="a").status == "Success"
    assert call("list").items == []
    return read


lease = create_read_list_delete(
    "coordination_v1", "coordination.k8s.io/v1", "Lease", "IoK8SApiCoordinationV1Lease", {"renewTime": "2030-01-02T03:04:05.000006Z"}
)
assert lease.spec.renew_time.microsecond == 6, lease
site = create_read_list_delete("example_com_v1", "example.com/v1", "Website", "ComExampleV1Website", {"html": "hello"})
assert (site.spec.html, site.spec.replicas) == ("hello", 1), site
