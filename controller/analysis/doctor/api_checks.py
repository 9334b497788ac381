"""Whether the APIs that HPAs read their metrics from are there and work."""

from collections.abc import Iterator, Sequence

from controller.analysis.doctor.facts import CheckedHPA, Facts
from controller.analysis.doctor.findings import Finding, counted
from controller.api.metrics_apis import METRICS_APIS


def metrics_apis(facts: Facts) -> Iterator[Finding]:
    """Report each metrics API that HPAs need but that is missing or unavailable."""
    if facts.served is None:
        return
    for api in METRICS_APIS:
        if facts.from_apis is not None and api.family not in facts.from_apis:
            continue
        asking = tuple(
            one.key for one in facts.patients if api.is_used_by(one.spec.metrics) and not api.is_reported_in(one.status)
        )
        if not asking:
            continue
        broken = {version: facts.unavailable[version] for version in api.versions if version in facts.unavailable}
        working = [version for version in api.versions if version in facts.served and version not in broken]
        if working:
            continue
        if broken:
            version, reason = next(iter(broken.items()))
            text = f"{version} is unavailable ({reason}); required by {counted(asking)}"
            mend = "check the Service and pods behind the APIService"
            yield Finding("problem", "api-unavailable", api.group, text, mend, asking)
        else:
            text = f"this API is not installed; required by {counted(asking)}"
            yield Finding("problem", "api-missing", api.group, text, api.provider, asking)


def needed(patients: Sequence[CheckedHPA]) -> tuple[str, ...]:
    """Return the group/versions of the metrics APIs that these HPAs use."""
    return tuple(
        version
        for api in METRICS_APIS
        if any(api.is_used_by(one.spec.metrics) for one in patients)
        for version in api.versions
    )
