"""Checks that a program from the compiler that deploy/debian.sh downloads does not depend on the checkout."""

import os
import re
import shutil
import tempfile
from pathlib import Path

import pytest

from tests.deploy.documents import repo_path
from tests.harness.programs import run

pytestmark = [pytest.mark.full, pytest.mark.needs("micromamba")]

# The default g++ of Debian is too old, so the script downloads one.
INSTALL = "CXX=g++ PATH=$PWD/bin:/usr/bin:/bin; source deploy/debian.sh; install_toolchain;"
BUILD = "cmake -B build/release -G Ninja && cmake --build build/release;"
RUNTIME_PATH = "$ORIGIN/../lib/oncegate/gcc"
FILES = {
    "CMakeLists.txt": """
        cmake_minimum_required(VERSION 4.4)
        project(small CXX)
        add_library(oncegate_options INTERFACE)
        include(src/runtime.cmake)
        add_subdirectory(src)""",
    "src/CMakeLists.txt": """
        add_executable(small main.cpp)
        target_link_libraries(small oncegate_options)
        set_target_properties(small PROPERTIES BUILD_WITH_INSTALL_RPATH ON)
        install(TARGETS small)""",
    "src/main.cpp": "int main() { delete new int; }",
}


@pytest.fixture(name="checkout")
def small_project():
    # The default temporary directory may be in memory.
    os.makedirs(repo_path("build"), exist_ok=True)
    with tempfile.TemporaryDirectory(prefix="toolchain-", dir=repo_path("build")) as directory:
        checkout = Path(directory, "checkout")
        for folder in ("bin", "deploy", "src"):
            (checkout / folder).mkdir(parents=True)
        for path in ("deploy/debian.sh", "src/runtime.cmake"):
            shutil.copy(repo_path(path), checkout / path)
        for path, text in FILES.items():
            (checkout / path).write_text(text)
        for program in ("micromamba", "cmake", "ninja"):
            (checkout / "bin" / program).symlink_to(shutil.which(program))
        yield checkout


def shell(checkout, script):
    run("env", "-C", checkout, "-u", "ONCEGATE_NO_INSTALL", "bash", "-euo", "pipefail", "-c", script)


def library_path(program):
    return re.search(r"\(R(?:UN)?PATH\).*\[(.*)\]", run("readelf", "--dynamic", program).decode())[1].split(":")


def test_installed_program_runs_without_the_checkout(checkout):
    shell(checkout, INSTALL + BUILD + "cmake --install build/release --prefix ../installed")
    assert (checkout / "build/toolchain/gxx").is_dir(), "the script did not download a compiler"
    shutil.rmtree(checkout)
    program = checkout.parent / "installed/bin/small"
    assert library_path(program) == [RUNTIME_PATH], library_path(program)
    assert f"libstdc++.so.6 => {program.parent}/../lib/oncegate/" in run("ldd", program).decode()
    run(program)


def test_compiler_that_is_already_downloaded_is_repaired(checkout):
    shell(checkout, INSTALL.replace("install_toolchain;", "remove_compiler_specs() { :; }; install_toolchain;") + BUILD)
    program = checkout / "build/release/src/small"
    assert f"{checkout}/build/toolchain/gxx/lib" in library_path(program), library_path(program)
    shell(checkout, INSTALL + "cmake --build build/release")
    assert library_path(program) == [RUNTIME_PATH], library_path(program)
    run(program)
