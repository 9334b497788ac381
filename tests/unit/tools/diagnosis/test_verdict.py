"""An HPA passes only if its pods are ready."""

import json

import pytest

from controller.tools.diagnosis.codes import Code
from controller.tools.diagnosis.finding import Finding
from controller.tools.diagnosis.snapshot import Review, Snapshot, Workload, decode_selected_pod, get_target_key
from controller.tools.diagnosis.verdict import judge
from tests.fuzz import corpus
from tests.support.builders import scale
from tests.support.introspection import make_hpa


@pytest.mark.parametrize(("ready", "reason"), [("True", None), ("False", "pods are still starting")])
def test_hpa_with_starting_pods_is_not_checked(ready: str, reason: str | None) -> None:
    pod = corpus.pod()
    pod["status"]["conditions"][0]["status"] = ready
    _, selected = decode_selected_pod(json.dumps(pod).encode())
    workload = Workload(exists=True, scale=scale(1), pods=(selected,), has_listed_pods=True)
    hpa = make_hpa()

    verdict = judge(Snapshot([hpa], workloads={get_target_key(hpa): workload}), hpa, ())
    assert verdict.unchecked.get("pods") == reason


def test_skipped_review_is_reported_beside_a_problem() -> None:
    hpa = make_hpa()
    snapshot = Snapshot([hpa], reviews={hpa.key: Review(skipped="its trigger asks another server")})
    verdict = judge(snapshot, hpa, [Finding(Code.METRIC_FAILING, "no value", "")])
    assert (verdict.has_passed, verdict.unchecked) == (False, {"value": "its trigger asks another server"})
