import { type Cli, type Command, filters, type ListFlags, labels, listFlags, printList, whole } from '../command.js'
import { ago, goTime, humanSize } from '../format/units.js'
import { shortImage } from '../task-rows.js'

interface Summary {
  Id: string
  Names: string[]
  Image: string
  ImageID: string
  Command: string
  Created: number
  Ports: { IP?: string; PrivatePort: number; PublicPort?: number; Type: string }[]
  Labels: Record<string, string>
  State: string
  Status: string
  SizeRw?: number
  SizeRootFs?: number
  Mounts: { Name?: string; Source: string; Type: string }[]
  NetworkSettings: { Networks: Record<string, object> }
}

const NARROWING = { optional: ['Command', 'RunningFor', 'ID', 'Image', 'Ports'], shortenable: ['Image', 'Ports'] }

const COLUMNS = {
  ID: 'CONTAINER ID',
  Image: 'IMAGE',
  Command: 'COMMAND',
  CreatedAt: 'CREATED AT',
  RunningFor: 'CREATED',
  Ports: 'PORTS',
  State: 'STATE',
  Status: 'STATUS',
  Size: 'SIZE',
  Names: 'NAMES',
  Labels: 'LABELS',
  LocalVolumes: 'LOCAL VOLUMES',
  Mounts: 'MOUNTS',
  Networks: 'NETWORKS',
}

/** Compares texts as Go does. Digits come before colons, so IPv4 comes before IPv6. */
const compareText = (a: string, b: string): number => (a < b ? -1 : a > b ? 1 : 0)

const ellipsis = (s: string, n: number): string => ([...s].length > n ? `${[...s].slice(0, n - 1).join('')}…` : s)

/**
 * A list such as "9000-9001/udp, 0.0.0.0:8080->80/tcp". Neighbouring ports are joined if the host's port is the
 * container's or if there is none; the others follow one by one.
 */
export function portsText(ports: Summary['Ports']): string {
  const address = (ip: string): string => (ip.includes(':') ? `[${ip}]` : ip)
  const groups = new Map<string, { ip: string; type: string; first: number; last: number }>()
  const done: string[] = []
  const mapped: string[] = []
  const text = (g: { ip: string; type: string; first: number; last: number }): string => {
    const range = g.first === g.last ? String(g.first) : `${g.first}-${g.last}`
    return `${g.ip ? `${address(g.ip)}:${range}->` : ''}${range}/${g.type}`
  }
  const sorted = [...ports].sort(
    (a, b) =>
      a.PrivatePort - b.PrivatePort ||
      compareText(a.IP ?? '', b.IP ?? '') ||
      (a.PublicPort ?? 0) - (b.PublicPort ?? 0) ||
      compareText(a.Type, b.Type),
  )
  for (const p of sorted) {
    if (p.IP && p.PublicPort !== p.PrivatePort) {
      mapped.push(`${address(p.IP)}:${p.PublicPort}->${p.PrivatePort}/${p.Type}`)
      continue
    }
    const key = `${p.IP ?? ''}/${p.Type}`
    const group = groups.get(key)
    if (group && group.last + 1 === p.PrivatePort) {
      group.last = p.PrivatePort
      continue
    }
    if (group) done.push(text(group))
    groups.set(key, { ip: p.IP ?? '', type: p.Type, first: p.PrivatePort, last: p.PrivatePort })
  }
  return [...done, ...[...groups.values()].map(text), ...mapped].join(', ')
}

export function registerLs(parent: Command, cli: Cli, name: string, aliases: readonly string[]): void {
  listFlags(parent.command(name).aliases(aliases).description('List containers'))
    .option('-a, --all', 'show all containers (default shows just running)')
    .option('-n, --last <n>', 'show the n last created containers', whole)
    .option('-l, --latest', 'show the latest created container')
    .option('--no-trunc', "don't truncate output")
    .option('-s, --size', 'display total file sizes')
    .action(
      async (f: ListFlags & { all?: boolean; last?: number; latest?: boolean; size?: boolean; trunc: boolean }) => {
        const api = await cli.api()
        const limit = f.latest ? 1 : f.last !== undefined && f.last > 0 ? f.last : undefined
        const found = await api.get<Summary[]>('/containers/json', {
          all: f.all ?? false,
          limit,
          // A template that shows sizes needs them from the engine.
          size: f.size ?? /\.Size\b|json \.\s*\}/.test(f.format ?? ''),
          filters: filters(f.filter),
        })
        const rows = found.map((c) => ({
          ID: f.trunc ? c.Id.slice(0, 12) : c.Id,
          Image: f.trunc ? shortImage(c.Image) : c.Image,
          Command: JSON.stringify(f.trunc ? ellipsis(c.Command, 20) : c.Command),
          // Few lists show it, and the name of the time zone takes long to load.
          get CreatedAt() {
            return goTime(c.Created * 1000)
          },
          RunningFor: ago(Date.now() - c.Created * 1000),
          Platform: null,
          Ports: portsText(c.Ports),
          State: c.State,
          Status: c.Status,
          Size:
            c.SizeRw === undefined && c.SizeRootFs === undefined
              ? '0B'
              : `${humanSize(c.SizeRw ?? 0, 3)} (virtual ${humanSize(c.SizeRootFs ?? 0, 3)})`,
          // Names of links (/other/alias) are only shown with --no-trunc.
          Names: c.Names.map((n) => n.slice(1))
            .filter((n) => !f.trunc || !n.includes('/'))
            .join(','),
          ...labels(c.Labels),
          LocalVolumes: String(c.Mounts.filter((m) => m.Type === 'volume').length),
          Mounts: c.Mounts.map((m) => (f.trunc ? ellipsis(m.Name ?? m.Source, 15) : (m.Name ?? m.Source))).join(','),
          Networks: Object.keys(c.NetworkSettings.Networks).join(','),
        }))
        const shown = ['ID', 'Image', 'Command', 'RunningFor', 'Status', 'Ports', 'Names', ...(f.size ? ['Size'] : [])]
        printList(cli, rows, { columns: COLUMNS, shown, id: 'ID', narrowing: NARROWING }, f)
      },
    )
}
