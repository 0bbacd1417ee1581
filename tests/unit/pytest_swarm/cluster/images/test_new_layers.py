"""An engine gets only the layers that it lacks."""

import io
import json
import tarfile

import pytest

from pytest_swarm.cluster.images.layer_links import chain_ids
from pytest_swarm.cluster.images.new_layers import without_layers


def saved(*images):
    """Each image is a string with a letter for each layer."""
    manifest = [{"Config": f"{image}.json", "Layers": [f"{layer}/layer.tar" for layer in image]} for image in images]
    files = {f"{image}.json": json.dumps({"rootfs": {"diff_ids": list(image)}}) for image in images}
    files["manifest.json"] = json.dumps(manifest)
    files |= {f"{layer}/layer.tar": layer * 1_500_000 for layer in "".join(images)}
    file = io.BytesIO()
    with tarfile.open(fileobj=file, mode="w") as archive:
        for name, text in files.items():
            member = tarfile.TarInfo(name)
            member.size = len(text)
            archive.addfile(member, io.BytesIO(text.encode()))
    file.seek(0)
    return file, files


@pytest.mark.parametrize(
    ("images", "in_engine", "sent"),
    [
        (["abc"], "abd", "c"),
        (["abc"], "abc", ""),
        (["abc"], "xbc", "abc"),
        (["aba"], "ab", "a"),
        (["ab", "cb"], "ab", "cb"),
    ],
    ids=["a changed top", "all known", "another base", "a repeated layer", "shared with another base"],
)
def test_a_layer_is_left_out_only_if_the_engine_has_it_on_the_same_base(images, in_engine, sent):
    file, files = saved(*images)

    content = b"".join(without_layers(file, set(chain_ids(in_engine))))

    with tarfile.open(fileobj=io.BytesIO(content)) as archive:
        received = {member.name: archive.extractfile(member).read().decode() for member in archive}
    assert received == {name: text for name, text in files.items() if name.endswith(".json") or name[0] in sent}
