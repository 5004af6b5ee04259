"""An operator on kopf with both kinds of admission webhook, for the Websites of ../operator. kopf registers the webhooks itself."""

from typing import Any

import kopf

REPLICAS_LIMIT = 5


@kopf.on.startup()
def configure(settings: kopf.OperatorSettings, **_: Any) -> None:
    settings.admission.server = kopf.WebhookServer(addr="127.0.0.1", certfile="tls.crt", pkeyfile="tls.key", cafile="tls.crt")
    settings.admission.managed = "websites.example.com"


@kopf.on.mutate("websites", operations=["CREATE"])
def note_author(patch: kopf.Patch, userinfo: dict[str, Any], **_: Any) -> None:
    patch.metadata.annotations["example.com/author"] = userinfo["username"]


@kopf.on.validate("websites", operations=["CREATE", "UPDATE"])
def check_replicas(spec: kopf.Spec, warnings: list[str], **_: Any) -> None:
    if spec["replicas"] > REPLICAS_LIMIT:
        raise kopf.AdmissionError(f"at most {REPLICAS_LIMIT} replicas", code=403)
    if spec["replicas"] == 1:
        warnings.append("one replica does not survive the loss of a zone")


@kopf.on.create("websites")
def welcome(name: str, patch: kopf.Patch, **_: Any) -> None:
    patch.metadata.labels["example.com/welcomed"] = name
