import { type Finding, findings } from '../finding.js'
import type { HostReader } from '../host-reader.js'

/** A port that the daemon needs, or a socket by its path. */
export interface RequiredPort {
  readonly protocol: 'tcp' | 'udp'
  readonly port: number
  readonly use: string
  /** The flag that chooses another port. */
  readonly flag: string
  /** Whether the port is not needed yet. */
  readonly isForLater: boolean
}

/** A port that the daemon needs and another program has. */
export interface TakenPort extends RequiredPort {
  /** The program that has it: "dockerd (process 812)"; "" if that cannot be found out. */
  readonly by: string
}

const TCP_LISTEN = '0A'

/** The wanted ports that other programs have. The daemon's own sockets do not count. */
export function readPorts(reader: HostReader, wanted: readonly RequiredPort[]): TakenPort[] {
  const inodes = new Map<string, string>()
  for (const protocol of ['tcp', 'udp'] as const)
    for (const version of ['', '6'])
      for (const line of (reader.text(`/proc/net/${protocol}${version}`) ?? '').split('\n').slice(1)) {
        // sl local_address rem_address st tx_queue:rx_queue tr:when retrnsmt uid timeout inode
        const [, local = '', , state, , , , , , inode = ''] = line.trim().split(/\s+/)
        if (protocol === 'tcp' && state !== TCP_LISTEN) continue
        inodes.set(`${protocol} ${Number.parseInt(local.split(':')[1] ?? '', 16)}`, inode)
      }
  return wanted.flatMap((w) => {
    const inode = inodes.get(`${w.protocol} ${w.port}`)
    if (inode === undefined) return []
    const by = ownerOf(reader, inode)
    // A UDP port without a process belongs to a VXLAN interface of the kernel. Several can share it.
    return by === null || (by === '' && w.protocol === 'udp') ? [] : [{ ...w, by }]
  })
}

/** The program that has the socket; null if it is shoald, or systemd on its behalf. */
function ownerOf(reader: HostReader, inode: string): string | null {
  for (const pid of reader.list('/proc').filter((name) => /^\d+$/.test(name)))
    for (const fd of reader.list(`/proc/${pid}/fd`)) {
      if (reader.link(`/proc/${pid}/fd/${fd}`) !== `socket:[${inode}]`) continue
      const command = reader.text(`/proc/${pid}/cmdline`) ?? ''
      if (pid === '1' || /\/daemon\/(?:main|start)\.js/.test(command)) return null
      return `${reader.text(`/proc/${pid}/comm`)?.trim() ?? '?'} (process ${pid})`
    }
  return ''
}

export function checkPorts(taken: readonly TakenPort[]): Finding[] {
  const { ok, warning, fault } = findings('ports')
  if (taken.length === 0) return [ok('those that the daemon needs are free, or its own')]
  return taken.map((p) =>
    (p.isForLater ? warning : fault)(
      `port ${p.port}/${p.protocol}, for ${p.use}, is taken${p.by === '' ? '' : ` by ${p.by}`}; stop that program, or choose another port with ${p.flag}`,
    ),
  )
}
