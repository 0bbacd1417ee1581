"""A proxy's configuration is its main file and what that includes, and nothing else in the image."""

from __future__ import annotations

from pathlib import Path

from pytest_swarm.measure.observers.proxy_files import read_config


def test_includes_are_followed_once(tmp_path: Path) -> None:
    (tmp_path / "sites").mkdir()
    (tmp_path / "main.conf").write_text("http { include sites/*.conf; }\n# include unused.conf;")
    (tmp_path / "sites/shop.conf").write_text("include upstream.conf; include main.conf;")
    (tmp_path / "upstream.conf").write_text("server web;")
    (tmp_path / "unused.conf").write_text("server tasks.web;")

    text = read_config(["-c", "x" * 5000, "main.conf"], str(tmp_path))

    assert text.count("server web;") == 1
    assert "tasks.web" not in text
