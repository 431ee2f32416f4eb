// Matches the mounts of a project's containers with the volumes of its stack. Pure.

import { basename, resolve } from 'node:path'
import {
  COMPOSE_LABELS,
  type ComposeContainer,
  type ComposeHost,
  type ComposeMount,
} from '../../../common/api/compose-host.js'
import type { CheckoutJson, CheckoutSource } from '../../../common/api/project-plan.js'
import { isWithin } from '../../../common/rules/mount-paths.js'
import { refusal } from './contract.js'

/** A container's mount that stands for a volume of the stack. */
export interface HostCopy {
  readonly volume: string
  readonly containerId: string
  readonly mount: ComposeMount
  /** "" for a directory. */
  readonly fileName: string
  /** For messages: "m1:/srv/shop/data". */
  readonly description: string
}

/** What a takeover may copy, and the warnings about writable mounts that the stack does not get. */
export interface MatchedMounts {
  readonly copies: readonly HostCopy[]
  readonly warnings: readonly string[]
}

type Checkout = Pick<CheckoutJson, 'Directory' | 'Services' | 'Volumes' | 'Sources'>
type HostMount = ComposeMount & { readonly container: ComposeContainer }

const isAnonymous = ({ Volume }: ComposeMount): boolean => /^[0-9a-f]{64}$/.test(Volume)

/** @throws conflict if it is unclear which of the host's files a volume should get */
export function matchMounts(checkout: Checkout, host: ComposeHost): MatchedMounts {
  const mounts = host.Containers.filter(({ Labels }) => Labels[COMPOSE_LABELS.isOneOff] !== 'True').flatMap(
    (container) => container.Mounts.map((mount): HostMount => ({ ...mount, container })),
  )
  const remedy = `run "shoal compose up -d" with the present files on ${host.Hostname} first`
  const copies = checkout.Volumes.flatMap(({ Name: volume, Group }): HostCopy[] => {
    if (!Group || mounts.some(({ Volume }) => Volume === volume)) return []
    const [from, ...others] = candidatesFor(checkout, volume, mounts)
    if (!from) return []
    const rival = others.find(({ Source }) => Source !== from.Source)
    if (rival)
      throw refusal(`volume ${volume} could get ${describe(from, host)} or ${describe(rival, host)}: ${remedy}`)
    if (from.Kind === 'other')
      throw refusal(`container ${from.container.Name} mounts ${describe(from, host)}, which is gone: ${remedy}`)
    const fileName = from.Kind === 'file' ? basename(from.Source) : ''
    return [{ volume, containerId: from.container.ID, mount: from, fileName, description: describe(from, host) }]
  })
  const left = mounts.filter((mount) => mount.IsWritable && !mount.IsEmpty && !isKept(checkout, copies, mount))
  for (const mount of left) {
    const outer = checkout.Sources.find((source) => isWithin(mount.Source, hostPath(checkout, source, mount)))
    if (outer) throw refusal(`the containers mount only ${describe(mount, host)}, not all of ${outer.Path}: ${remedy}`)
  }
  const warnings = left.map((mount) => `the stack does not get ${describe(mount, host)}, which stays as it is`)
  return { copies, warnings: [...new Set(warnings)] }
}

/** The mounts of the same path in the host's project directory, or else those at the same place in the same service. */
function candidatesFor(checkout: Checkout, volume: string, mounts: readonly HostMount[]): HostMount[] {
  const source = checkout.Sources.find(({ Volume }) => Volume === volume)
  const byPath = mounts.filter((mount) => source && mount.Source === hostPath(checkout, source, mount))
  if (byPath.length > 0) return byPath
  return mounts.filter(({ container, Destination }) =>
    checkout.Services.find(({ Name }) => Name === container.Labels[COMPOSE_LABELS.service])?.Mounts.some(
      ({ Source, Target, Subpath }) =>
        Source === volume && resolve('/', Target) === resolve(Destination) && Subpath === (source?.FileName ?? ''),
    ),
  )
}

const hostPath = ({ Directory }: Checkout, { RelativePath }: CheckoutSource, { container }: HostMount): string =>
  resolve(container.Labels[COMPOSE_LABELS.directory] ?? Directory, RelativePath)

/** Whether the stack gets the mount's files, as a copy or where they are. */
function isKept({ Volumes, Services }: Checkout, copies: readonly HostCopy[], mount: HostMount): boolean {
  if (copies.some((copy) => isWithin(mount.Source, copy.mount.Source))) return true
  if (mount.Volume !== '') return Volumes.some(({ Name }) => Name === mount.Volume)
  return mount.Kind === 'other' || Services.some(({ Mounts }) => Mounts.some(({ Source }) => Source === mount.Source))
}

function describe(mount: HostMount, { Hostname }: ComposeHost): string {
  if (isAnonymous(mount)) return `the anonymous volume ${mount.container.Name}:${mount.Destination}`
  return mount.Volume === '' ? `${Hostname}:${mount.Source}` : `volume ${mount.Volume}`
}
