import { basename } from 'node:path'
import { type Finding, findings } from '../finding.js'
import type { HostReader } from '../host-reader.js'

/** A bind mount of a Unix socket in a running container. */
export interface SocketMount {
  readonly container: string
  /** The service whose task the container is; null for a standalone container. */
  readonly service: string | null
  /** The container's first process. */
  readonly pid: number
  /** The socket's path on the host, without symbolic links. */
  readonly source: string
}

/**
 * The mounts whose socket was deleted and created again. A bind mount keeps the old file, on which nobody listens. The
 * kernel adds "//deleted" to the root of such a mount.
 */
export const readStaleSockets = (reader: HostReader, mounts: readonly SocketMount[]): SocketMount[] =>
  mounts.filter(({ pid, source }) =>
    (reader.text(`/proc/${pid}/mountinfo`) ?? '').split('\n').some((line) => {
      const root = (line.split(' ')[3] ?? '').replace(/\\([0-7]{3})/g, (_, octal: string) =>
        String.fromCharCode(Number.parseInt(octal, 8)),
      )
      return root.endsWith(`/${basename(source)}//deleted`)
    }),
  )

/** Reports each stale socket with the command that gives the container the new one; pure. */
export function checkSockets(stale: readonly SocketMount[]): Finding[] {
  const { ok, fault } = findings('sockets')
  if (stale.length === 0) return [ok('no container mounts a socket that was replaced')]
  return stale.map(({ container, service, source }) => {
    const command = service === null ? `shoal restart ${container}` : `shoal service update --force ${service}`
    return fault(
      `container ${container} cannot connect to ${source}: the socket was replaced after the container started; restart it (${command})`,
    )
  })
}
