"""The examples at the end of each command's help. A test parses every example."""

from typing import Final

EXAMPLES: Final[dict[str, dict[str, str]]] = {
    "run": {
        "Compare with the built-in controller, without writing": "--shadow --log-format text",
        "Manage the HPAs in two namespaces": "--namespaces shop,bank",
    },
    "lab": {
        "Watch the built-in example": "",
        "Try your own manifests at ten times the speed": "-f manifests/ --speed 10",
    },
    "lint": {
        "Check a manifest": "web.yaml",
        "Check the output of `helm template` or `kustomize build`": "-f -",
        "Fail on warnings too, except for one rule": "-R manifests/ --strict --ignore foreign-pods",
    },
    "pause": {"Stop all scaling": "web", "Block scale-downs for two hours": "web --direction down --for 2h"},
    "resume": {"End a pause": "web -n shop"},
    "record": {"Record ten minutes of syncs": "hpa/web -n shop --for 10m --output-file web.jsonl.gz"},
    "replay": {
        "Show the recorded decisions": "web.jsonl.gz",
        "Compare them with a higher tolerance": "web.jsonl.gz --set tolerance=0.2 --report web.html",
    },
    "simulate": {
        "Triple the load after five minutes": "-f web.yaml --load 4@0s,4@5m,12@5m",
        "Compare two configurations": "-f web.yaml --variant maxReplicas=10 --report web.html",
        "Try another target on last week's load": "hpa/web --prometheus-url http://localhost:9090 --variant target=50",
    },
    "tune": {
        "Serve more load at the same cost": "hpa/web --prometheus-url http://localhost:9090 --since 14d",
        "Save pods, using a CSV file": "-f web.yaml --load @cpu.csv --objective cost --report web.html",
    },
    "dashboard": {"Open the dashboard for the current cluster": "", "Browse a recording": "web.jsonl.gz"},
    "explain": {
        "Explain the replica count of an HPA": "hpa/web -n shop",
        "Follow its decisions": "shop/web --watch",
    },
    "top": {
        "List the most loaded HPAs first": "-A --sort-by ratio",
        "Show all columns for one HPA": "hpa/web -n shop -o wide",
    },
    "doctor": {"Check one namespace": "-n shop", "Check the cluster from a script": "-A -o json"},
    "rules": {
        "List the metrics that the rules provide": "--prometheus-rules values.yaml --prometheus-url http://localhost:9090",
        "Show the rule, query and result for each metric of an HPA": (
            "hpa/web -n shop --prometheus-rules values.yaml --prometheus-url http://localhost:9090"
        ),
    },
    "shadow": {
        "Show how often the controllers agree": "",
        "Show the recent differences for one HPA": "hpa/web -n shop --last 20",
    },
    "modes": {"Show all configured modes": "", "Show the effective mode of one namespace": "shop -o json"},
    "promote": {"Start scaling in one namespace": "shop", "Preview the end of a migration": "--all --dry-run"},
    "demote": {"Return one namespace to shadow mode": "shop"},
    "freeze": {"Stop scaling in one namespace": "shop", "Stop scaling in every namespace": "--all"},
    "unfreeze": {"Restore the mode of one namespace": "shop", "End the freeze of every namespace": "--all"},
    "completion": {
        "Print the script; load it in ~/.bashrc with `source <(hpa-controller completion bash)`": "bash",
        "Print the script for ~/.config/fish/completions/hpa-controller.fish": "fish",
    },
    "version": {"Print the version for a script": "-o json"},
}
"""For each command, maps a description to the arguments."""


def format_examples(program: str, command: str) -> str:
    """Format a command's examples like kubectl."""
    examples = EXAMPLES.get(command, {}).items()
    return "Examples:\n" + "\n\n".join(f"  # {text}\n  {program} {command} {args}".rstrip() for text, args in examples)
