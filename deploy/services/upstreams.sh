#!/bin/sh
# Keeps an upstream of nginx in step with a service: --on service:web=/usr/local/bin/upstreams.sh
set -eu
file=${UPSTREAMS:-/etc/nginx/conf.d}/$MINGLE_SERVICE_NAME.conf
# A site often has the same name as its service.
if grep -Eqsv '^(upstream [^ ]+ [{]|    server [^ ]+ (weight=[0-9]+|down);|[}])?$' "$file"; then
    echo "$file has lines that this script did not write; move them to another file" >&2
    exit 1
fi
# nginx refuses its whole configuration if one address has the port 0 or an IPv6 zone.
servers=$(awk -F '\t' '$1 !~ /:0$|%/ { print "    server " $1 " weight=" $2 ";" }')
# It also refuses an upstream without a server.
printf 'upstream %s {\n%s\n}\n' "$MINGLE_SERVICE_NAME" "${servers:-    server 127.0.0.1:1 down;}" > "$file.new"
# The agent's umask may hide the file from the user of nginx.
chmod 644 "$file.new"
# Otherwise a power cut can leave an empty file, with which nginx does not start.
sync "$file.new"
mv "$file.new" "$file"
${NGINX_RELOAD:-${NGINX_COMMAND:-nginx} -s reload}
