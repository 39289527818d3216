#!/bin/sh
# Keeps an upstream of nginx in step with a service: --on service:web=/usr/local/bin/upstreams.sh
set -eu
file=${UPSTREAMS:-/etc/nginx/conf.d}/$MINGLE_SERVICE_NAME.conf
servers=$(awk -F '\t' '{ print "    server " $1 " weight=" $2 ";" }')
# nginx refuses an upstream without a server.
printf 'upstream %s {\n%s\n}\n' "$MINGLE_SERVICE_NAME" "${servers:-    server 127.0.0.1:1 down;}" > "$file.new"
mv "$file.new" "$file"
${NGINX_COMMAND:-nginx} -s reload
