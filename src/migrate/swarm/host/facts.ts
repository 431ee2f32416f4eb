// Reads a host with its shell and the docker command, since `plan` installs nothing.
import { isIP } from 'node:net'
import { parseJson } from '../../../common/exact-json.js'
import { hostOf } from '../../../common/host-port.js'
import { HAS_WIREGUARD_COMMAND } from '../../../common/rules/data-path.js'
import { parseJsonObject } from '../../files.js'
import type { HostFacts } from '../contract.js'
import { type Info, type MountPoint, TASK_LABEL, type Volume } from '../objects.js'
import { AGENT_PROTOCOL, DOCKER_SOCKET, SHOAL_ROOT, SHOAL_SOCKET, STAGING_PREFIX } from '../options.js'
import { imageName } from '../translate.js'

const IMAGE_FORMAT = '[{{json .Id}},{{json .RepoTags}},{{json .RepoDigests}},{{json .Size}}]'
const CONTAINER_FORMAT = `[{{json .Name}},{{json (index .Config.Labels "${TASK_LABEL}")}},{{json .Image}},{{json .Mounts}}]`
const BIND_FORMAT = '{{range .Mounts}}{{if eq .Type "bind"}}{{println .Source}}{{end}}{{end}}'
const VOLUME_NAME = /^[a-zA-Z0-9][a-zA-Z0-9_.-]*$/

/**
 * The script, for root. It prints lines of a key and a value. A volume that cannot be inspected fails it, since the plan
 * would leave out its data; images and containers are removed all the time.
 */
export const factsScript = (volumes: readonly string[]): string => `
set -e
unset DOCKER_HOST DOCKER_CONTEXT DOCKER_TLS DOCKER_TLS_VERIFY SHOAL_HOST
PATH=$PATH:/usr/local/bin:/usr/sbin:/sbin
d() { docker -H unix://${DOCKER_SOCKET} "$@"; }
s() { shoal -H unix://${SHOAL_SOCKET} "$@" 2>/dev/null; }
show() { printf '%s\\n' "$2" | sed "/^$/d; s/^/$1 /"; }
file() { [ ! -r "$2" ] || show "$1" "$(base64 <"$2" | tr -d '\\n')"; }
out=$(d info --format '{{json .}}'); show docker "$out"
root=$(d info --format '{{.DockerRootDir}}')
file settings /etc/docker/daemon.json
file state "$root/swarm/docker-state.json"
names=$(d volume ls -q)
[ -z "$names" ] || { out=$(d volume inspect --format '{{json .}}' $names); show volume "$out"; }
ids=$(d ps -q)
containers() { [ -z "$ids" ] || d container inspect "$@" $ids 2>/dev/null || true; }
out=$(containers --format '${CONTAINER_FORMAT}'); show container "$out"
anonymous=$(printf '%s\\n' "$out" | grep -oE '"Name":"[0-9a-f]{64}"' | cut -d '"' -f 4)
show layer "$(containers --size --format '{{.Name}} {{json .SizeRw}}')"
containers --format '${BIND_FORMAT}' | while IFS= read -r path; do [ -e "$path" ] || show missing "$path"; done
for name in $anonymous ${volumes.filter((name) => VOLUME_NAME.test(name)).join(' ')}; do
  data=$root/volumes/$name/_data/
  [ ! -d "$data" ] || show usage "$name $(du -skx "$data" 2>/dev/null | cut -f1) $(find "$data" ! -type d 2>/dev/null | head -n 1 | wc -l)"
done
show image "$(d image ls -q --no-trunc | sort -u | xargs -r docker -H unix://${DOCKER_SOCKET} image inspect --format '${IMAGE_FORMAT}' 2>/dev/null)"
show unit "$(systemctl show --property FragmentPath --value docker.service 2>/dev/null)"
! ${HAS_WIREGUARD_COMMAND} || show wireguard yes
show agent "$(shoal migrate swarm agent --protocol 2>/dev/null)"
show version "$(s --version)"
if out=$(s info --format '{{json .}}'); then
  show shoal "$out"
  show shoalImage "$(s image ls -q --no-trunc)"
  target=$(s info --format '{{.DockerRootDir}}')/volumes
else
  target=${SHOAL_ROOT}
fi
while [ ! -d "$target" ]; do target=$(dirname "$target"); done
show staged "$(du -sck "$target"/${STAGING_PREFIX}* 2>/dev/null | tail -n 1 | cut -f1)"
show free "$(stat -f -c '%a %S' "$target")"
`

export function parseFacts(output: string): HostFacts {
  const all = (key: string): string[] =>
    output.split('\n').flatMap((line) => (line.startsWith(`${key} `) ? [line.slice(key.length + 1)] : []))
  const objects = <T>(key: string): T[] => all(key).map((text) => parseJson(text) as T)
  const file = (key: string, name: string): Record<string, unknown> => {
    const data = Buffer.from(all(key)[0] ?? '', 'base64')
    return data.toString().trim() === '' ? {} : parseJsonObject(data, name)
  }
  const [docker] = objects<Info>('docker')
  const [blocks, blockBytes] = all('free')[0]?.split(' ').map(Number) ?? []
  if (!docker?.Swarm || !blockBytes) throw new Error('its answer is incomplete')
  const state = file('state', 'docker-state.json')
  const listenAddress = hostOf(String(state.ListenAddr ?? ''))
  const layers = new Map(all('layer').map((line) => line.split(' ') as [string, string]))
  return {
    docker,
    shoal: objects<Info>('shoal')[0] ?? null,
    hasAgent: all('agent')[0] === AGENT_PROTOCOL,
    shoalVersion: /^Shoal version ([^\s,]+)/.exec(all('version')[0] ?? '')?.[1],
    hasWireGuard: all('wireguard').length > 0,
    unitFile: all('unit')[0] ?? '',
    settings: file('settings', '/etc/docker/daemon.json'),
    listenAddress: isIP(listenAddress) ? listenAddress : '',
    dataPathAddress: String(state.DataPathAddr ?? ''),
    // What an interrupted switch has staged is removed before it is copied again.
    freeBytes: blocks! * blockBytes + Number(all('staged')[0] ?? 0) * 1024,
    volumes: objects<Volume>('volume'),
    usage: Object.fromEntries(
      all('usage').map((line) => {
        const [name, kib, entries] = line.split(' ')
        return [name, { bytes: Number(kib) * 1024, isEmpty: entries === '0' }]
      }),
    ),
    images: objects<[string, string[] | null, string[] | null, number]>('image').map(([id, tags, digests, bytes]) => ({
      id,
      names: [id, ...(tags ?? []), ...(digests ?? [])].map(imageName),
      bytes,
    })),
    shoalImageIds: all('shoalImage'),
    containers: objects<[string, string | null, string, MountPoint[] | null]>('container').map(
      ([name, taskId, imageId, mounts]) => ({
        name: name.slice(1),
        taskId: taskId ?? '',
        imageId,
        mounts: mounts ?? [],
        layerBytes: Number(layers.get(name)) || 0,
      }),
    ),
    missingPaths: all('missing'),
  }
}
