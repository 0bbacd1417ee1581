"""Real runs of known faults, replayed without Docker. "web" stands for the measured service.

The true causes are model-labelled. The files are also the stored examples of format 1, so do not record them again.
"""

from pathlib import Path

import pytest

from pytest_swarm.measure.recording_file import read_recording

RECORDINGS = Path(__file__).with_name("recordings")
TRUTHS = {
    "bookshop-04-proxy-drops-path": {"web: new-version-failed"},
    "helpdesk-05-new-status-value": {"web: incompatible-versions"},
    "helpdesk-09-session-store": {"web: incompatible-sessions"},
    "helpdesk-12-rare-route-500": {"web: new-version-failed"},
    "helpdesk-13-logging-restarts-data": {"db: only-replica-stopped", "redis: only-replica-stopped"},
    "helpdesk-14-port-changed": {"web: port-changed"},
    "helpdesk-15-process-healthcheck": {"web: healthy-too-early"},
    # On a starved machine, one lookup of the database failed in an old task. No cause stands for that.
    "helpdesk-17-stray-error": {"web: unknown"},
    "helpdesk-drain-moves-database": {"db: empty-volume", "db: only-replica-stopped"},
    "deploys-34-start-first-unready": {"web: not-ready"},
    "deploys-35-no-probe": {"web: not-listening"},
    "deploys-37-proxy-lag-exit": {"web: stale-upstream"},
    "deploys-38-proxy-lag-graceful": {"web: stale-upstream"},
    "reports-01-assets-after-start": {"web: assets-not-ready"},
    "reports-05-gateway-before-backend": {"web: not-ready"},
    "reports-07-long-request": {"web: stopped-in-flight"},
    "reports-08-traefik-polls": {"web: stale-upstream"},
    "reports-10-proxy-keeps-old-name": {"app: stale-upstream"},
    "reports-11-varnish-resolves-once": {"web: stale-upstream", "web: only-replica-stopped"},
    "reports-13-pause-too-short": {"web: stale-upstream"},
    "reports-16-old-chunk-gone": {"web: missing-asset"},
    "sample-caddy-fail-duration": {"web: only-replica-stopped", "web: upstream-marked-down"},
    "sample-one-replica-kept-in-service": {"web: not-listening"},
    "stacks-01-php-fpm-signal": {"web: stopped-in-flight"},
    "stacks-02-traefik-polls": {"web: stale-upstream"},
    "stacks-03-puma-listens-late": {"web: not-listening"},
    "stacks-04-inner-replicas-together": {"api: all-replicas-stopped"},
    "stacks-05-pool-closed-at-stop": {"web: errors-while-stopping"},
    "stacks-06-caller-resolves-once": {"api: stale-address"},
    "stacks-07-late-start-and-cut": {"web: not-listening", "web: stopped-in-flight"},
    "stacks-08-inner-gap-and-stale-route": {"api: only-replica-stopped", "web: stale-upstream"},
    "stacks-09-only-proxy-replaced": {"edge: proxy-down"},
    "stacks-10-model-loads-late": {"web: healthy-too-early"},
    "stacks-11-crash-at-start": {"web: no-tasks"},
    "stacks-12-inner-version-broken": {"api: new-version-failed"},
    "stacks-13-inner-gap-and-warm-up": {"api: only-replica-stopped", "web: not-ready"},
    "stacks-14-proxy-gap-and-broken-version": {"edge: proxy-down", "web: new-version-failed"},
    "stacks-15-gap-and-weak-healthcheck": {"web: only-replica-stopped", "web: healthy-too-early"},
    "teams-baseline-failures": {"web: fails-without-update"},
    "teams-hang": {"web: route-hangs"},
    "teams-healthcheck-404": {"web: not-ready"},
    "teams-other-service": {"api: only-replica-stopped"},
    "teams-uploads-on-each-node": {"web: empty-volume"},
}
MISSED = {
    "stacks-12-inner-version-broken": "the errors of a version are attributed to the measured service",
    "stacks-13-inner-gap-and-warm-up": "the application's 503 has the same text as Traefik's own",
}


@pytest.mark.parametrize("file", sorted(RECORDINGS.iterdir()), ids=lambda file: file.name)
def test_a_recorded_run_gets_its_true_causes_and_no_other(file, request):
    name = file.name.removesuffix(".json.gz")
    causes = read_recording(file)[0].causes()
    if name in MISSED:
        request.applymarker(pytest.mark.xfail(reason=MISSED[name], strict=True))

    found = [cause for first in causes for cause in (first, *first.hidden)]
    assert {f"{cause.service or 'web'}: {cause.code}" for cause in found} == TRUTHS[name]


def test_restarted_stores_get_their_changed_setting_instead_of_a_second_task():
    causes = read_recording(RECORDINGS / "helpdesk-13-logging-restarts-data.json.gz")[0].causes()

    assert [(cause.config, "restarted it (logging)" in cause.advice) for cause in causes] == [("", True)] * 2
