// NFS and SMB servers that fail together with a host.
import type { Mount } from '#proto'
import type { Reason } from '../../common/api/forecast.js'
import { reason, type ServiceState } from './baseline.js'
import type { Failure } from './failure.js'
import { serverState } from './servers.js'

/** The servers' ports, by the option `type` of the local volume driver. */
const PORTS: ReadonlyMap<string, number> = new Map([
  ['nfs', 2049],
  ['nfs4', 2049],
  ['cifs', 445],
  ['smb3', 445],
])

/** Returns a reason for each mount whose server would be down, or is not known to be reachable from a new task. */
export function fileServerReasons(failure: Failure, { service, tasks }: ServiceState): Reason[] {
  return (service.spec?.task?.container?.mounts ?? []).flatMap((mount) => {
    const server = fileServerOf(mount)
    if (server === null) return []
    const state = serverState(failure, server)
    if (state === 'up' || (state === 'unknown' && !tasks.some((task) => failure.lost.has(task.nodeId)))) return []
    const effect = state === 'down' ? 'would be down too' : 'is not known to be reachable from other nodes'
    return reason(
      'volume',
      `the file server ${server} of volume ${mount.source || mount.target} ${effect}`,
      'use a file server outside the swarm, or a local volume with a standby',
    )
  })
}

/** Returns HOST:PORT from a mount's driver options, or null if they name no NFS or SMB server. */
function fileServerOf({ volumeDriver }: Mount): string | null {
  const { type = '', o = '', device = '' } = volumeDriver?.options ?? {}
  const port = PORTS.get(type)
  const host = (/(?:^|,)addr=([^,]+)/.exec(o) ?? /^\/\/([^/]+)/.exec(device) ?? /^([^/]+):\//.exec(device))?.[1]
  if (port === undefined || host === undefined) return null
  return host.includes(':') && !host.startsWith('[') ? `[${host}]:${port}` : `${host}:${port}`
}
