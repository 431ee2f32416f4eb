import { join } from 'node:path'
import { invalid } from '../../common/errors.js'
import type { Inventory, Skipped } from '../contract.js'
import { listIfExists, readIfExists } from '../files.js'
import { readContainerdStore } from './containerd-store.js'
import { type ContainerLayers, type FoundContainers, readContainers } from './containers.js'
import type { DockerRoot } from './data-root.js'
import { readLayerStore } from './layer-store.js'
import { readNetworks } from './networks.js'
import { readVolumes } from './volumes.js'

/** Reads everything that a stopped dockerd has. */
export async function readDocker(root: DockerRoot): Promise<Inventory & Pick<FoundContainers, 'processes'>> {
  const layers = await storeOf(root).catch((e: Error) => unusable(e.message))
  const [{ volumes, left: lostVolumes }, { networks, left: lostNetworks, noneId }] = [
    await readVolumes(root.path),
    await readNetworks(root.path),
  ]
  const { containers, left: lostContainers, processes } = await readContainers(root.path, layers)
  // dockerd has had an id in its data root since version 23.
  const id = (await readIfExists(join(root.path, 'engine-id')))?.toString('utf8').trim() || noneId
  return {
    engine: `docker ${id}`.trim(),
    images: layers.images,
    volumes,
    networks,
    containers,
    processes,
    left: [...layers.left, ...lostVolumes, ...lostNetworks, ...lostContainers, ...(await unsupportedObjects(root))],
  }
}

type Store = ContainerLayers & { readonly left: readonly Skipped[] }

/** Stands for image stores that cannot be read. Volumes and networks can still be migrated. */
const unusable = (reason: string): Store => ({
  images: [],
  left: [{ kind: 'images', name: 'all', reason }],
  driver: null,
  imageOf() {
    throw new Error(`its image is left: ${reason}`)
  },
  upperOf: async () => null,
})

/**
 * The image store of this dockerd. It uses containerd's if its settings say so and, since version 29, if it has no
 * images of its own.
 */
async function storeOf(root: DockerRoot): Promise<Store> {
  const drivers = await listIfExists(join(root.path, 'image'))
  const hasOwn = (await listIfExists(join(root.path, 'image/overlay2/imagedb/content/sha256'))).length > 0
  if (root.usesContainerd ?? !hasOwn) {
    const found = await readContainerdStore(root.containerd)
    if (found) return found
  }
  const other = drivers.find((d) => d !== 'overlay2')
  if (other && !drivers.includes('overlay2'))
    throw invalid(
      'storageDriver',
      `dockerd keeps its images with the storage driver "${other}"; only "overlay2" and containerd's "overlayfs" can be taken over: use docker save and docker load`,
      { driver: other },
    )
  return readLayerStore(root.path)
}

/** Objects of kinds that Shoal does not have. */
async function unsupportedObjects(root: DockerRoot): Promise<Skipped[]> {
  const left: Skipped[] = []
  if ((await listIfExists(join(root.path, 'swarm'))).length > 0)
    left.push({
      kind: 'swarm',
      name: 'services, secrets, configs',
      reason: 'a docker swarm is not migrated by this command: see "shoal migrate swarm plan"',
    })
  const plugins = (await listIfExists(join(root.path, 'plugins'))).filter((n) => /^[0-9a-f]{64}$/.test(n))
  if (plugins.length > 0)
    left.push({
      kind: 'plugins',
      name: `${plugins.length} installed`,
      reason: 'reinstall them with "shoal plugin install", before the volumes and networks that need them',
    })
  return left
}
