#!/bin/sh
# Keeps an upstream of nginx in step with a service: --on service:web=/usr/local/bin/upstreams.sh
set -euf
file=${UPSTREAMS:-/etc/nginx/conf.d}/$MINGLE_SERVICE_NAME.conf
# A site often has the same name as its service.
if grep -Eqsv '^(upstream [^ ]+ [{]|    server [^ ]+ (weight=[0-9]+|down);|[}])?$' "$file"; then
    echo "$file has lines that this script did not write; move them to another file" >&2
    exit 1
fi
# nginx refuses its whole configuration if one address has the port 0 or an IPv6 zone, or does not resolve.
servers='' unresolved=''
while read -r address weight _; do
    case $address in *:0 | *%*) continue ;; esac
    host=${address%:*}
    case $host in
        \[*) ips=$host ;;
        *[!0-9.]*) ips=$(getent ahosts "$host" | awk '$1 !~ /%/ && !seen[$1]++ { print $1 ~ /:/ ? "[" $1 "]" : $1 }') ;;
        *) ips=$host ;;
    esac
    [ -n "$ips" ] || unresolved="$unresolved $host"
    for ip in $ips; do
        servers="${servers:+$servers
}    server $ip:${address##*:} weight=$weight;"
    done
done
# It also refuses an upstream without a server.
printf 'upstream %s {\n%s\n}\n' "$MINGLE_SERVICE_NAME" "${servers:-    server 127.0.0.1:1 down;}" > "$file.new"
# The agent repeats a run that fails, and each reload would leave workers behind.
if [ -z "$unresolved" ] || ! cmp -s "$file.new" "$file"; then
    # The agent's umask may hide the file from the user of nginx.
    chmod 644 "$file.new"
    # Otherwise a power cut can leave an empty file, with which nginx does not start.
    sync "$file.new"
    mv "$file.new" "$file"
    ${NGINX_RELOAD:-${NGINX_COMMAND:-nginx} -s reload}
fi
if [ -n "$unresolved" ]; then
    echo "these host names do not resolve here, so they get no traffic:$unresolved" >&2
    exit 1
fi
