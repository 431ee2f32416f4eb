import { readdir, readFile, readlink } from 'node:fs/promises'

/** The files in /proc/net that list the sockets of this process's network namespace. There is none for SCTP. */
const LISTS = { tcp: ['tcp', 'tcp6'], udp: ['udp', 'udp6'], sctp: [] } as const

/** The program that uses a port of this host, such as "docker-proxy (process 4242)"; null if it cannot be found out. */
export async function portHolder(protocol: 'tcp' | 'udp' | 'sctp', port: number): Promise<string | null> {
  const sockets = new Set<string>()
  for (const list of LISTS[protocol])
    for (const inode of inodesOf(await readFile(`/proc/net/${list}`, 'utf8').catch(() => ''), port))
      sockets.add(`socket:[${inode}]`)
  if (sockets.size === 0) return null
  for (const pid of await readdir('/proc')) {
    if (!/^\d+$/.test(pid) || !(await hasAny(pid, sockets))) continue
    const name = (await readFile(`/proc/${pid}/comm`, 'utf8').catch(() => '')).trim() // the process may have ended
    if (name !== '') return `${name} (process ${pid})`
  }
  return null
}

/**
 * The inodes of the sockets that are bound to the port, from a list such as /proc/net/tcp. Outgoing connections that
 * happen to use the port do not count. Pure.
 */
export function inodesOf(list: string, port: number): string[] {
  const end = `:${port.toString(16).toUpperCase().padStart(4, '0')}`
  return list.split('\n').flatMap((line) => {
    const [, local = '', remote = '', , , , , , , inode = '0'] = line.trim().split(/\s+/)
    return local.endsWith(end) && remote.endsWith(':0000') && inode !== '0' ? [inode] : []
  })
}

async function hasAny(pid: string, sockets: ReadonlySet<string>): Promise<boolean> {
  for (const fd of await readdir(`/proc/${pid}/fd`).catch(() => []))
    if (sockets.has(await readlink(`/proc/${pid}/fd/${fd}`).catch(() => ''))) return true
  return false
}
