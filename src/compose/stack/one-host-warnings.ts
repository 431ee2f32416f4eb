// The warnings of `stack deploy` about files that were written for one host.

import { posix } from 'node:path'
import { isSystemPath } from '../../common/rules/mount-paths.js'
import type { Service } from '../model.js'
import type { Project } from '../project.js'
import type { Key } from '../tree.js'

const IGNORED_ADDRESSES = ['ipv4_address', 'ipv6_address', 'link_local_ips', 'mac_address'] as const

interface BindMount {
  readonly service: string
  readonly source: string
  readonly isWritable: boolean
  readonly path: readonly Key[]
}

/** Names local paths, directories that tasks would not share, and addresses that a stack ignores. */
export function oneHostWarnings(p: Project): string[] {
  const mounts = Object.entries(p.services).flatMap(([service, { volumes = [] }]) =>
    volumes.flatMap(({ type, source = '', read_only }, index): BindMount[] =>
      type === 'bind'
        ? [
            {
              service,
              source: posix.resolve('/', source),
              isWritable: !read_only,
              path: ['services', service, 'volumes', index],
            },
          ]
        : [],
    ),
  )
  const bySource = new Map<string, BindMount[]>(mounts.map(({ source }) => [source, []]))
  for (const mount of mounts) bySource.get(mount.source)!.push(mount)
  return [...localPathWarnings(p, bySource), ...unsharedWarnings(p, bySource), ...addressWarnings(p)]
}

function localPathWarnings(p: Project, bySource: ReadonlyMap<string, BindMount[]>): string[] {
  return [...bySource].flatMap(([source, [first]]) => {
    const written = p.localSources?.get(source)
    if (written === undefined) return []
    const text = `${written} is not sent to the nodes, and each mounts its own ${source}: "shoal deploy" sends local files, and keeps local data in volumes`
    return p.withLocation(first!.path, text)
  })
}

function unsharedWarnings(p: Project, bySource: ReadonlyMap<string, BindMount[]>): string[] {
  const isData = (source: string): boolean =>
    bySource.has(source) && !source.includes('{{') && (p.localSources?.has(source) || !isSystemPath(source))
  const byRoot = new Map<string, BindMount[]>()
  for (const [source, mounts] of bySource) {
    if (!isData(source)) continue
    let root = source
    for (let parent = source; parent !== '/'; parent = posix.dirname(parent)) if (isData(parent)) root = parent
    // A global service is meant to see each node's own directory.
    const placed = mounts.filter(({ service }) => !p.services[service]!.deploy?.mode?.startsWith('global'))
    byRoot.set(root, [...(byRoot.get(root) ?? []), ...placed])
  }
  return [...byRoot].flatMap(([root, mounts]) => {
    const names = [...new Set(mounts.map(({ service }) => service))]
    const services = names.map((name) => p.services[name]!)
    const tasks = services.reduce((sum, s) => sum + (s.deploy?.replicas ?? s.scale ?? 1), 0)
    const nodes = new Set(services.map(nodeConstraint))
    if (tasks < 2 || !mounts.some((mount) => mount.isWritable) || (nodes.size === 1 && !nodes.has(undefined))) return []
    const text = `the tasks of ${names.join(', ')} do not share ${p.localSources?.get(root) ?? root} on different nodes, unless it is a network file system: use a named volume, or "shoal deploy", which keeps them together`
    return p.withLocation(mounts[0]!.path, text)
  })
}

/** The constraint that keeps a service on one node, if it has one. */
const nodeConstraint = (s: Service): string | undefined =>
  s.deploy?.placement?.constraints
    ?.map((text) => text.replace(/\s/g, ''))
    .find((text) => /^node\.(id|hostname)==/i.test(text))

function addressWarnings(p: Project): string[] {
  return Object.entries(p.services).flatMap(([name, { networks = {} }]) =>
    Object.entries(networks).flatMap(([key, endpoint]) =>
      IGNORED_ADDRESSES.filter((field) => endpoint?.[field]?.length).map((field) => {
        const remedy = field.startsWith('ipv')
          ? `use the name ${name}, or "shoal deploy", which gives the service this address`
          : 'remove it'
        return p.withLocation(['services', name, 'networks', key, field], `${field} is ignored in a stack: ${remedy}`)
      }),
    ),
  )
}
