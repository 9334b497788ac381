"""A recording with markup wherever a cluster can supply text."""

from pathlib import Path

from msgspec.structs import replace

from controller.api.observed import ReadFailure
from tests.support.builders import cpu, external_metric, hpa, label_selector, observation, pods, scale, series, usage
from tests.support.recordings.v2 import header, ticks

MARKUP = '"></script><a href="/injected">x</a><img src=/injected>'


def write_markup_recording(path: Path) -> Path:
    """Write a rescale and a failure of `default/web`."""
    metric = external_metric(average_milli=1000, selector=label_selector({"queue": "orders"}))
    labeled = external_metric(average_milli=1000, selector=label_selector({"queue": MARKUP}))
    autoscaler = hpa(cpu(50), replace(metric, metric=replace(metric.metric, name=MARKUP)), labeled)
    listed = (*pods(2), replace(pods(1)[0], name=MARKUP, labels={"pod-template-hash": MARKUP}))
    readings = (series(4000), ReadFailure(MARKUP))
    observed = [observation(scale(2), usage(500, 500), reading, reading, pods=listed) for reading in readings]
    path.write_bytes(b"".join((header(autoscaler), *ticks(autoscaler, observed))))
    return path
