import os
import re

import requests

URL = os.environ["BASE_URL"].rstrip("/")


def test_post_comment() -> None:
    browser = requests.Session()
    token = re.findall(r'name="authenticity_token" value="(.*?)"', browser.get(f"{URL}/comments/new").text)[0]
    response = browser.post(f"{URL}/comments", data={"authenticity_token": token, "text": "Thank you"})
    assert response.status_code == 200
    assert "Thank you" in response.text


def test_forged_comment_is_rejected() -> None:
    assert requests.post(f"{URL}/comments", data={"authenticity_token": "", "text": "Spam"}).status_code == 422
