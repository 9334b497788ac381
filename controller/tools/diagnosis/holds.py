"""Rules about what holds the replica count on purpose: a pause or a guard. The status is their evidence."""

from collections.abc import Iterator

from controller.api.spec import Autoscaler
from controller.api.status import Status
from controller.tools.diagnosis.codes import Code
from controller.tools.diagnosis.finding import Finding
from controller.tools.guards import describe_closed_guard
from controller.tools.shell import kubectl, mention
from controller.tools.status import describe_active_pause, list_failed_metrics


def check_pause(hpa: Autoscaler, status: Status) -> Iterator[Finding]:
    """Report a pause without an end, because it is easily forgotten."""
    pause = hpa.spec.extensions.pause
    if pause is not None and pause.until is None and (text := describe_active_pause(hpa, status)):
        yield Finding(Code.PAUSED, text, suggest_resume(hpa), "advice")


def suggest_resume(hpa: Autoscaler) -> str:
    """Return the remedy for a pause."""
    return f"to end the pause, run {mention(kubectl('hpa', 'resume', hpa.key))}"


def check_guards(hpa: Autoscaler, status: Status) -> Iterator[Finding]:
    """Report a guard that blocks scale-downs while all other metrics have a value."""
    if text := describe_closed_guard(hpa.metrics, list_failed_metrics(hpa, status)):
        yield Finding(Code.DATA_INCOMPLETE, text, "check the metric's scrape targets in Prometheus", "advice")
