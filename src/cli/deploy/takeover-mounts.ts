// Matches the mounts of a project's containers with the volumes of its stack. Pure.

import { basename, relative, resolve } from 'node:path'
import type { ComposeContainer, ComposeHost, ComposeMount } from '../../common/api/compose-host.js'
import { isWithin } from '../../common/rules/mount-paths.js'
import { labelledGroup } from '../../common/rules/volume-group.js'
import type { Project } from '../../compose/index.js'
import { LABEL } from '../../compose/labels.js'
import { serviceKey } from '../../compose/translate/index.js'
import { Exit } from '../command.js'
import type { DataSource } from './contract.js'

/** A container's mount that its node copies into a volume of the stack. */
export interface HostCopy {
  readonly volumeKey: string
  readonly volume: string
  readonly containerId: string
  readonly destination: string
  readonly hostPath: string
  readonly fileName: string | null
  /** For messages: "m1:/srv/shop/data". */
  readonly description: string
}

/** What a takeover copies, and the warnings about writable mounts that the stack does not get. */
export interface MatchedMounts {
  readonly copies: readonly HostCopy[]
  readonly warnings: readonly string[]
}

type HostMount = ComposeMount & { readonly container: ComposeContainer; readonly service: string }

const isAnonymous = ({ Volume }: ComposeMount): boolean => /^[0-9a-f]{64}$/.test(Volume)

/** @throws Exit if it is unclear which of the host's files a volume should get */
export function matchMounts(project: Project, sources: readonly DataSource[], host: ComposeHost): MatchedMounts {
  const mounts = host.Containers.filter(({ Labels }) => Labels[LABEL.isOneOff] !== 'True').flatMap((container) =>
    container.Mounts.map(
      (mount): HostMount => ({
        ...mount,
        container,
        service: serviceKey(project, container.Labels[LABEL.service] ?? ''),
      }),
    ),
  )
  const copies = Object.entries(project.volumes).flatMap(([volumeKey, { name = '', labels }]): HostCopy[] => {
    if (!labelledGroup(labels ?? {}) || mounts.some(({ Volume }) => Volume === name)) return []
    const source = sources.find((candidate) => candidate.volumeKey === volumeKey)
    const [from, ...others] = candidatesFor(project, { volumeKey, source }, mounts)
    if (!from) return []
    const rival = others.find(({ Source }) => Source !== from.Source)
    const remedy = `run "shoal compose up -d" with the present files on ${host.Hostname} first`
    if (rival)
      throw new Exit(1, `volume ${name} could get ${describe(from, host)} or ${describe(rival, host)}: ${remedy}`)
    if (from.Kind === 'other')
      throw new Exit(1, `container ${from.container.Name} mounts ${describe(from, host)}, which is gone: ${remedy}`)
    return [
      {
        volumeKey,
        volume: name,
        containerId: from.container.ID,
        destination: from.Destination,
        hostPath: from.Source,
        fileName: from.Kind === 'file' ? basename(from.Source) : null,
        description: describe(from, host),
      },
    ]
  })
  const left = mounts.filter((mount) => mount.IsWritable && !isKept(project, copies, mount))
  for (const mount of left) {
    const outer = sources.find((source) => isWithin(mount.Source, hostPath(project, source, mount)))
    if (outer)
      throw new Exit(
        1,
        `the containers mount only ${describe(mount, host)}, not all of ${outer.displayPath}: run "shoal compose up -d" with the present files on ${host.Hostname} first`,
      )
  }
  const warnings = left.map((mount) => `the stack does not get ${describe(mount, host)}, which stays as it is`)
  return { copies, warnings: [...new Set(warnings)] }
}

/** The mounts of the same path in the host's project directory, or else those at the same place in the same service. */
function candidatesFor(
  project: Project,
  { volumeKey, source }: { readonly volumeKey: string; readonly source: DataSource | undefined },
  mounts: readonly HostMount[],
): HostMount[] {
  const byPath = mounts.filter((mount) => source && mount.Source === hostPath(project, source, mount))
  if (byPath.length > 0) return byPath
  return mounts.filter((mount) =>
    project.services[mount.service]?.volumes?.some(
      ({ source: key, target, volume }) =>
        key === volumeKey &&
        resolve('/', target ?? '') === resolve(mount.Destination) &&
        (volume?.subpath ?? '') === (source?.fileName ?? ''),
    ),
  )
}

const hostPath = (project: Project, source: DataSource, { container }: HostMount): string =>
  resolve(container.Labels[LABEL.directory] ?? project.directory, relative(project.directory, source.path))

/** Whether the stack gets the mount's files, as a copy or where they are. */
function isKept(project: Project, copies: readonly HostCopy[], mount: HostMount): boolean {
  if (copies.some((copy) => isWithin(mount.Source, copy.hostPath))) return true
  if (mount.Volume !== '') return Object.values(project.volumes).some(({ name }) => name === mount.Volume)
  const binds = Object.values(project.services).flatMap((service) => service.volumes ?? [])
  return mount.Kind === 'other' || binds.some(({ source }) => source === mount.Source)
}

function describe(mount: HostMount, { Hostname }: ComposeHost): string {
  if (isAnonymous(mount)) return `the anonymous volume ${mount.container.Name}:${mount.Destination}`
  return mount.Volume === '' ? `${Hostname}:${mount.Source}` : `volume ${mount.Volume}`
}
