# Provides the programs that the tests need and apt does not offer.
# Source this file after deploy/debian.sh, with the repository root as the working directory.
# shellcheck shell=bash

deploy_tools=(helm kubectl kube-apiserver kube-controller-manager etcd etcdctl actionlint traefik podman hypercorn
    gitea)
deploy_tool_packages=(kubernetes-helm=4 kubernetes-client=1.34 kubernetes-server=1.34 etcd=3 actionlint=1 traefik=3
    podman=5 runc=1 hypercorn=0.18 gitea=1.25)

# Prints the tools that are not on PATH, each after a space.
missing_deploy_tools() {
    local tool
    for tool in "${deploy_tools[@]}"; do
        command -v "$tool" >/dev/null || printf ' %s' "$tool"
    done
}

# Makes the tools available on PATH. If any of deploy_tools is missing, installs all of them into build/tools.
install_deploy_tools() {
    local root=$PWD/build/tools missing tool
    install_missing lintian dnsmasq-base debootstrap nftables aardvark-dns
    missing=$(missing_deploy_tools)
    if [ -z "$missing" ]; then return 0; fi

    if [ "$(cat "$root/installed" 2>/dev/null)" != "${deploy_tools[*]} ${deploy_tool_packages[*]}" ]; then
        command -v micromamba >/dev/null || fail "the full test suite needs these programs on PATH:$missing." \
            "Install them, or install micromamba so that this script can download them from conda-forge."
        rm -rf "${root:?}"/{installed,env,bin}
        mkdir -p "$root/bin"
        install_from_conda_forge "$root/env" "${deploy_tool_packages[@]}"
        # env/bin also contains dependencies, which must not take precedence over the system's programs.
        for tool in "${deploy_tools[@]}"; do
            [ -x "$root/env/bin/$tool" ] || fail "the conda-forge packages do not contain $tool."
            ln -s "../env/bin/$tool" "$root/bin/$tool"
        done
        echo "${deploy_tools[*]} ${deploy_tool_packages[*]}" >"$root/installed"
    fi
    export PATH=$root/bin:$PATH
}

# Installs ruff into build/tools/ruff, from conda-forge if micromamba is available and otherwise from PyPI. The version
# is fixed because each one reports different findings.
install_ruff() {
    local version=0.16.9 prefix=$PWD/build/tools/ruff
    if [ "$("$prefix/bin/ruff" --version 2>/dev/null)" = "ruff $version" ]; then return 0; fi
    if command -v micromamba >/dev/null; then
        # The package depends on Python, which the program does not use.
        install_from_conda_forge "$prefix" "ruff=$version" --no-deps
    else
        say "Installing ruff $version from PyPI"
        rm -rf "$prefix"
        install_missing python3-pip
        /usr/bin/python3 -m pip install -q --only-binary :all: --target "$prefix" "ruff==$version" </dev/null ||
            fail "pip could not install ruff==$version. With micromamba on PATH, this script uses conda-forge instead."
    fi
}

# Installs version $2 of the conda-forge package $1 into build/tools/$1-$2. It stays off PATH, so the other tests use
# the distribution's servers.
install_database_server() {
    local prefix=$PWD/build/tools/$1-$2
    if [ -e "$prefix/installed" ]; then return 0; fi
    command -v micromamba >/dev/null ||
        fail "the full test suite needs micromamba to download $1 $2 from conda-forge."
    install_from_conda_forge "$prefix" "$1=$2"
    touch "$prefix/installed"
}
