"""Find out why a selector matches no series, and which selectors would."""

import difflib
import re
from typing import Final

from controller.metrics.prometheus.promql.literals import quote_string
from controller.metrics.prometheus.promql.patterns import is_allowed_pattern
from controller.metrics.prometheus.promql.selectors import NAME, Matcher, format_matchers
from controller.tools.query_shape import MetricSelector
from controller.tools.resolver.model import CHOICES_MAX, UnresolvedError, choose_metric, escape, list_values
from controller.tools.resolver.resolver import Resolver

_SIMILAR_MAX: Final = 3
_LABELS_TRIED: Final = 30
_NOT_LOAD_SUFFIXES: Final = ("_sum", "_bucket", "_created", "_max")


async def explain_absence(resolver: Resolver, selector: MetricSelector) -> UnresolvedError:
    """Return the reason that a selector has no recent series. Every choice keeps the meaning of the other matchers."""
    kept = MetricSelector(selector.name)
    if not await resolver.exists(kept):
        return await _explain_name(resolver, selector)
    for matcher in selector.matchers:
        if not await resolver.exists(kept.add(matcher)):
            return await _explain_matcher(resolver, selector, kept, matcher)
        kept = kept.add(matcher)
    return UnresolvedError(f"Prometheus has no sample of {selector} in the last hour")


async def _explain_name(resolver: Resolver, selector: MetricSelector) -> UnresolvedError:
    problem = f"Prometheus has no series named {selector.name} in the last hour"
    names = await _find_similar_names(resolver, selector.name)
    if f"{selector.name}_count" in names:  # The base name of a histogram or a summary.
        names = [f"{selector.name}_count"]
    similar = [MetricSelector(name, selector.matchers) for name in names[:_SIMILAR_MAX]]
    if similar:
        problem += f", but it has {', '.join(item.name for item in similar)}"
    return UnresolvedError(problem, map(choose_metric, similar))


async def _explain_matcher(
    resolver: Resolver, selector: MetricSelector, kept: MetricSelector, matcher: Matcher
) -> UnresolvedError:
    """Explain the first matcher that leaves no series. `kept` has the matchers before it."""

    def substitute(other: Matcher) -> MetricSelector:
        return MetricSelector(selector.name, tuple(other if item == matcher else item for item in selector.matchers))

    written = format_matchers([matcher])
    values = list(filter(None, list_values(await resolver.count_by(kept, matcher.label), matcher.label)))
    if values:
        values.sort(key=lambda value: -difflib.SequenceMatcher(None, value[:100], matcher.value[:100]).ratio())
        shown = ", ".join(map(quote_string, values[:_SIMILAR_MAX]))
        more = f" and {len(values) - _SIMILAR_MAX} more" if len(values) > _SIMILAR_MAX else ""
        problem = f"no series of {selector.name} has {written}; the label {matcher.label} holds {shown}{more}"
        choices = (substitute(Matcher(matcher.label, "=", value)) for value in values[:CHOICES_MAX])
        return UnresolvedError(problem, map(choose_metric, choices))

    # Dropping the matcher would change the meaning, for example from one queue to the whole broker.
    problem = f"{selector.name} has no label {matcher.label}"
    for label in (await resolver.list_labels(kept))[:_LABELS_TRIED]:
        moved = matcher._replace(label=label)
        if matcher.operator.startswith("=") and await resolver.exists(kept.add(moved)):
            problem += f", but it has {format_matchers([moved])}"
            return UnresolvedError(problem, [choose_metric(substitute(moved))])
    names = await _find_similar_names(resolver, selector.name, *selector.matchers)
    others = [MetricSelector(name, selector.matchers) for name in names[:_SIMILAR_MAX]]
    if others:
        problem += f", but {others[0].name} has {written}"
    return UnresolvedError(problem, map(choose_metric, others))


async def _find_similar_names(resolver: Resolver, name: str, *matchers: Matcher) -> list[str]:
    """Return the names of other series that match, the most similar first."""
    words = [word for word in re.findall("[a-zA-Z0-9]+", name) if word not in ("total", "count")]
    pattern = f".*({'|'.join(map(escape, words))}).*"
    if not words or not is_allowed_pattern(pattern):
        return []
    names = await resolver.list_names(Matcher(NAME, "=~", pattern), *matchers, label=NAME)
    candidates = {item for item in names if item != name and not item.endswith(_NOT_LOAD_SUFFIXES)}
    return difflib.get_close_matches(name, candidates, n=CHOICES_MAX, cutoff=0.7)
