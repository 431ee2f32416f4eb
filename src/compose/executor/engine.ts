import { PassThrough } from 'node:stream'
import type { EngineClient } from '../../common/api/engine-client.js'
import type { VolumeListJson } from '../../common/api/volume.js'
import {
  type Container,
  type Existing,
  hookImages,
  type InjectedFile,
  imageOf,
  LABEL,
  mountedImages,
  type Network,
  type Project,
  type Volume,
} from '../index.js'

/** An image as the Engine API describes it. */
export interface Image {
  readonly Id: string
  readonly RepoDigests?: readonly string[] | null
  readonly Metadata?: { readonly LastTagTime?: string }
  readonly Config?: {
    readonly Volumes?: Readonly<Record<string, object>> | null
    readonly Labels?: Readonly<Record<string, string>> | null
  } | null
}

/** The ids of images, by the names under which services use them. */
export const idsOf = (images: ReadonlyMap<string, Image>): Record<string, string> =>
  Object.fromEntries([...images].map(([n, i]) => [n, i.Id]))

const isMissing = (e: unknown): boolean => (e as { status?: number }).status === 404

/** Looks for an image; null if the engine does not have it. */
export const findImage = (api: EngineClient, name: string): Promise<Image | null> =>
  api.get<Image>(`/images/${encodeURIComponent(name)}/json`).catch((e: unknown) => {
    if (isMissing(e)) return null
    throw e
  })

/** The images that services run or mount, by name. Those that the engine does not have are left out. */
export async function findImages(api: EngineClient, p: Project): Promise<Map<string, Image>> {
  const names = [
    ...new Set(
      Object.entries(p.services).flatMap(([name, s]) => [imageOf(p, name), ...mountedImages(s), ...hookImages(s)]),
    ),
  ]
  const found = await Promise.all(names.map((n) => findImage(api, n)))
  return new Map(names.flatMap((n, i) => (found[i] ? [[n, found[i]]] : [])))
}

/** Fetches the existing containers, networks, volumes and images that a plan needs, concurrently. */
export async function fetchExisting(
  api: EngineClient,
  p: Project,
): Promise<Omit<Existing, 'images'> & { readonly images: Map<string, Image> }> {
  const networks = Object.values(p.networks)
  const volumes = Object.values(p.volumes)
  const [containers, allNetworks, allVolumes, images] = await Promise.all([
    api.get<Container[]>('/containers/json', {
      all: true,
      filters: { label: [`${LABEL.project}=${p.name}`, LABEL.hash] },
    }),
    networks.length > 0 ? api.get<Existing['networks']>('/networks') : [],
    volumes.length > 0 ? api.get<VolumeListJson>('/volumes').then((v) => v.Volumes ?? []) : [],
    findImages(api, p),
  ])
  return { containers, networks: allNetworks, volumes: allVolumes, images }
}

export async function createNetwork(api: EngineClient, n: Network): Promise<void> {
  await api.post('/networks/create', { body: networkBody(n) })
}

/** The body of the request that creates the network. */
export function networkBody(n: Network): object {
  const pools = n.ipam?.config?.map((c) => ({
    Subnet: c.subnet,
    IPRange: c.ip_range,
    Gateway: c.gateway,
    AuxiliaryAddresses: c.aux_addresses,
  }))
  return {
    Name: n.name,
    CheckDuplicate: true,
    Driver: n.driver ?? '',
    Options: n.driver_opts,
    Internal: n.internal ?? false,
    Attachable: n.attachable ?? false,
    Labels: n.labels,
    ...(n.enable_ipv4 === undefined ? {} : { EnableIPv4: n.enable_ipv4 }),
    ...(n.enable_ipv6 === undefined ? {} : { EnableIPv6: n.enable_ipv6 }),
    ...(pools || n.ipam?.driver
      ? { IPAM: { Driver: n.ipam?.driver ?? '', Config: pools ?? [], Options: n.ipam?.options } }
      : {}),
  }
}

export async function createVolume(api: EngineClient, v: Volume): Promise<void> {
  await api.post('/volumes/create', {
    body: { Name: v.name, Driver: v.driver ?? '', DriverOpts: v.driver_opts, Labels: v.labels },
  })
}

/** Copies secrets and configs that are not host files into a container. Call it before the container starts. */
export async function inject(api: EngineClient, id: string, files: readonly InjectedFile[]): Promise<void> {
  if (files.length === 0) return
  const { pack } = await import('tar-stream')
  const tar = pack()
  for (const f of files) tar.entry({ name: f.path.slice(1), uid: f.uid, gid: f.gid, mode: f.mode }, f.content)
  tar.finalize()
  await api.put(`/containers/${id}/archive`, {
    query: { path: '/' },
    headers: { 'Content-Type': 'application/x-tar' },
    stream: tar.pipe(new PassThrough()),
  })
}

const ignoreNotFound = (e: unknown): void => {
  if (!isMissing(e)) throw e
}

/** Stops a container, unless it has ended or was removed. `timeout` is in seconds. */
export async function stop(api: EngineClient, c: Container, timeout: number | undefined): Promise<void> {
  if (['created', 'exited', 'dead'].includes(c.State)) return
  await api.post(`/containers/${c.Id}/stop`, { query: { t: timeout } }).catch(ignoreNotFound)
}

/** Removes a container, and its anonymous volumes with `volumes`. */
export async function remove(api: EngineClient, c: Pick<Container, 'Id' | 'Mounts'>, volumes: boolean): Promise<void> {
  await api.delete(`/containers/${c.Id}`, { force: true, v: volumes }).catch(ignoreNotFound)
  if (volumes) await removeAnonymousVolumes(api, c)
}

/**
 * Removes the anonymous volumes that a container has taken over from the one that it replaced. They were passed to the
 * engine by name, so it does not remove them with the container.
 */
export async function removeAnonymousVolumes(api: EngineClient, c: Pick<Container, 'Mounts'>): Promise<void> {
  const left = (c.Mounts ?? []).filter((m) => m.Type === 'volume' && /^[0-9a-f]{64}$/.test(m.Name ?? ''))
  const isUsedOrGone = (e: unknown): void => {
    if (!isMissing(e) && (e as { status?: number }).status !== 409) throw e
  }
  await Promise.all(left.map((m) => api.delete(`/volumes/${m.Name}`).catch(isUsedOrGone)))
}
