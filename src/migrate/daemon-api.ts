import type { Readable } from 'node:stream'
import { chainIds } from '../common/digest.js'
import type { ContainerSource, Digest, KnownLayer, MountSource, NetworkSource, VolumeSource } from './contract.js'
import type { ShoalState } from './step.js'

/** Calls the daemon's Engine API, and its own routes. */
export interface Api {
  get<T>(path: string, query?: Readonly<Record<string, string>>): Promise<T>
  post<T>(
    path: string,
    options?: { readonly query?: Readonly<Record<string, string>>; readonly body?: object },
  ): Promise<T>
  stream(
    method: 'POST',
    path: string,
    options: {
      readonly query?: Readonly<Record<string, string>>
      readonly body?: object
      readonly stream?: Readable
      readonly headers?: Readonly<Record<string, string>>
    },
  ): Promise<Readable>
}

interface ImageJson {
  readonly Id: Digest
  readonly RepoTags?: readonly string[] | null
  readonly RepoDigests?: readonly string[] | null
  readonly RootFS: { readonly Layers?: readonly Digest[] | null }
}

/** The part of /info that the migration needs. */
export interface Info {
  readonly DockerRootDir: string
  readonly Swarm?: { readonly LocalNodeState?: string }
  readonly Plugins: { readonly Volume?: readonly string[] | null; readonly Network?: readonly string[] | null }
}

/** Reads what this engine already has. */
export async function readState(api: Api, info: Info): Promise<ShoalState> {
  const list = await api.get<{ Id: Digest }[]>('/images/json', { all: '1' })
  const [images, { Volumes }, networks, containers] = await Promise.all([
    Promise.all(list.map(({ Id }) => api.get<ImageJson>(`/images/${Id}/json`))),
    api.get<{
      Volumes:
        | { Name: string; Driver: string; Options?: VolumeSource['options']; Status?: { InheritedFrom?: string } }[]
        | null
    }>('/volumes'),
    api.get<{ Id: string; Name: string; IPAM: { Config?: { Subnet: string }[] | null } }[]>('/networks'),
    api.get<{ Id: string; Names: string[] }[]>('/containers/json', { all: '1' }),
  ])
  return {
    images: new Map(images.map((i) => [i.Id, { names: [...(i.RepoTags ?? []), ...(i.RepoDigests ?? [])] }])),
    layers: new Set(images.flatMap((i) => chainIds(i.RootFS.Layers ?? []))),
    volumes: new Map(
      (Volumes ?? []).map((v) => [
        v.Name,
        { driver: v.Driver, engine: v.Status?.InheritedFrom ?? null, options: v.Options },
      ]),
    ),
    networks: networks.map((n) => ({
      id: n.Id,
      name: n.Name,
      subnets: (n.IPAM.Config ?? []).map((c) => c.Subnet),
    })),
    // Names with a further slash are those of links.
    containers: new Map(
      containers.map((c) => [c.Id, c.Names.map((n) => n.slice(1)).find((n) => !n.includes('/')) ?? c.Id]),
    ),
    volumeDrivers: ['local', ...(info.Plugins.Volume ?? [])],
    networkDrivers: ['bridge', ...(info.Plugins.Network ?? [])],
  }
}

/** The request that asks which layers registries have. */
export const knownBody = (known: readonly KnownLayer[]): object => ({
  Layers: known.map((l) => ({ DiffId: l.diffId, Digest: l.digest, Repository: l.repository })),
})

/** The request that creates a network. */
export const networkBody = (n: NetworkSource): object => ({
  Id: n.id,
  Name: n.name,
  Driver: n.driver,
  Internal: n.internal,
  Attachable: n.attachable,
  EnableIPv6: n.ipv6,
  ConfigOnly: n.configOnly,
  ...(n.configFrom ? { ConfigFrom: { Network: n.configFrom } } : {}),
  Options: n.options,
  Labels: n.labels,
  IPAM: {
    Driver: n.ipam.driver,
    Options: n.ipam.options,
    Config: n.ipam.pools.map((p) => ({
      Subnet: p.subnet,
      IPRange: p.range,
      Gateway: p.gateway,
      AuxiliaryAddresses: p.reserved,
    })),
  },
})

/** The request that creates a volume. */
export const volumeBody = (v: VolumeSource, engine: string): object => ({
  Name: v.name,
  Driver: v.driver,
  DriverOpts: v.options,
  Labels: v.labels,
  Created: v.createdMs,
  IsAnonymous: v.isAnonymous,
  Engine: engine,
  ...(v.data === null ? {} : { Data: v.data }),
})

/** A container's configuration in the form that the Engine API takes. */
export const createBody = (c: ContainerSource): object => ({
  ...c.config,
  HostConfig: c.hostConfig,
  NetworkingConfig: { EndpointsConfig: c.endpoints },
})

const mountBody = (m: MountSource): object => ({
  Type: m.type,
  Name: m.name,
  Source: m.source,
  Destination: m.destination,
  Mode: m.mode,
  RW: m.rw,
  IsAnonymous: m.isAnonymous,
})

/** The request that creates a container. */
export const containerBody = (c: ContainerSource): object => ({
  ...createBody(c),
  Inherited: {
    Id: c.id,
    Image: c.image,
    Created: c.createdMs,
    Mounts: c.mounts.map(mountBody),
    State: {
      ExitCode: c.state.exitCode,
      OOMKilled: c.state.oomKilled,
      Error: c.state.error,
      Started: c.state.startedMs,
      Finished: c.state.finishedMs,
      RestartCount: c.state.restartCount,
      HasBeenStartedBefore: c.state.hasBeenStartedBefore,
      HasBeenManuallyStopped: c.state.hasBeenManuallyStopped,
    },
    Layer: c.layer,
    Logs: c.logs,
  },
})
