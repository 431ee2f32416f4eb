import { isDeepStrictEqual } from 'node:util'
import { inRange } from '../common/ip.js'
import type { ImageSource, Inventory, Kind, NetworkSource, Skipped, VolumeSource } from './contract.js'
import { freeName, nameConflict, RENAME_SUFFIX, renameNote, SWITCH_ORIGIN_PREFIX } from './names.js'
import { planContainers } from './plan-containers.js'
import { select } from './select.js'
import type { PlanOptions, ShoalState, Step } from './step.js'

/**
 * Decides what happens to each object; objects that others need come first. An object is recognised by its id, and a
 * volume by the engine that it came from, so a second run has nothing to do.
 */
export function makePlan(all: Inventory, state: ShoalState, o: PlanOptions): Step[] {
  const chosen = select(all, o.names)
  const wants = (kind: Kind): boolean => o.only.length === 0 || o.only.includes(kind)
  const images = wants('images') ? planImages(chosen.images, state, o.rename) : []
  const networks = wants('networks') ? planNetworks(chosen.networks, state, o.rename) : []
  const volumes = wants('volumes') ? planVolumes(chosen.volumes, state, all.engine, o) : []
  const done = [...images, ...networks, ...volumes]
  const containers = wants('containers') ? planContainers(chosen.containers, all, state, done, o) : []
  return [...done, ...containers]
}

/** The objects of other kinds that cannot be migrated. They are only reported with a plan for everything. */
export const skippedOf = (all: Inventory, o: Pick<PlanOptions, 'only' | 'names'>): readonly Skipped[] =>
  o.names.length > 0 ? [] : all.left.filter((l) => o.only.length === 0 || (o.only as string[]).includes(l.kind))

// ------------------------------------------------------------------------------------------------------------ images

function planImages(images: readonly ImageSource[], state: ShoalState, rename: boolean): Step[] {
  const owners = new Map([...state.images].flatMap(([id, i]) => i.names.map((n) => [n, id] as const)))
  const layers = new Set(state.layers)
  return parentsFirst(images).map((image): Step => {
    const conflicting: string[] = []
    const tags = image.tags.flatMap((tag) => {
      if ((owners.get(tag) ?? image.id) === image.id) return [tag]
      const other = `${tag}${RENAME_SUFFIX}`
      if (rename && (owners.get(other) ?? image.id) === image.id) return [other]
      conflicting.push(tag)
      return []
    })
    const names = [...tags, ...image.digests.filter((d) => (owners.get(d) ?? image.id) === image.id)]
    for (const n of names) owners.set(n, image.id)
    const bytes = image.layers.filter((l) => !layers.has(l.chainId)).reduce((sum, l) => sum + l.sizeBytes, 0)
    for (const l of image.layers) layers.add(l.chainId)
    const there = state.images.get(image.id)?.names
    const moved = tags.filter((t) => !image.tags.includes(t))
    return {
      kind: 'images',
      name: image.tags[0] ?? image.id.slice(7, 19),
      action: there && names.every((n) => there.includes(n)) ? 'there' : 'take',
      note:
        [
          ...(moved.length > 0 ? [`as ${moved.join(', ')}`] : []),
          ...(conflicting.length > 0
            ? [`without the name ${conflicting.join(', ')}, which another image has here (see --rename)`]
            : []),
        ].join(', ') || null,
      needs: [],
      image: { ...image, tags },
      bytes,
    }
  })
}

function parentsFirst(images: readonly ImageSource[]): ImageSource[] {
  const byId = new Map(images.map((i) => [i.id, i]))
  const order = new Set<ImageSource>()
  const visit = (image: ImageSource, below: number): void => {
    const parent = image.parent === null ? undefined : byId.get(image.parent)
    // A cycle means damaged records, but the images are still usable.
    if (parent && !order.has(parent) && below < images.length) visit(parent, below + 1)
    order.add(image)
  }
  for (const image of images) visit(image, 0)
  return [...order]
}

// ---------------------------------------------------------------------------------------------------------- networks

function planNetworks(networks: readonly NetworkSource[], state: ShoalState, rename: boolean): Step[] {
  const here = [...state.networks]
  return networks.map((network): Step => {
    const step = { kind: 'networks' as const, needs: [], network }
    const left = (note: string): Step => ({ ...step, name: network.name, action: 'left', note })
    const same = here.find((n) => n.id === network.id)
    if (same)
      return {
        ...step,
        name: network.name,
        action: 'there',
        note: renameNote(network.name, same.name),
        network: { ...network, name: same.name },
      }
    if (!state.networkDrivers.includes(network.driver) && !network.configOnly)
      return left(`there is no network driver "${network.driver}": install its plugin first`)
    const name = freeName(network.name, rename, (n) => here.some((x) => x.name === n))
    if (name === null) return left(nameConflict('network', network.name))
    const overlap = network.configOnly ? null : findOverlap(network, here)
    if (overlap && !overlap.isAutomatic)
      return left(`its subnet ${overlap.subnet} overlaps that of network ${overlap.other}: remove that network first`)
    // A subnet that docker chose itself may be replaced by another.
    const pools = overlap ? [] : network.ipam.pools
    here.push({ id: network.id, name, subnets: pools.map((p) => p.subnet) })
    const notes = [
      renameNote(network.name, name),
      overlap && `with another subnet: ${overlap.subnet} overlaps that of network ${overlap.other}`,
    ]
    return {
      ...step,
      name: network.name,
      action: 'take',
      note: notes.filter((n) => n !== null).join(', ') || null,
      network: { ...network, name, ipam: { ...network.ipam, pools } },
    }
  })
}

function findOverlap(
  network: NetworkSource,
  here: ShoalState['networks'],
): { readonly subnet: string; readonly other: string; readonly isAutomatic: boolean } | null {
  const clashes = network.ipam.pools.flatMap(({ subnet, isAutomatic }) =>
    here.filter((n) => n.subnets.some((s) => overlaps(s, subnet))).map((n) => ({ subnet, other: n.name, isAutomatic })),
  )
  return clashes.find((c) => !c.isAutomatic) ?? clashes[0] ?? null
}

/** Whether two subnets have an address in common. */
export const overlaps = (a: string, b: string): boolean => inRange(a, b) || inRange(b, a)

// ----------------------------------------------------------------------------------------------------------- volumes

function planVolumes(
  volumes: readonly VolumeSource[],
  state: ShoalState,
  engine: string,
  { rename, isSwitched }: PlanOptions,
): Step[] {
  return volumes.map((volume): Step => {
    const step = { kind: 'volumes' as const, name: volume.name, needs: [], volume }
    const isOurs = (name: string): boolean => {
      const here = state.volumes.get(name)
      if (isSwitched && here?.engine?.startsWith(SWITCH_ORIGIN_PREFIX)) return true
      // Both mount the same export or device.
      if (volume.options?.device && isDeepStrictEqual(here?.options, volume.options)) return true
      return here?.engine === engine || (volume.driver !== 'local' && here?.driver === volume.driver)
    }
    const other = `${volume.name}${RENAME_SUFFIX}`
    for (const name of [volume.name, other])
      if (isOurs(name))
        return { ...step, action: 'there', note: renameNote(volume.name, name), volume: { ...volume, name } }
    if (!state.volumeDrivers.includes(volume.driver))
      return {
        ...step,
        action: 'left',
        note: `there is no volume driver "${volume.driver}": install its plugin first, then run this again`,
      }
    // A volume with another name would be another volume for its plugin.
    const name = freeName(volume.name, rename && volume.driver === 'local', (n) => state.volumes.has(n))
    if (name === null) return { ...step, action: 'left', note: nameConflict('volume', volume.name) }
    const notes = [renameNote(volume.name, name), volume.note].filter((n) => n !== null)
    return { ...step, action: 'take', note: notes.join(', ') || null, volume: { ...volume, name } }
  })
}
