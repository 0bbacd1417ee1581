"""A swarm-mode orchestrator that drains each task before it stops. Start at ARCHITECTURE.md."""

__version__ = "0.3.0"
