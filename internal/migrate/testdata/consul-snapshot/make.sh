#!/bin/sh
# Writes consul.snap with the consul binary in PATH, and consul.json, Consul's own export of the same keys.
# The committed files are from Consul 1.7.3. The tokens in them belong to this throwaway server alone.
set -eu
ip=127.0.141.1
data=$(mktemp -d)
export CONSUL_HTTP_ADDR=$ip:8500 CONSUL_HTTP_TOKEN=example
consul agent -server -bootstrap -node node-1 -bind $ip -client $ip -data-dir "$data" -log-level err -hcl '
  disable_update_check = true
  ports { dns = -1 }
  acl { enabled = true, default_policy = "allow", tokens { master = "example" } }' &
agent=$!
trap 'kill $agent; wait $agent || true; rm -r "$data"' EXIT
put() { curl -fsS -X PUT -H "X-Consul-Token: $CONSUL_HTTP_TOKEN" --data-binary "$2" "http://$CONSUL_HTTP_ADDR/v1/$1"; }
session() { put session/create "{\"Behavior\":\"$1\"}" | cut -d'"' -f4; }
tries=0
until put session/create '{}' 2>/dev/null; do
  [ $((tries += 1)) -lt 120 ]
  sleep 1
done

put kv/app/color blue
put 'kv/app/flagged?flags=18446744073709551615' x
put kv/app/folder/ ''
put kv/app/gr%C3%B6%C3%9Fe 12
printf '\000\377\301' | put kv/binary @-
put "kv/lock/held?acquire=$(session release)" holder
put "kv/lock/ephemeral?acquire=$(session delete)" leader
put kv/deleted gone
consul kv delete deleted
put catalog/register '{"Node":"node-2","Address":"127.0.0.2","Service":{"Service":"web"},"Check":{"Name":"up","ServiceID":"web"}}'
put acl/policy '{"Name":"app"}'
put acl/role '{"Name":"app"}'
put config '{"Kind":"service-defaults","Name":"web"}'
consul kv export >consul.json
consul snapshot save consul.snap
