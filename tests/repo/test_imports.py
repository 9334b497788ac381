"""The import contracts order the packages. This test also covers the modules within each package."""

from graphlib import TopologicalSorter

import grimp


def test_modules_have_no_import_cycles() -> None:
    """The graph includes the imports in functions and those under `TYPE_CHECKING`."""
    graph = grimp.build_graph("controller", "lab", cache_dir=None)
    imports = {module: graph.find_modules_directly_imported_by(module) for module in graph.modules}
    assert "controller.api.limits" in imports["controller.api.selectors"]
    TopologicalSorter(imports).prepare()  # Raises CycleError, which names the modules of the cycle.
