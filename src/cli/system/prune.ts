import type { NodeJson } from '../../common/api/node.js'
import type { Api, ApiError } from '../api.js'
import { type Cli, type Command, confirm, Exit, filterFlag, filters } from '../command.js'
import { humanSize } from '../format/units.js'

interface Pruned {
  ContainersDeleted?: string[] | null
  NetworksDeleted?: string[] | null
  VolumesDeleted?: string[] | null
  ImagesDeleted?: { Untagged?: string; Deleted?: string }[] | null
  CachesDeleted?: string[] | null
  SpaceReclaimed?: number
}

interface Flags {
  all?: boolean
  filter?: string[]
  force?: boolean
  volumes?: boolean
  allNodes?: boolean
}

/** Prunes all nodes at the same time. If one fails, the others go on. */
async function pruneNodes(api: Api, cli: Cli, f: Flags): Promise<void> {
  const nodes = await api.get<NodeJson[]>('/nodes')
  const body = { All: f.all ?? false, Volumes: f.volumes ?? false, Filters: f.filter ?? [] }
  const failures: string[] = []
  let space = 0
  await Promise.all(
    nodes.map(async ({ ID, Description: { Hostname } }) => {
      try {
        const { SpaceReclaimed = 0 } = await api.post<Pruned>(`/shoal/nodes/${ID}/prune`, { body })
        space += SpaceReclaimed
        cli.out(`${Hostname}: ${humanSize(SpaceReclaimed)}\n`)
      } catch (e) {
        failures.push((e as Error).message)
      }
    }),
  )
  cli.out(`Total reclaimed space: ${humanSize(space)}\n`)
  if (failures.length > 0) throw new Exit(1, failures.join('\n'))
}

export function registerPrune(parent: Command, cli: Cli): void {
  parent
    .command('prune')
    .description('Remove unused data')
    .option('-a, --all', 'remove all unused images not just dangling ones')
    .option('--filter <filter>', 'provide filter values (e.g. "label=<key>=<value>")', filterFlag)
    .option('-f, --force', 'do not prompt for confirmation')
    .option('--volumes', 'prune anonymous volumes')
    .option('--all-nodes', 'prune on every node of the swarm')
    .action(async (f: Flags) => {
      const wanted = filters(f.filter) ?? {}
      if (f.volumes && wanted.until) throw new Exit(1, 'ERROR: The "until" filter is not supported with "--volumes"')
      const what = [
        'all stopped containers',
        'all networks not used by at least one container',
        ...(f.volumes ? ['all anonymous volumes not used by at least one container'] : []),
        f.all ? 'all images without at least one container associated to them' : 'all dangling images',
        f.all ? 'all build cache' : 'unused build cache',
      ]
      const limits = f.filter?.length
        ? `\n  Items to be pruned will be filtered with:\n${f.filter.map((x) => `  - ${x}\n`).join('')}`
        : ''
      const where = f.allNodes ? ' on every node of the swarm' : ''
      await confirm(
        cli,
        f.force,
        `WARNING! This will remove${where}:\n${what.map((w) => `  - ${w}\n`).join('')}${limits}`,
      )
      const api = await cli.api()
      if (f.allNodes) return pruneNodes(api, cli, f)
      let space = 0
      const prune = async (path: string, more: Record<string, string[]> = {}): Promise<Pruned> => {
        const done = await api.post<Pruned>(`/${path}/prune`, { query: { filters: { ...wanted, ...more } } })
        space += done.SpaceReclaimed ?? 0
        return done
      }
      const list = (title: string, all: readonly string[] | null | undefined): void => {
        if (all && all.length > 0) cli.out(`Deleted ${title}:\n${all.join('\n')}\n\n`)
      }
      list('Containers', (await prune('containers')).ContainersDeleted)
      list('Networks', (await prune('networks')).NetworksDeleted)
      if (f.volumes) list('Volumes', (await prune('volumes')).VolumesDeleted)
      const images = (await prune('images', { dangling: [f.all ? 'false' : 'true'] })).ImagesDeleted ?? []
      list(
        'Images',
        images.map((d) => (d.Untagged ? `untagged: ${d.Untagged}` : `deleted: ${d.Deleted}`)),
      )
      try {
        const cache = await api.post<Pruned>('/build/prune', { query: { all: f.all ?? false, filters: wanted } })
        space += cache.SpaceReclaimed ?? 0
        list('build cache objects', cache.CachesDeleted)
      } catch (e) {
        // An engine without a builder has no build cache.
        if ((e as ApiError).status !== 404) throw e
      }
      cli.out(`Total reclaimed space: ${humanSize(space)}\n`)
    })
}
