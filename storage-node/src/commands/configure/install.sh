#!/bin/sh
# Installs this node's files into /etc/stator. It keeps a copy of the previous files, and starts nothing.
#
# Usage, as root: sh install [certificates]
# DESTDIR names the root of another system, such as an image that is being built.
set -eu

root=${DESTDIR:-}
settings=$root/etc/stator

fail() {
    echo "$1" >&2
    exit 1
}

# setting DIRECTORY VARIABLE
setting() {
    sed -n "s/^$2=//p" "$1/storage-node.env" | tail -n 1 | tr -d "'\""
}

# put FILE MODE
put() {
    install -g "$group" -m "$2" "$1" "$settings/.new"
    sync "$settings/.new"
    mv "$settings/.new" "$settings/$1"
}

put_directory() {
    install -d -g "$group" -m 750 "$settings/$1"
    for file in "$1"/*; do put "$file" 640; done
}

keep_previous() {
    previous=$(mktemp -d "$settings/.previous-XXXXXX")
    cp -a "$settings"/* "$previous"
    echo "The previous files are in $previous."
}

install_certificates() {
    installed=$(setting "$settings" STATOR_NODE_NAME)
    [ "$installed" = "$name" ] || fail "these certificates are for $name, but this machine is $installed"
    cmp -s tls/ca.crt "$settings/tls/ca.crt" || fail "$settings/tls/ca.crt differs: are these the files of another cluster?"
    keep_previous
    put_directory tls
    echo "Installed the certificates of $name. A running node reloads them."
}

install_node() {
    for data in "$(setting "$settings" STATOR_DATA_DIR)" "$(setting . STATOR_DATA_DIR)"; do
        if [ -n "$data" ] && [ -d "$root$data" ] && [ -n "$(find "$root$data/" -type f -size +0 | head -n 1)" ]; then
            fail "$data has the data of a node, so nothing was changed. To start anew, stop that node and move its data aside.
To renew only the certificates, run: sh $0 certificates"
        fi
    done
    keep_previous
    for path in tls credentials.json backup-* master-key-file kms-secret key-service-ca storage-node.env; do
        if [ -d "$path" ]; then put_directory "$path"; elif [ -f "$path" ]; then put "$path" 640; fi
    done
    put key.env 600
    if [ -f "$settings/dax-proxy.env" ]; then
        api=$(setting . STATOR_API_LISTEN | sed 's/^0\.0\.0\.0:/127.0.0.1:/')
        sed -i -e "s|^STATOR_UPSTREAM=.*|STATOR_UPSTREAM=http://$api|" \
            -e "s|^STATOR_REGION=.*|STATOR_REGION=$(setting . STATOR_REGION)|" "$settings/dax-proxy.env"
    fi
    if grep -q '^STATOR_BACKUP.*STORE=.*file://' storage-node.env; then
        echo "Add the backup directory to ReadWritePaths= with: systemctl edit stator-storage-node"
    fi
    echo "Installed $name. Start it with: systemctl enable --now stator-storage-node"
}

cd "$(dirname "$0")"
name=$(setting . STATOR_NODE_NAME)
[ -f "$settings/storage-node.env" ] || fail "$settings has no settings: install Stator's package first"
[ -w "$settings" ] || fail "$0 writes to $settings, so it needs root"
group=stator
[ -z "$root" ] || group=$(grep '^stator:' "$root/etc/group" | cut -d: -f3)

case "$*" in
    '') install_node ;;
    certificates) install_certificates ;;
    *) fail "usage: sh $0 [certificates]" ;;
esac
