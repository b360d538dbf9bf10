"""The certificate authority by which paired Regions know a cluster: where its key is, and how it is replaced."""

import contextlib
import os
import pathlib
import shutil
import subprocess
from collections.abc import Iterator

import pytest
import regions_support
from regions import Region, await_active, cut, paired, until
from regions_support import PORTS, TABLE, await_items, put_all, restart, share_table, small_items, stator, writing

pytestmark = pytest.mark.extended

regions = regions_support.regions


def files_with_a_private_key(region: Region) -> list[pathlib.Path]:
    """The Region must be stopped."""
    return [file for file in region.folder.rglob("*") if file.is_file() and b"PRIVATE KEY" in file.read_bytes()]


@contextlib.contextmanager
def copy_of(region: Region, folder: pathlib.Path) -> Iterator[Region]:
    """A cluster on a copy of the volume of `region`, with other ports. It has not started yet."""
    with contextlib.closing(Region(region.name, folder, PORTS, 1, 0)) as copy:
        region.kill(0)
        shutil.copytree(region.folder / "node-0", folder / "node-0")
        region.start(0)
        until(region.is_ready)
        yield copy


def test_a_master_key_keeps_the_private_key_out_of_all_files(tmp_path: pathlib.Path) -> None:
    def encrypt_berlin(region: Region) -> None:
        if region.name == "berlin-1":
            (tmp_path / "master.key").write_text(os.urandom(32).hex())
            region.environment = {"STATOR_MASTER_KEY_FILE": str(tmp_path / "master.key")}

    with paired(tmp_path, PORTS, prepare=encrypt_berlin) as regions:
        berlin, paris = regions
        share_table(regions)
        berlin.kill(0)
        assert not files_with_a_private_key(berlin)
        berlin.start(0)
        until(berlin.is_ready)
        stator(berlin)("peer", "rotate")
        await_items(regions, put_all(berlin, small_items("berlin", 1)) | put_all(paris, small_items("paris", 1)))
    assert not files_with_a_private_key(berlin)
    assert files_with_a_private_key(paris), "the search finds a key that is not encrypted"


def test_an_adopted_copy_erases_the_authority_of_its_original(tmp_path: pathlib.Path) -> None:
    def adopt(name: str) -> None:
        region.kill(0)
        subprocess.run([region.program, "adopt-copy", name, f"--data-dir={region.folder / 'node-0'}"], check=True)
        region.start(0)
        until(region.is_ready)

    def has_lost_the_authority_as_a_copy() -> bool:
        adopt("staging")
        # A name always gives the same cluster id. So an authority that the copy has only ignored would return.
        adopt("production")
        return region.identity() != original

    with paired(tmp_path, PORTS, names=("berlin-1",)) as [region]:
        adopt("production")
        original = region.identity()
        adopt("production")
        assert region.identity() == original
        # The copy erases it in the background, and a kill can come first.
        until(has_lost_the_authority_as_a_copy)


def test_a_rotation_loses_no_write_and_locks_out_a_copied_volume(regions: list[Region], tmp_path: pathlib.Path) -> None:
    berlin, paris = regions
    with copy_of(paris, tmp_path / "copy") as copy:
        copy.start(0)
        until(copy.is_ready)
        before = put_all(berlin, small_items("before", 3))
        await_items([paris, copy], before)
        # A dry run reads the other Region in any state of the replica, also once the copy has found itself outdated.
        read_berlin = ("replica", "rejoin", TABLE, berlin.name, "--dry-run")
        stator(copy)(*read_berlin)

        with writing(regions) as meanwhile:
            assert "has a new authority" in stator(paris)("peer", "rotate").err
        after = put_all(berlin, small_items("after", 3))
        await_items(regions, before | meanwhile | after)
        await_active(TABLE, regions)

        assert "berlin-1 is unreachable" in stator(copy)(*read_berlin, code=3).err
        restart(copy)
        assert "berlin-1 is unreachable" in stator(copy)(*read_berlin, code=3).err
        assert not after.keys() & copy.items(TABLE).keys()


@pytest.mark.long
def test_a_rotation_waits_for_a_region_that_is_cut_off_and_survives_a_restart(regions: list[Region]) -> None:
    berlin, paris = regions
    old = paris.identity()["certificate"]
    with cut([berlin]):
        assert "still trusted" in stator(paris)("peer", "rotate", "--wait", 1, code=3).err
        restart(paris)
        until(lambda: "stator peer remove berlin-1" in stator(paris)("status", code=None).out)
    until(lambda: "rotation" not in paris.admin("/v1/replication"))
    [trusted] = berlin.admin("/v1/replication")["peers"]
    assert trusted["certificate"] == paris.identity()["certificate"] and old not in trusted["certificate"]
    await_items(regions, put_all(berlin, small_items("berlin", 1)) | put_all(paris, small_items("paris", 1)))
