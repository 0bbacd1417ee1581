"""The load's reads that lead a crawl to further routes."""

import json

from swarm_loadgen.crawl.leads import Leads


def test_two_reads_are_kept_for_each_route_that_their_json_links_to():
    leads = Leads()
    links = {3: "/files/3", 4: "http://other.test/files/4", 5: "http://shop.test/files/5", 6: "/files/6", 7: "/users/7"}

    for number in range(9):
        body = json.dumps({"id": number, "url": links.get(number)}).replace("/", "\\/" if number == 3 else "/")
        leads.learn("Agent", f"http://shop.test/tickets/{number}", body.encode())

    assert leads.reads == {f"http://shop.test/tickets/{number}": "Agent" for number in (3, 5, 7)}
