"""Every kind of token is issued by one version, and used by the other."""

from tests.benchmarks.releases.visitor import Server

BACKEND, MOBILE = ("backend", "client-secret"), ("mobile", "client-secret")


def client_token(first: Server, second: Server) -> None:
    token = first.post("/o/token/", auth=BACKEND, data={"grant_type": "client_credentials"}).json()["access_token"]
    second.get("/api/me", headers={"Authorization": f"Bearer {token}"})
    second.post("/o/introspect/", auth=BACKEND, data={"token": token})
    second.post("/o/revoke_token/", auth=BACKEND, data={"token": token})
    first.get("/api/me", 403, headers={"Authorization": f"Bearer {token}"})


def refreshed_token(first: Server, second: Server) -> None:
    login = {"grant_type": "password", "username": "ann", "password": "correct-horse"}
    token = first.post("/o/token/", auth=MOBILE, data=login).json()["refresh_token"]
    second.post("/o/token/", auth=MOBILE, data={"grant_type": "refresh_token", "refresh_token": token})


FLOWS = (client_token, refreshed_token)
