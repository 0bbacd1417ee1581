import os
import re

import requests

URL = os.environ["BASE_URL"].rstrip("/")


def test_dashboard_loads() -> None:
    scripts = re.findall(r'<script src="(.*?)"', requests.get(f"{URL}/dashboard").text)
    assert scripts
    for script in scripts:
        assert requests.get(URL + script).status_code == 200


def test_widgets() -> None:
    assert {"title": "Revenue"} in requests.get(f"{URL}/api/widgets").json()
