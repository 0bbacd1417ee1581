#!/bin/sh
# Downloads Debian packages, without their dependencies, into an empty folder:
#
#   download_packages.sh FOLDER MIRROR SUITE PACKAGE[=VERSION]...
#
# apt checks the signatures and uses this system's settings, such as a proxy. Its sources and lists stay unchanged.
set -eu
cd "$1"
mirror=$2 suite=$3
shift 3

state=$(mktemp -d)
trap 'rm -rf "$state"' EXIT
mkdir -p "$state/lists/partial" "$state/sources"
echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror $suite main" >"$state/sources.list"
: >"$state/status"
cat >"$state/apt.conf" <<END
Dir::Etc::SourceList "$state/sources.list";
Dir::Etc::SourceParts "$state/sources";
Dir::State::Lists "$state/lists";
Dir::State::Status "$state/status";
Dir::Cache "$state";
Acquire::Languages "none";
APT::Sandbox::User "$(id -un)";
#clear APT::Update::Pre-Invoke;
#clear APT::Update::Post-Invoke;
#clear APT::Update::Post-Invoke-Success;
END

apt-get --config-file "$state/apt.conf" --quiet --error-on=any update
apt-get --config-file "$state/apt.conf" --quiet download "$@"
