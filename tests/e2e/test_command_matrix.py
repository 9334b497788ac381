"""A sample of the command matrix. `long/test_command_matrix.py` has all of it."""

from pathlib import Path

from tests.e2e.command_matrix import check_matrix


async def test_viewer_sees_what_hpa_controller_did(tmp_path: Path) -> None:
    await check_matrix(tmp_path, is_builtin=False, users=["view"])
